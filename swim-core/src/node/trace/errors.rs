//! The reasons why a replay can fail.

use alloc::string::String;
use core::fmt;

use crate::node::config::ConfigError;
use crate::node::trace::format::VERSION;
use crate::wire::keyring::KeyId;

/// The reason why a recording cannot be replayed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReplayError {
    /// The bytes do not start with a valid recording header.
    NoTrace,
    /// This build does not support the recording's format version.
    Version(u16),
    /// The keys differ from the recorded node's keys.
    Keys {
        /// The number of keys that the recorded node had.
        expected: usize,
    },
    /// The recorded application installed, used or removed a key that was not given to
    /// [`Replay::with_keys`](crate::node::trace::Replay::with_keys).
    UnknownKey(KeyId),
    /// The admission function, which decides who may join, differs from the recorded node's function. Contains the name
    /// of the recorded function, or `None` if the node had none.
    Admission(Option<String>),
    /// The recorded configuration is not valid in this build.
    Config(ConfigError),
    /// A record cannot be read.
    Damaged {
        /// Number of inputs before the record.
        inputs: u64,
    },
    /// The outputs differ from the recorded outputs. They are compared at each checkpoint, which contains a hash of all
    /// outputs so far.
    Diverged {
        /// Number of inputs before the last checkpoint that matched. The outputs began to differ after this checkpoint.
        agreed: u64,
        /// Number of inputs before the checkpoint that did not match.
        inputs: u64,
    },
}

impl fmt::Display for ReplayError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoTrace => f.write_str("not a trace"),
            Self::Version(version) => write!(f, "trace of format version {version}, this build reads up to {VERSION}"),
            Self::Keys { expected } => {
                write!(f, "the recorded node had {expected} keys, and the given ones are not the same")
            }
            Self::UnknownKey(id) => write!(f, "the recorded application named the key {id}, which was not given"),
            Self::Admission(Some(name)) => write!(f, "the recorded node asked the admission function {name:?}"),
            Self::Admission(None) => f.write_str("the recorded node had no admission function"),
            Self::Config(error) => write!(f, "recorded configuration: {error}"),
            Self::Damaged { inputs } => write!(f, "damaged after {inputs} inputs"),
            Self::Diverged { agreed, inputs } => {
                write!(f, "other outputs than recorded, after input {agreed} and not later than input {inputs}")
            }
        }
    }
}

impl core::error::Error for ReplayError {}
