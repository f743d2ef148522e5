//! The versions that members announce, and the commit of this build.

use core::fmt;

use serde::{Deserialize, Serialize};

/// The first eight digits of the commit from which this crate was built, if known.
///
/// The commit is known in published packages and in release builds of a git checkout. For other builds, set the
/// environment variable `SWIM_COMMIT`.
pub const COMMIT: Option<&str> = match option_env!("SWIM_COMMIT") {
    Some(commit) if !commit.is_empty() => Some(commit),
    Some(_) | None => None,
};

/// The versions of the membership protocol and of the application's protocol that a member supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Versions {
    /// Versions of the membership protocol.
    pub protocol: VersionRange,
    /// Versions of the protocol that the application runs on top of membership, which memberlist calls the delegate
    /// protocol. In a Serf cluster, these are the versions of Serf's own messages, 2 to 5.
    pub application: VersionRange,
    /// One bit for each extension that the member supports. A further bit is set while the member is degraded, which
    /// means that most of its answers are lost or late. Only the native protocol uses this field. With Serf's protocol,
    /// it is always 0.
    pub features: u32,
}

impl Versions {
    /// Whether two members are compatible: each supports the version that the other one uses.
    pub(crate) fn fit(&self, other: &Self) -> bool {
        let fit = |a: &VersionRange, b: &VersionRange| {
            let both = a.min.max(b.min)..=a.max.min(b.max);
            both.contains(&a.current) && both.contains(&b.current)
        };
        fit(&self.protocol, &other.protocol) && fit(&self.application, &other.application)
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { protocol, application, .. } = self;
        write!(f, "protocol {protocol} and application protocol {application}")
    }
}

/// A range of supported versions, and the version in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct VersionRange {
    /// Lowest supported version.
    pub min: u8,
    /// Highest supported version.
    pub max: u8,
    /// Version in use.
    pub current: u8,
}

impl fmt::Display for VersionRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (supports {} to {})", self.current, self.min, self.max)
    }
}
