//! A member's recording, read from its files.

use core::fmt;
use core::time::Duration;
use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::path::Path;

use swim_core::node::trace::{Output, Replay, ReplayError, Step};
use swim_core::{Admission, Event, Key, Keyring};

/// What a member has recorded (`swim agent -record=FILE`, `Options::trace`), for use in a test.
///
/// ```
/// use swim_core::{Event, MemberEvent};
/// use swim_sim::{Recording, TestNet, secs};
/// # let mut net = TestNet::lan(1, 42);
/// # let host = net.start_recorded("n2");
/// # net.join("n2", "n1");
/// # net.run_for(secs(5));
/// # let bytes = net.world_mut().take_trace(host);
///
/// let events = Recording::from(bytes).events()?; // or Recording::open("tests/web-1.trace")?
/// let mut joins = events.iter().filter(|(_, event)| matches!(event, Event::Member { kind: MemberEvent::Join, .. }));
/// assert!(joins.nth(1).is_some_and(|(time, _)| *time < secs(1)));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct Recording {
    bytes: Vec<u8>,
    keys: Vec<Key>,
    admission: Option<Admission>,
}

impl Recording {
    /// Reads the file `path`, and the files `path.1`, `path.2` and so on, in which a long recording continues.
    ///
    /// # Errors
    ///
    /// Fails if a file cannot be read. The message names it.
    pub fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        let mut bytes = Vec::new();
        for n in 0_u32.. {
            let mut name = OsString::from(path.as_ref());
            if n > 0 {
                name.push(format!(".{n}"));
            }
            match std::fs::read(&name) {
                Ok(more) => bytes.extend_from_slice(&more),
                Err(error) if n > 0 && error.kind() == ErrorKind::NotFound => break,
                Err(error) => return Err(io::Error::new(error.kind(), format!("{}: {error}", name.display()))),
            }
        }
        Ok(bytes.into())
    }

    /// Adds the keys that the member had at any time, in any order. A recording does not contain them.
    #[must_use]
    pub fn with_keys(mut self, keys: impl IntoIterator<Item = Key>) -> Self {
        self.keys.extend(keys);
        self
    }

    /// Adds the member's admission function, if it had one.
    #[must_use]
    pub fn with_admission(self, admission: Admission) -> Self {
        Self { admission: Some(admission), ..self }
    }

    /// The events that the member's program got, each with its time since the start.
    ///
    /// # Errors
    ///
    /// Those of [`replay`](Self::replay) and of [`Replay::step`]. After [`ReplayError::Diverged`], the events might not
    /// be those that the program got.
    pub fn events(&self) -> Result<Vec<(Duration, Event)>, ReplayError> {
        let (mut replay, mut events) = (self.replay()?, Vec::new());
        let start = replay.now();
        loop {
            let time = replay.peek().map_or(Duration::ZERO, |(at, _)| at - start);
            let step = replay.step(|output| {
                if let Output::Event(event) = output {
                    events.push((time, event));
                }
            })?;
            if step == Step::End {
                return Ok(events);
            }
        }
    }

    /// Begins a replay, for going through it step by step and looking at the node.
    ///
    /// # Errors
    ///
    /// Fails if the bytes are not a recording, or if a key or the admission function is missing.
    pub fn replay(&self) -> Result<Replay<'_>, ReplayError> {
        let (ids, mut keyring) = (Replay::key_ids(&self.bytes)?, Keyring::new());
        for id in &ids {
            let key = self.keys.iter().find(|key| key.id() == *id).ok_or(ReplayError::UnknownKey(*id))?;
            keyring.add(key.clone()).map_err(|_| ReplayError::Keys { expected: ids.len() })?;
        }
        Ok(Replay::new(&self.bytes, keyring, self.admission)?.with_keys(self.keys.iter().cloned()))
    }
}

impl From<Vec<u8>> for Recording {
    fn from(bytes: Vec<u8>) -> Self {
        Self { bytes, keys: Vec::new(), admission: None }
    }
}

/// Does not show the bytes, which are confidential.
impl fmt::Debug for Recording {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recording").field("len", &self.bytes.len()).finish_non_exhaustive()
    }
}
