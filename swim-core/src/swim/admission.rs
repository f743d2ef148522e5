//! Lets the embedding application decide who may become a member.

use core::fmt;
use core::net::SocketAddr;

use crate::versions::Versions;

/// A named function by which the application admits or refuses members (memberlist: the alive and merge delegates).
///
/// The function's result must depend on its argument alone, because the replay of a trace calls the function again and
/// needs the same result. It runs in the middle of a call to the node, so it must not call the member, or block.
///
/// ```
/// use swim_core::swim::push_pull::MergeError;
/// use swim_core::{Admission, Candidate, ExchangeError, Refusal, Reply};
/// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
/// # use pair::*;
/// # let mut now = swim_core::Instant::ZERO;
/// # let (mut config, mut b) = (config("web-1", 7946), node(config("db-1", 7947), now));
///
/// fn web_only(candidate: &Candidate<'_>) -> Result<(), Refusal> {
///     if candidate.name.starts_with(b"web-") { Ok(()) } else { Err(Refusal("not a web server")) }
/// }
/// config.admission = Some(Admission { name: "web_only", admit: web_only });
/// # let mut a = node(config, now);
/// let (seed, refusal) = (b.local().address(), Refusal("not a web server"));
/// let id = a.join(now, &[seed], false);
/// # run(&mut now, [&mut a, &mut b], 1);
/// let error = ExchangeError::Merge(MergeError::Refused(refusal));
/// assert_eq!(a.poll_reply(), Some((id, Reply::SeedFailed(seed, error))));
/// ```
#[derive(Clone, Copy)]
pub struct Admission {
    /// The name of the function. It is written into traces, so that a replay can use the same function.
    pub name: &'static str,
    /// The function. It is called for every member that we do not know yet, and for every member listed in the full
    /// state exchange of a joining node.
    pub admit: fn(&Candidate<'_>) -> Result<(), Refusal>,
}

impl fmt::Debug for Admission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Admission").field(&self.name).finish()
    }
}

/// A node that the application can admit as a member or refuse. See [`Admission`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Candidate<'a> {
    /// The candidate's name, not necessarily UTF-8.
    pub name: &'a [u8],
    /// The address that the candidate announces.
    pub address: SocketAddr,
    /// The candidate's metadata, which contains its tags in Serf's encoding.
    pub meta: &'a [u8],
    /// The protocol versions that the candidate announces, if any.
    pub versions: Option<Versions>,
    /// Whether the candidate is listed in the full state exchange of a joining node. In this case, a refusal makes the
    /// whole exchange fail.
    pub joining: bool,
}

/// The application's refusal to admit a member. The string gives the reason, for logs and error messages. See
/// [`Admission`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Refusal(pub &'static str);
