//! The lines that an agent prints when it starts. Scripts search the output for them.

use core::net::{IpAddr, SocketAddr};

use swim_tokio::Cluster;
use swim_tokio::swim_core::wire;
use swim_tokio::swim_core::wire::codec::Codec;

use crate::VERSION;
use crate::config::{Settings, tls};
use crate::log::console::Console;
use crate::program::Conventions;
use crate::rpc::listener::Endpoint;
use crate::setting_names::allowed_networks;

/// Prints the first line, before the member starts.
pub(crate) fn open(console: &Console) {
    if Conventions::current().has_serfs_banner {
        console.say("Starting Serf agent...");
    } else {
        console.say(&format!("Starting swim agent {VERSION}..."));
    }
}

/// Prints the settings of an agent that has started.
pub(crate) fn print(
    console: &Console,
    cluster: &Cluster,
    settings: &Settings,
    rpc: &Endpoint,
    metrics: Option<SocketAddr>,
) {
    let config = cluster.config();
    let is_serfs = Conventions::current().has_serfs_banner;
    if is_serfs {
        console.say("Starting Serf agent RPC...");
    }
    // Scripts wait for this line, so it is the same under any name.
    console.say("Serf agent running!");
    console.info(&format!("                  Node name: '{}'", config.name));
    console.info(&format!("                  Bind addr: '{}'", cluster.bound_address()));
    if !settings.advertise.is_empty() {
        console.info(&format!("Advertise addr: '{}'", cluster.advertised_address()));
    }
    console.info(&format!("                   RPC addr: '{rpc}'"));
    let encrypted = if tls::mode(cluster) == Some("only") { "true" } else { encrypted(&config.wire) };
    console.info(&format!("                  Encrypted: {encrypted}"));
    console.info(&format!("                   Snapshot: {}", !settings.snapshot_path.is_empty()));
    console.info(&format!("                    Profile: {}", settings.profile));
    console.info(&format!("Message Compression Enabled: {}", config.wire.compression));
    if !is_serfs {
        let name = if config.wire.codec == Codec::Serf { "serf" } else { "native" };
        let proviso = if config.adopt_wire { ", unless it joins a Serf cluster" } else { "" };
        console.info(&format!("                   Protocol: {name}{proviso}"));
    } else if config.wire.codec == Codec::Serf && settings.wire == "auto" {
        console.info("                Wire format: serf");
    }
    if settings.transport != "udp" {
        console.info(&format!("                  Transport: {}", settings.transport));
    }
    if let Some(mode) = tls::mode(cluster) {
        console.info(&format!(
            "                        TLS: {mode}{}",
            if mode == "only" { "" } else { ", NOT ENFORCED YET" }
        ));
    }
    if let Some(networks) = allowed_networks(&config) {
        console.info(&format!("           Allowed networks: {networks}"));
    }
    if let Some(zone) = &config.zone {
        console.info(&format!("                       Zone: {zone}"));
    }
    if !settings.discover.is_empty() {
        console.info(&format!("               mDNS cluster: {}", settings.discover));
    }
    if let Some(metrics) = metrics {
        console.info(&format!("                    Metrics: 'http://{metrics}/metrics'"));
    }
    if !is_serfs {
        console.info(&format!("                     Web UI: {}", web_ui(metrics, &settings.web_hosts)));
    }
}

/// A URL at which the agent serves the web UI, or the flag that is missing for it.
fn web_ui(metrics: Option<SocketAddr>, web_hosts: &[String]) -> String {
    let Some(address) = metrics else { return "off (needs -metrics-addr)".into() };
    let port = address.port();
    let authority = match web_hosts.iter().find(|host| !host.is_empty()) {
        _ if address.ip().is_loopback() => address.to_string(),
        Some(host) => match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(ip) => SocketAddr::new(ip, port).to_string(),
            Err(_) if host.contains(':') => host.clone(),
            Err(_) => format!("{host}:{port}"),
        },
        None if address.ip().is_unspecified() => format!("localhost:{port}"),
        None => return "off (needs -web-host)".into(),
    };
    format!("'http://{authority}/'")
}

/// Describes whether traffic is encrypted. The text is `true` or `false`, as in Serf, or an explanation in states that
/// Serf does not have.
fn encrypted(wire: &wire::Config) -> &'static str {
    match (wire.keyring.is_empty(), wire.verify_outgoing, wire.verify_incoming) {
        (true, ..) => "false",
        (false, true, true) => "true",
        (false, true, false) => "true, BUT PLAIN PACKETS ARE ACCEPTED (encrypt_verify_incoming is off)",
        (false, false, _) => "NOT YET: plain packets are sent and accepted (encrypt_verify_outgoing is off)",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_of_the_web_ui_has_a_host_that_is_served() {
        #[rustfmt::skip]
        let table = [
            // metrics_addr    web_hosts        shown
            ("",               "web-1",         "off (needs -metrics-addr)"),
            ("127.0.0.1:7980", "web-1",         "'http://127.0.0.1:7980/'"),
            ("[::1]:7980",     "",              "'http://[::1]:7980/'"),
            ("0.0.0.0:7980",   "",              "'http://localhost:7980/'"),
            ("[::]:7980",      "web-1",         "'http://web-1:7980/'"),
            ("10.0.0.7:7980",  "",              "off (needs -web-host)"),
            ("10.0.0.7:7980",  "web-1:80",      "'http://web-1:80/'"),
            ("[fd00::7]:7980", "fd00::7",       "'http://[fd00::7]:7980/'"),
            ("[fd00::7]:7980", "[fd00::7]:80",  "'http://[fd00::7]:80/'"),
        ];
        for (metrics, host, shown) in table {
            assert_eq!(web_ui(metrics.parse().ok(), &[host.to_owned()]), shown);
        }
    }
}
