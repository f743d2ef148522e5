//! The lines that an agent prints when it has started. Scripts search the output for them.

use core::net::SocketAddr;

use swim_tokio::Cluster;
use swim_tokio::swim_core::wire;
use swim_tokio::swim_core::wire::codec::Codec;

use crate::config::{Settings, tls};
use crate::log::console::Console;
use crate::rpc::listener::Endpoint;
use crate::setting_names::allowed_networks;

pub(crate) fn print(
    console: &Console,
    cluster: &Cluster,
    settings: &Settings,
    rpc: &Endpoint,
    metrics: Option<SocketAddr>,
) {
    let config = cluster.config();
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
    if config.wire.codec == Codec::Serf && settings.wire == "auto" {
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
