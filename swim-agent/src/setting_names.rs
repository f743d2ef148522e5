//! The library's errors name the library's settings. The agent has other names for some, and lacks others.

/// An error text of the library that names only settings of the agent.
pub(crate) fn translated(mut text: String) -> String {
    for (library, agent) in PHRASES {
        if text.contains(library) {
            text = text.replace(library, agent);
        }
    }
    text
}

/// The name under which a field of the library's log events is logged.
pub(crate) fn field(name: &'static str) -> &'static str {
    if name == "bytes_max" { "record_size_limit" } else { name }
}

const PHRASES: &[(&str, &str)] = &[
    (": see serf.value_size_limit", ""),
    (": serf.value_key_size_limit can raise that", ""),
    (": see serf.values_size_limit", ""),
    (" (its serf.message_size_limit)", ""),
    (" (streams_max)", ""),
    (" (stream_bytes_max)", ""),
    ("swim.allowed_networks", "allowed_networks"),
    ("`bind` and", "-bind, -iface and"),
    (", or a task blocks its runtime: see `Tokio::own_thread`", ""),
    ("`advertise`", "-advertise"),
    ("keep wire.verify_incoming", "keep encrypt_verify_incoming"),
    ("swim.members_max", "members_max"),
    ("serf.event_retention ", "event_retention "),
    ("(verify_incoming, verify_outgoing)", "(encrypt_verify_incoming, encrypt_verify_outgoing)"),
];
