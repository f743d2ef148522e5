//! The commands to set and remove the values that this member publishes.

use core::time::Duration;

use crate::node::Node;
use crate::node::input::Input;
use crate::serf::values::ValueError;
use crate::time::Instant;

/// # Values
impl Node {
    /// Publishes a value about this member, replacing any earlier value with the same key. Requires the native
    /// protocol.
    ///
    /// All other members receive [`Event::Values`](crate::Event::Values), and can read the value with
    /// [`Member::values`](crate::Member::values). If you pass a `lifetime`, the value is removed after that time.
    ///
    /// Values are meant for data that changes occasionally, such as a list of shards. They do not survive a restart, so
    /// publish them again after each start.
    ///
    /// # Errors
    ///
    /// Returns an error for one of the reasons in [`ValueError`]. In this case, nothing changes.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::Event;
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (mut now, mut a, mut b) = two();
    ///
    /// a.set_value(now, "shards", b"1-9", None)?;
    /// # run(&mut now, [&mut a, &mut b], 1);
    /// assert_eq!(b.poll_event(), Some(Event::Values { member: "a".into(), changed: vec!["shards".into()] }));
    /// assert_eq!(b.member(b"a").expect("they have met").values().get("shards"), Some(&b"1-9"[..]));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn set_value(
        &mut self,
        now: Instant,
        key: &str,
        value: &[u8],
        lifetime: Option<Duration>,
    ) -> Result<(), ValueError> {
        let input = || Input::SetValue { key, value, lifetime };
        self.enter(now, input, |core| {
            let (mut cx, swim, serf) = core.parts(now);
            serf.set_value(&mut cx, swim, key, Some(value), lifetime)
        })
    }

    /// Removes a value that this member has published. It is not an error if the key has no value.
    ///
    /// # Errors
    ///
    /// Returns an error if the node uses Serf's protocol, is leaving, or has left.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (mut now, mut a, mut b) = two();
    ///
    /// a.set_value(now, "shards", b"1-9", None)?;
    /// a.remove_value(now, "shards")?;
    /// # run(&mut now, [&mut a, &mut b], 1);
    /// assert!(b.member(b"a").expect("they have met").values().is_empty());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn remove_value(&mut self, now: Instant, key: &str) -> Result<(), ValueError> {
        self.enter(
            now,
            || Input::RemoveValue { key },
            |core| {
                let (mut cx, swim, serf) = core.parts(now);
                serf.set_value(&mut cx, swim, key, None, None)
            },
        )
    }

    /// For the agent. Announces that this process has restored the values of the one before it, so that the others keep
    /// those until ours arrive. Has no effect once the node has met a member.
    #[doc(hidden)]
    pub fn keep_values(&mut self, now: Instant) {
        let input = || Input::KeepValues;
        self.enter(now, input, |core| {
            let (mut cx, swim, _) = core.parts(now);
            swim.keep_values(&mut cx);
        });
    }
}
