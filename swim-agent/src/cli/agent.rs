//! The command `agent`.

use std::process::ExitCode;

use crate::agent::plan::Launch;
use crate::agent::run;
use crate::cli::flags::{Flag, Kind, Parsed};
use crate::cli::{Command, Failure};
use crate::config::duration::parse_duration;
use crate::config::{Settings, parse_tag};

const fn text(name: &'static str, hint: &'static str, help: &'static str) -> Flag {
    Flag { name, kind: Kind::Text, hint, help }
}

const fn boolean(name: &'static str, help: &'static str) -> Flag {
    Flag { name, kind: Kind::Bool, hint: "", help }
}

const fn int(name: &'static str, hint: &'static str, help: &'static str) -> Flag {
    Flag { name, kind: Kind::Int, hint, help }
}

pub(crate) const COMMAND: Command = Command {
    name: "agent",
    synopsis: "Runs an agent",
    usage: "[options]",
    about: "\
Runs an agent, one member of a cluster, until it is stopped.",
    flags: Some(&[
        text("bind", "=0.0.0.0:7946", "Address to listen on for the cluster. IPv6: [::1] or [::1]:7946."),
        text(
            "iface",
            "=name",
            "Network interface to listen on, in place of -bind. With both, the\ninterface must have the address.",
        ),
        text("advertise", "=addr", "Address that the other members use, if not that of -bind."),
        text("config-file", "=path", "JSON file to read settings from. May be given several times."),
        text(
            "config-dir",
            "=path",
            "Directory with *.json files to read settings from, in order of their\nnames. May be given several times. Both -config-file and -config-dir\naccept files and directories.",
        ),
        boolean(
            "dev",
            "For a first try: uses only 127.0.0.1 and short timeouts, and prints\nthe next commands to run.",
        ),
        text("discover", "=name", "Find the members of this cluster by mDNS, and join them."),
        text("mdns-iface", "=name", "Network interface for mDNS. Default: that of -iface."),
        boolean("mdns-disable-ipv4", "Do not use mDNS over IPv4."),
        boolean("mdns-disable-ipv6", "Do not use mDNS over IPv6."),
        text(
            "dns-server",
            "=addr",
            "Nameserver for SRV records, in place of the system's. May be given\nseveral times.",
        ),
        text("encrypt", "=key", "Key that encrypts the cluster's traffic; see keygen."),
        boolean(
            "encrypt-verify-incoming",
            "With =false, also accept unencrypted packets. Set this while a running\ncluster gets its key.",
        ),
        boolean(
            "encrypt-verify-outgoing",
            "With =false, send unencrypted packets. Set this until all members have\nthe key.",
        ),
        text(
            "event-handler",
            "=command",
            "Command to run on events. With filter=command, only on these:\nmember-join, member-leave, member-failed, member-update, member-reap,\nmember-restart, user, user:NAME, query, query:NAME, value, value:KEY,\nmissed. May be given several times.",
        ),
        int("handlers-at-once", "=1", "Number of event handlers that may run at the same time."),
        int(
            "handler-queue",
            "=1000",
            "Number of user events and queries that may wait for one handler; more\nare dropped. Default: as many as fit into 32 MiB.",
        ),
        boolean("handler-skip-busy", "Drop a user event or query while its handler still runs."),
        text("handler-timeout", "=1m", "Time after which a handler is killed. Default: no limit."),
        text(
            "join",
            "=addr",
            "Member to join at start; the agent ends if none can be reached.\n_service._tcp.domain stands for the members in its SRV records. May be\ngiven several times.",
        ),
        text("keyring-file", "=path", "File with the keys of the cluster. Key changes are written to it."),
        text("log-format", "=text", "Format of the log: text, or json for one JSON object per line."),
        text("log-level", "=info", "trace, debug, info, warn or err."),
        text(
            "metrics-addr",
            "=addr:port",
            "Address at which to serve metrics for Prometheus (/metrics) and the\nlist of members (/).",
        ),
        text("node", "=hostname", "Name of this member, unique in the cluster."),
        text("heal-interval", "=30s", "Time between two attempts to reunite a split cluster; 0 for never."),
        text("profile", "=lan", "Timeouts and intervals: lan, wan or local."),
        int("protocol", "=5", "Version of Serf's protocol to use, 2 to 5."),
        text("retry-join", "=addr", "Member to join, retried until it succeeds. May be given several times."),
        text(
            "retry-interval",
            "=30s",
            "Time between two attempts of -retry-join. Without it and\n-retry-max, the first attempts follow after 1s, 2s, 4s and so on.",
        ),
        int("retry-max", "=0", "Maximum number of retries after the first attempt; 0 for no limit."),
        text("record", "=path", "File in which to record all inputs of this member, for swim-sim replay."),
        boolean("rejoin", "Rejoin the members in the snapshot even after a leave."),
        boolean("replay", "Replay old user events on joining."),
        boolean("disable-compression", "Do not compress messages."),
        text("broadcast-timeout", "=5s", "How long leaving and similar commands wait until the message has\nspread."),
        text("role", "=foo", "Deprecated: sets the tag role."),
        text(
            "rpc-addr",
            "=127.0.0.1:7373",
            "Address to listen on for the other commands, or unix:/path for a\nsocket that only this user can connect to.",
        ),
        text(
            "seeds-command",
            "=command",
            "Command that prints members to join, like -retry-join. It runs again\nfor each attempt, and every -heal-interval.",
        ),
        text(
            "seeds-file",
            "=path",
            "File that lists members to join, like -retry-join. It is read again for\neach attempt, and every -heal-interval.",
        ),
        text("snapshot", "=path", "File that keeps the list of members, to rejoin them after a restart."),
        text("label", "=text", "Name of the cluster. Members with another label, or none, are ignored."),
        boolean("syslog", "Also send the log to the system log."),
        text(
            "stall-tolerance",
            "=3s",
            "How long a member may stand still without being declared failed.\nFailures are known about a second later. Not used with -wire=serf.",
        ),
        text("tags-file", "=path", "File that keeps the tags set while the agent runs."),
        text("tag", " key=value", "Tag of this member. May be given several times."),
        text(
            "tls-ca",
            "=path",
            "PEM file with the CAs of the cluster. With -tls-cert and -tls-key, all\ntraffic uses mutual TLS; see the command tls.",
        ),
        text("tls-cert", "=path", "PEM file with the certificate of this member, and its chain."),
        text("tls-key", "=path", "PEM file with the private key of this member."),
        text("tls-crl", "=path", "File with revocation lists. All these files are reloaded if they change."),
        text("tls-name", "=swim", "DNS name that the certificates of all members have."),
        text("tls-mode", "=only", "While a running cluster moves to TLS: accept, then dial, then only."),
        text(
            "transport",
            "=udp",
            "What packets travel in: udp, with TCP where UDP does not pass, or tcp to\nuse no UDP at all. tcp needs the native wire format.",
        ),
        text("values-file", "=path", "File that keeps the values published with set, across restarts."),
        text(
            "wire",
            "=auto",
            "Wire format: native, serf to be a member of a cluster of Serf agents,\nor auto to take over that of the first member met.",
        ),
        text("zone", "=name", "Region or availability zone of this member. Broadcasts enter each zone\nonly once."),
    ]),
    prefix: "==> ",
    run,
};

fn run(parsed: &Parsed) -> Result<ExitCode, Failure> {
    let flags = settings(parsed).map_err(Failure::Message)?;
    // As in Serf, both flags accept files as well as directories.
    let sources = parsed.iter().filter(|(name, _)| matches!(*name, "config-file" | "config-dir"));
    let sources = sources.map(|(_, path)| path.into());
    Ok(run::run(&Launch { flags, sources: sources.collect(), dev: parsed.is_on("dev") }))
}

fn settings(parsed: &Parsed) -> Result<Settings, String> {
    let text = |name| parsed.text(name).unwrap_or_default().to_owned();
    let texts = |name| parsed.all(name).map(str::to_owned).collect();
    let duration = |name| {
        let given = parsed.text(name).filter(|text| !text.is_empty());
        given.map(parse_duration).transpose().map_err(|error| format!("Error: {error}"))
    };
    // Like zero, a negative number means that the setting is not given.
    let count = |name| parsed.int(name).and_then(|value| u64::try_from(value).ok()).unwrap_or(0);
    Ok(Settings {
        tags: parsed.all("tag").map(parse_tag).collect::<Result<_, _>>()?,
        broadcast_timeout: duration("broadcast-timeout")?,
        retry_interval: duration("retry-interval")?,
        handler_timeout: duration("handler-timeout")?,
        stall_tolerance: duration("stall-tolerance")?,
        heal_interval: duration("heal-interval")?,
        node_name: text("node"),
        role: text("role"),
        bind: text("bind"),
        interface: text("iface"),
        advertise: text("advertise"),
        encrypt_key: text("encrypt").into(),
        encrypt_verify_incoming: parsed.choice("encrypt-verify-incoming"),
        encrypt_verify_outgoing: parsed.choice("encrypt-verify-outgoing"),
        start_join: texts("join"),
        replay_on_join: parsed.is_on("replay"),
        retry_join: texts("retry-join"),
        retry_max_attempts: count("retry-max"),
        log_level: text("log-level"),
        profile: text("profile"),
        wire: text("wire"),
        tls_ca: text("tls-ca"),
        tls_cert: text("tls-cert"),
        tls_crl: text("tls-crl"),
        tls_key: text("tls-key"),
        tls_mode: text("tls-mode"),
        tls_name: text("tls-name"),
        transport: text("transport"),
        zone: text("zone"),
        label: text("label"),
        protocol: count("protocol"),
        rpc_addr: text("rpc-addr"),
        snapshot_path: text("snapshot"),
        record_path: text("record"),
        rejoin_after_leave: parsed.is_on("rejoin"),
        disable_compression: parsed.is_on("disable-compression"),
        event_handlers: texts("event-handler"),
        handlers_at_once: count("handlers-at-once"),
        handler_queue: count("handler-queue"),
        handler_skip_busy: parsed.is_on("handler-skip-busy"),
        values_file: text("values-file"),
        tags_file: text("tags-file"),
        keyring_file: text("keyring-file"),
        log_format: text("log-format"),
        enable_syslog: parsed.is_on("syslog"),
        metrics_addr: text("metrics-addr"),
        dns_servers: texts("dns-server"),
        seeds_command: text("seeds-command"),
        seeds_file: text("seeds-file"),
        discover: text("discover"),
        mdns_interface: text("mdns-iface"),
        mdns_disable_ipv4: parsed.is_on("mdns-disable-ipv4"),
        mdns_disable_ipv6: parsed.is_on("mdns-disable-ipv6"),
        ..Settings::default()
    })
}

#[cfg(test)]
mod tests {
    use core::time::Duration;
    use std::collections::BTreeMap;

    use super::*;

    fn parse(arguments: &[&str]) -> Result<Settings, String> {
        let arguments: Vec<_> = arguments.iter().map(|&argument| argument.to_owned()).collect();
        settings(&Parsed::new(COMMAND.flags.unwrap(), &arguments).unwrap())
    }

    #[test]
    fn flags_become_settings() {
        let settings = parse(&[
            "-node=n",
            "--bind",
            "127.0.0.1",
            "-join=a",
            "-join",
            "b",
            "-retry-join=c",
            "-retry-interval=1m",
            "-retry-max=2",
            "-stall-tolerance=2s",
            "-heal-interval=0",
            "-label=blue",
            "-tag",
            "k=v=w",
            "-tag=x=",
            "-replay",
            "-protocol=4",
            "-encrypt=key",
            "-encrypt-verify-incoming=false",
            "-encrypt-verify-outgoing",
            "-tls-ca=ca",
            "-tls-cert=cert",
            "-tls-crl=crl",
            "-tls-key=key",
            "-tls-mode=mode",
            "-tls-name=name",
            "-transport=tcp",
            "-zone=z",
            "--wire",
            "serf",
            "-snapshot=s",
            "-record=t",
            "-rejoin",
            "-syslog",
            "-log-format=json",
            "-metrics-addr=m",
            "-dns-server=d",
            "-discover=c",
            "-mdns-iface=i",
            "-mdns-disable-ipv4",
            "-mdns-disable-ipv6",
        ]);
        let expected = Settings {
            node_name: "n".into(),
            bind: "127.0.0.1".into(),
            start_join: vec!["a".into(), "b".into()],
            retry_join: vec!["c".into()],
            retry_interval: Some(Duration::from_secs(60)),
            retry_max_attempts: 2,
            stall_tolerance: Some(Duration::from_secs(2)),
            heal_interval: Some(Duration::ZERO),
            label: "blue".into(),
            tags: BTreeMap::from([("k".into(), "v=w".into()), ("x".into(), String::new())]),
            replay_on_join: true,
            protocol: 4,
            encrypt_key: "key".to_owned().into(),
            encrypt_verify_incoming: Some(false),
            encrypt_verify_outgoing: Some(true),
            wire: "serf".into(),
            tls_ca: "ca".into(),
            tls_cert: "cert".into(),
            tls_crl: "crl".into(),
            tls_key: "key".into(),
            tls_mode: "mode".into(),
            tls_name: "name".into(),
            transport: "tcp".into(),
            zone: "z".into(),
            snapshot_path: "s".into(),
            record_path: "t".into(),
            rejoin_after_leave: true,
            enable_syslog: true,
            log_format: "json".into(),
            metrics_addr: "m".into(),
            dns_servers: vec!["d".into()],
            discover: "c".into(),
            mdns_interface: "i".into(),
            mdns_disable_ipv4: true,
            mdns_disable_ipv6: true,
            ..Settings::default()
        };
        assert_eq!(settings, Ok(expected));
    }

    #[test]
    fn the_documentation_has_every_flag() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/agent.md");
        let text = std::fs::read_to_string(path).unwrap();
        for flag in COMMAND.flags.unwrap() {
            assert!(text.contains(&format!("`-{}`", flag.name)), "docs/agent.md does not have `-{}`", flag.name);
        }
    }

    #[test]
    fn bad_values() {
        assert_eq!(parse(&["-tag", "x"]), Err("Error: Invalid tag: 'x'".into()));
        assert_eq!(parse(&["-retry-interval=zz"]), Err("Error: time: invalid duration \"zz\"".into()));
        assert_eq!(parse(&["-retry-max=-1", "-protocol=0"]), Ok(Settings::default()));
    }
}
