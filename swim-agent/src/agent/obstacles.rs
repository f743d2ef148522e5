//! Finds the paths, addresses and seeds with which an agent would not start or join on this host, without trying them.

use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use std::path::Path;

use swim_driver::internal::files::replace::followed;
use swim_tokio::Options;
use tokio::net::lookup_host;
use tokio::time::timeout;

use crate::agent::plan::{Launch, Plan};
use crate::config::file;
use crate::discovery::list::List;
use crate::discovery::srv::is_service;
use crate::handle::loopback::may_be_local;
use crate::io_text::io_text;
use crate::platform::{check_socket_path, check_writable, is_port_privileged};
use crate::printable::printable;
use crate::rpc::listener::Endpoint;

/// Each text names a setting, its value and the fault.
pub(super) async fn find(launch: &Launch, plan: &Plan) -> Vec<String> {
    let mut found = Vec::new();
    for source in &launch.sources {
        if file::files(source).is_ok_and(|files| files.is_empty()) {
            found.push(format!("{} contains no *.json file, so nothing is read from it", source.display()));
        }
    }
    let mut fatal = of_paths(plan);
    fatal.extend(of_listeners(plan));
    found.extend(fatal.iter().map(|text| format!("on this host, the agent would not start with {text}")));
    found.extend(of_seeds(plan).await);
    found
}

fn of_paths(plan: &Plan) -> Vec<String> {
    let mut checks = Vec::new();
    if let Some(path) = &plan.options.snapshot {
        // A snapshot that exists is only appended to.
        let result = match path.exists() {
            true => check_writable(path).map_err(|error| io_text(&error)),
            false => check_creatable(path),
        };
        checks.push(("-snapshot=", path, result));
    }
    if let Some(trace) = &plan.options.trace {
        checks.push(("-record=", &trace.path, check_creatable(&trace.path)));
    }
    if let Endpoint::Unix(path) = &plan.rpc {
        checks.push(("-rpc-addr=unix:", path, check_socket_path(path).and_then(|()| check_creatable(path))));
    }

    let mut found = Vec::new();
    for (flag, path, result) in checks {
        if let Err(fault) = result {
            found.push(format!("{flag}{}: {fault}", path.display()));
        }
    }
    found
}

fn check_creatable(path: &Path) -> Result<(), String> {
    if path.to_string_lossy().ends_with(std::path::is_separator) {
        return Err("the path names a directory, not a file".into());
    }
    let path = followed(path);
    let directory = path.parent().unwrap_or(&path);
    if let Err(error) = path.try_exists() {
        return Err(io_text(&error));
    }
    check_writable(directory).map_err(|error| format!("cannot write to {}: {}", directory.display(), io_text(&error)))
}

fn of_listeners(plan: &Plan) -> Vec<String> {
    let mut listeners = vec![("-bind", plan.options.bind)];
    if let Endpoint::Tcp(address) = plan.rpc {
        listeners.push(("-rpc-addr", address));
    }
    listeners.extend(plan.metrics.map(|address| ("-metrics-addr", address)));
    let mut found = Vec::new();
    for (place, &(flag, address)) in listeners.iter().enumerate() {
        if let Some(fault) = fault_of(address) {
            found.push(format!("{flag}={address}: {fault}"));
        }
        if let Some((other, _)) = listeners[..place].iter().find(|(_, earlier)| overlap(*earlier, address)) {
            found.push(format!("{flag}={address}: {other} uses the same port"));
        }
    }
    found
}

fn fault_of(address: SocketAddr) -> Option<&'static str> {
    if matches!(address, SocketAddr::V6(it) if it.ip().is_unicast_link_local() && it.scope_id() == 0) {
        Some("a link-local address needs the number of its interface, as in [fe80::1%2]:7946")
    } else if !may_be_local(address.ip().to_canonical()) {
        Some("no interface has this address")
    } else if is_port_privileged(address.port()) {
        Some("this port needs root or CAP_NET_BIND_SERVICE")
    } else {
        None
    }
}

/// Whether only one of two listeners can have its address. `[::]` also listens on IPv4.
fn overlap(a: SocketAddr, b: SocketAddr) -> bool {
    let covers = |wide: IpAddr, other: IpAddr| wide.is_unspecified() && (wide.is_ipv6() || other.is_ipv4());
    let share_address = a.ip() == b.ip() || covers(a.ip(), b.ip()) || covers(b.ip(), a.ip());
    share_address && a.port() == b.port() && a.port() != 0
}

async fn of_seeds(plan: &Plan) -> Vec<String> {
    let settings = &plan.settings;
    let mut found = Vec::new();
    // An agent that retries without end can wait for a name to appear.
    let lists =
        [("-join", &settings.start_join, true), ("-retry-join", &settings.retry_join, settings.retry_max_attempts > 0)];
    for (flag, seeds, must_resolve) in lists {
        for seed in seeds {
            let result = timeout(LOOKUP_LIMIT, check_seed(plan, seed, must_resolve)).await;
            if let Err(fault) = result.unwrap_or_else(|_| Err("the nameserver does not answer".into())) {
                found.push(printable(&format!("the agent could not use {flag}={seed}: {fault}")));
            }
        }
    }
    if !settings.seeds_file.is_empty() {
        let (_, warning) = List::File(settings.seeds_file.clone()).read().await;
        found.extend(warning);
    }
    found
}

async fn check_seed(plan: &Plan, seed: &str, must_resolve: bool) -> Result<(), String> {
    let hosts = Options::hosts_of_seed(seed)?;
    if !must_resolve {
        return Ok(());
    }
    if is_service(seed) {
        let mut expanded = plan.services.expand(&[seed.to_owned()], plan.options.bind.ip(), |_| {}).await;
        return expanded.failed.pop().map_or(Ok(()), |name| Err(name.to_string()));
    }
    for host in hosts {
        if lookup_host((host, 0)).await.is_err() {
            return Err(format!("{host} does not resolve on this host"));
        }
    }
    Ok(())
}

const LOOKUP_LIMIT: Duration = Duration::from_secs(5);
