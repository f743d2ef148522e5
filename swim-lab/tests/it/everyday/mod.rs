//! What happens every day to clusters on fast links must cost little time, with both transports.

mod busy;
mod deploys;
mod rig;
mod values;
mod waits;
mod zones;
