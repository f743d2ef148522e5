//! Who is in the cluster.
//!
//! A *claim* is an `alive`, `suspect` or `dead` message about a member; the last two are *accusations*. Each contains
//! the member's *incarnation*, a number that only the member itself raises, to *refute* an accusation. A member is
//! *active* while it is alive or suspect, and *departed* when it is dead or has left. Some time later, the table
//! forgets it. The native protocol then keeps a *tombstone*, by which it recognises outdated claims.
//!
//! Start with `precedence.rs`, which decides which of two contradictory claims about a member wins. `alive.rs` extends
//! this rule to generations and addresses, and `updates.rs` and `accusations.rs` apply the claims. `local.rs` answers
//! claims about ourselves. `generation.rs` orders the processes that have had one name. `table.rs` holds the members,
//! and `selection.rs` picks random ones. `suspicion.rs` keeps the accusations that a member can still refute.
//! `silences.rs` remembers how long the dead were silent. `address_change.rs` handles a known name at a new address,
//! and `cluster_id.rs` keeps clusters apart when one of them reuses addresses of the other.

pub(crate) mod accusations;
pub(crate) mod address_change;
mod alive;
pub(crate) mod cluster_id;
pub(crate) mod generation;
mod local;
mod precedence;
pub(crate) mod selection;
pub(crate) mod silences;
pub(crate) mod suspicion;
pub(crate) mod table;
pub(crate) mod updates;
