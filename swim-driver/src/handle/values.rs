//! Values that this member publishes.

use core::time::Duration;

use crate::handle::cluster::Cluster;
use crate::handle::errors::SetValueError;
use crate::runtime::Runtime;

/// # Values
impl<R: Runtime> Cluster<R> {
    /// Publishes a value about this member, such as a list of shards or the hash of a certificate. Replaces any earlier
    /// value with this key.
    ///
    /// All members can read the value with [`MemberInfo::value`](swim_core::MemberInfo::value), and learn of changes
    /// through [`Event::Values`](swim_core::Event::Values) or [`watch`](Self::watch). A new value usually reaches all
    /// members within milliseconds.
    ///
    /// Values are lost when this member stops, so publish them again after a restart, preferably through
    /// [`Config::values`](swim_core::Config::values). By default, each value is limited to 1 KiB
    /// (`serf.value_size_limit`), and all of a member's values to 64 KiB in total (`serf.values_size_limit`).
    ///
    /// # Errors
    ///
    /// [`SetValueError::Value`] contains the reason; nothing was changed.
    ///
    /// # Examples
    ///
    /// ```
    /// # use swim_tokio::{Cluster, Options};
    /// use swim_tokio::{SetValueError, ValueError};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let cluster = Cluster::start(Options::local("a", "127.0.0.1:0".parse()?)).await?;
    /// cluster.set("shards", "1-9")?;
    /// let member = cluster.member(b"a").expect("it is this one");
    /// assert_eq!(member.value("shards"), Some(&b"1-9"[..]));
    ///
    /// match cluster.set("picture", [0; 5000]) {
    ///     Err(SetValueError::Value(ValueError::TooLong { limit, .. })) => println!("at most {limit} bytes"),
    ///     other => panic!("{other:?}"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn set(&self, key: &str, value: impl AsRef<[u8]>) -> Result<(), SetValueError> {
        self.set_value(key, value.as_ref(), None)
    }

    /// Like [`set`](Self::set), but removes the value after `lifetime`, measured on this member's clock. To keep the
    /// value longer, set it again before it expires.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`set`](Self::set).
    ///
    /// # Examples
    ///
    /// ```
    /// # use core::time::Duration;
    /// # use swim_tokio::{Cluster, Options};
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let cluster = Cluster::start(Options::local("a", "127.0.0.1:0".parse()?)).await?;
    /// cluster.set_for("maintenance", "disk", Duration::from_mins(10))?;
    /// assert!(cluster.local().value("maintenance").is_some());
    /// # Ok(())
    /// # }
    /// ```
    pub fn set_for(&self, key: &str, value: impl AsRef<[u8]>, lifetime: Duration) -> Result<(), SetValueError> {
        self.set_value(key, value.as_ref(), Some(lifetime))
    }

    /// Removes a value that this member has published. A key without a value is not an error.
    ///
    /// # Errors
    ///
    /// Returns an error if this member has called `leave`, has stopped, or uses Serf's protocol.
    ///
    /// # Examples
    ///
    /// ```
    /// # use swim_tokio::{Cluster, Options};
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let cluster = Cluster::start(Options::local("a", "127.0.0.1:0".parse()?)).await?;
    /// cluster.set("shards", "1-9")?;
    /// cluster.remove("shards")?;
    /// assert_eq!(cluster.local().value("shards"), None);
    /// # Ok(())
    /// # }
    /// ```
    pub fn remove(&self, key: &str) -> Result<(), SetValueError> {
        let removed = self.shared().call(|node, now| node.remove_value(now, key));
        removed.ok_or(SetValueError::Stopped)?.map_err(SetValueError::Value)
    }

    /// For the agent. See `Node::keep_values`.
    #[doc(hidden)]
    pub fn keep_values(&self) {
        self.shared().call(|node, now| node.keep_values(now));
    }

    fn set_value(&self, key: &str, value: &[u8], lifetime: Option<Duration>) -> Result<(), SetValueError> {
        let set = self.shared().call(|node, now| node.set_value(now, key, value, lifetime));
        set.ok_or(SetValueError::Stopped)?.map_err(SetValueError::Value)
    }
}
