//! The reasons why a replay can fail.

use alloc::string::String;
use core::fmt;

use crate::node::config::ConfigError;
use crate::node::trace::format::VERSION;
use crate::wire::keyring::KeyId;

/// The reason why a recording cannot be replayed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayError {
    /// The bytes do not start with a valid recording header.
    #[error("not a trace")]
    NoTrace,
    /// This build does not support the recording's format version.
    #[error("the trace has format version {0}, but this build reads only versions up to {VERSION}")]
    Version(u16),
    /// The keys differ from the recorded node's keys.
    #[error("the given keys differ from the recorded node's keys (it had {expected})")]
    Keys {
        /// The number of keys that the recorded node had.
        expected: usize,
    },
    /// The recorded application installed, used or removed a key that was not given to
    /// [`Replay::with_keys`](crate::node::trace::Replay::with_keys).
    #[error("the recorded application named the key {0}, which was not given")]
    UnknownKey(KeyId),
    /// The admission function, which decides who may join, differs from the recorded node's function. Contains the name
    /// of the recorded function, or `None` if the node had none.
    #[error(fmt = fmt_admission)]
    Admission(Option<String>),
    /// The recorded configuration is not valid in this build.
    #[error("recorded configuration: {0}")]
    Config(ConfigError),
    /// A record cannot be read.
    #[error("the trace is damaged after input {inputs}")]
    Damaged {
        /// Number of inputs before the record.
        inputs: u64,
    },
    /// The outputs differ from the recorded outputs. They are compared at each checkpoint, which contains a hash of all
    /// outputs so far.
    #[error("the replay diverged from the recording after input {agreed}, at or before input {inputs}")]
    Diverged {
        /// Number of inputs before the last checkpoint that matched. The outputs began to differ after this checkpoint.
        agreed: u64,
        /// Number of inputs before the checkpoint that did not match.
        inputs: u64,
    },
}

fn fmt_admission(name: &Option<String>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match name {
        Some(name) => write!(f, "the recorded node used the admission function {name:?}"),
        None => f.write_str("the recorded node had no admission function"),
    }
}
