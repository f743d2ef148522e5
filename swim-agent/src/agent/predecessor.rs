//! Waits for the ports and files of the agent that this one replaces, which may still be ending.

use std::io::{self, ErrorKind};
use std::net::UdpSocket;
use std::path::Path;

use swim_driver::internal::files::{Claim, Predecessor};
use swim_tokio::{Tokio, Transport};

use crate::agent::plan::Plan;
use crate::log::console::Console;
use crate::platform::{Signal, Signals};
use crate::rpc::listener::Endpoint;

/// Waits until nothing is in use, or the time is over. The start then reports what is still in use. Returns whether a
/// reload has been requested meanwhile, and fails if another signal comes.
pub(super) async fn outwait(
    predecessor: Predecessor,
    runtime: &Tokio,
    plan: &Plan,
    console: &Console,
    signals: &mut Signals,
) -> Result<bool, String> {
    let mut wants_reload = false;
    let mut said = None;
    while let Some(what) = in_use(plan) {
        if said.as_ref() != Some(&what) {
            console.say(&format!("{what} is in use. Waiting up to 5s for an earlier agent to exit..."));
        }
        tokio::select! {
            has_time = predecessor.pause(runtime) => if !has_time {
                break;
            },
            signal = signals.next() => match signal {
                Signal::Hangup => wants_reload = true,
                Signal::Interrupt | Signal::Terminate => return Err(format!("Caught signal: {}", signal.as_str())),
            },
        }
        said = Some(what);
    }
    Ok(wants_reload)
}

/// The first port or file that another process has.
fn in_use(plan: &Plan) -> Option<String> {
    let options = &plan.options;
    let is_taken = |bound: io::Result<()>| bound.is_err_and(|error| error.kind() == ErrorKind::AddrInUse);
    let gossip = (options.config.transport != Transport::UdpOnly).then_some(Endpoint::Tcp(options.bind));
    let listeners = [gossip, Some(plan.rpc.clone()), plan.metrics.map(Endpoint::Tcp)];
    for endpoint in listeners.into_iter().flatten() {
        if is_taken(endpoint.check_free()) {
            return Some(endpoint.to_string());
        }
    }
    if options.config.transport != Transport::Tcp && is_taken(UdpSocket::bind(options.bind).map(drop)) {
        return Some(options.bind.to_string());
    }
    let values = Path::new(&plan.settings.values_file);
    let files = [options.snapshot.as_deref(), options.trace.as_ref().map(|trace| &*trace.path), Some(values)];
    let claimed = files.into_iter().flatten().find(|path| !path.as_os_str().is_empty() && Claim::is_taken(path))?;
    Some(claimed.display().to_string())
}
