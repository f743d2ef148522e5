//! Every setting of the agent, once. Its field, default, key in files, flag, help and completion, and the check that
//! files differ, all follow from its row. So do its lines in the manual page and in `docs/reference/settings.md`, to
//! which a doc comment adds.

use core::time::Duration;
use std::collections::BTreeMap;

use crate::config::flags::{Flag, Kind};
use crate::config::oddity::Oddity;
use crate::config::secret::Secret;

pub(crate) struct Setting {
    /// In lower case. A key inside an object is written `object.key`.
    pub(crate) key: &'static str,
    pub(crate) flag: Option<&'static str>,
    pub(crate) doc: &'static str,
    pub(crate) meaning: Option<Meaning>,
    pub(crate) field: fn(&mut Settings) -> Field<'_>,
}

/// A field of [`Settings`], by the kind that says how it is read and merged. Empty, zero and false mean "not set".
#[derive(PartialEq, Eq)]
pub(crate) enum Field<'a> {
    Text(&'a mut String),
    /// A text that no error shows.
    Secret(&'a mut String),
    Flag(&'a mut bool),
    /// A boolean whose key has the opposite meaning.
    Not(&'a mut bool),
    /// A boolean that is true by default, so false is a value.
    OnFlag(&'a mut Option<bool>),
    Number(&'a mut u64),
    Duration(&'a mut Option<Duration>),
    /// A duration for which zero is a value: never.
    Interval(&'a mut Option<Duration>),
    Texts(&'a mut Vec<String>),
    Tags(&'a mut BTreeMap<String, String>),
}

/// What a text stands for.
#[derive(Clone, Copy)]
pub(crate) enum Meaning {
    OneOf(&'static [&'static str]),
    /// A file that the agent only reads.
    Read,
    /// A file that it writes, with the endings of the files that it creates beside that.
    Written(&'static [&'static str]),
    /// An address, which may be the path of a Unix socket.
    Socket,
}

macro_rules! settings {
    (@type Text) => { String };
    (@type Secret) => { Secret };
    (@type $(Flag)? $(Not)?) => { bool };
    (@type OnFlag) => { Option<bool> };
    (@type Number) => { u64 };
    (@type $(Duration)? $(Interval)?) => { Option<Duration> };
    (@type Texts) => { Vec<String> };
    (@type Tags) => { BTreeMap<String, String> };
    (@flag $(Flag)? $(Not)? $(OnFlag)?) => { Kind::Bool };
    (@flag Number) => { Kind::Int };
    (@flag $other:ident) => { Kind::Text };
    (@first $first:expr $(, $otherwise:expr)?) => { $first };
    ($(
        $(#[doc = $doc:literal])*
        $field:ident: $kind:ident $(= $default:expr)? $(, key $key:literal)? $(, is $meaning:expr)?
        $(, flag $flag:literal $hint:literal $help:literal)?;
    )*) => {
        /// All settings of an agent. In the `Default`, none is set.
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub(crate) struct Settings {
            $(pub(crate) $field: settings!(@type $kind),)*
            /// What was found in the sources besides the settings.
            pub(crate) oddities: Vec<Oddity>,
        }

        impl Settings {
            pub(crate) fn defaults() -> Self {
                Self { $($($field: $default.into(),)?)* ..Self::default() }
            }
        }

        pub(crate) const SETTINGS: &[Setting] = &[$(Setting {
            key: settings!(@first $($key,)? stringify!($field)),
            flag: settings!(@first $(Some($flag),)? None),
            doc: concat!($($doc),*),
            meaning: settings!(@first $(Some({ use Meaning::*; $meaning }),)? None),
            field: |settings| Field::$kind(&mut settings.$field),
        },)*];

        /// The flags of the command `agent`, in the order of its help.
        pub(crate) const FLAGS: &[Flag] = &[
            CONFIG_FILE, CONFIG_DIR, DEV,
            $($(Flag { name: $flag, kind: settings!(@flag $kind), hint: $hint, help: $help },)?)*
        ];
    };
}

settings! {
    /// The default port is 7946. `:7946` stands for all interfaces, with IPv4 and IPv6.
    bind: Text = "0.0.0.0", flag "bind" "=0.0.0.0:7946"
        "Address to listen on for the cluster. IPv6: [::1] or [::1]:7946.";
    interface: Text, flag "iface" "=name"
        "Network interface to listen on, in place of -bind. With both, the\ninterface must have the address.";
    /// Without a port, it has 7946, even if `-bind` has another one. A network has the port of `-bind`.
    advertise: Text, flag "advertise" "=addr"
        "Address that the other members use, if not that of -bind. Also a\nhost name, or a network such as 10.8.0.0/16.";
    /// An agent on a loopback address finds only those on its machine.
    discover: Text, flag "discover" "=name" "Find the members of this cluster by mDNS, and join them.";
    mdns_interface: Text, key "mdns.interface", flag "mdns-iface" "=name"
        "Network interface for mDNS. Default: that of -iface.";
    mdns_disable_ipv4: Flag, key "mdns.disable_ipv4", flag "mdns-disable-ipv4" "" "Do not use mDNS over IPv4.";
    mdns_disable_ipv6: Flag, key "mdns.disable_ipv6", flag "mdns-disable-ipv6" "" "Do not use mDNS over IPv6.";
    /// Up to three. Names must then be fully qualified.
    dns_servers: Texts, flag "dns-server" "=addr"
        "Nameserver for SRV records, in place of the system's. May be given\nseveral times.";
    /// `swim leader NAME` tells who leads. A reload does not change them.
    elections: Texts, flag "election" "=name:size"
        "Take part in this election, among so many members. May be given several\ntimes.";
    encrypt_key: Secret, flag "encrypt" "=key" "Key that encrypts the cluster's traffic; see keygen.";
    /// White space is ignored. The file is never written, so it does not follow a rotation. Excludes `-encrypt`
    /// and `-keyring-file`.
    encrypt_file: Text, is Read, flag "encrypt-file" "=path" "File with nothing but the key, in place of -encrypt.";
    encrypt_verify_incoming: OnFlag, flag "encrypt-verify-incoming" ""
        "With =false, also accept unencrypted packets. Set this while a running\ncluster gets its key.";
    /// `-encrypt-verify-incoming` must then be false, too.
    encrypt_verify_outgoing: OnFlag, flag "encrypt-verify-outgoing" ""
        "With =false, send unencrypted packets. Set this until all members have\nthe key.";
    event_handlers: Texts, flag "event-handler" "=command"
        "Command to run on events. With filter=command, only on these:\n\
         member-join, member-leave, member-failed, member-update, member-reap,\n\
         member-restart, user, user:NAME, query, query:NAME, value, value:KEY,\n\
         missed. May be given several times.";
    handlers_at_once: Number = 1_u64, flag "handlers-at-once" "=1"
        "Number of event handlers that may run at the same time.";
    handler_queue: Number, flag "handler-queue" "=1000"
        "Number of user events and queries that may wait for one handler; more\n\
         are dropped. Default: as many as fit into 32 MiB.";
    handler_skip_busy: Flag, flag "handler-skip-busy" "" "Drop a user event or query while its handler still runs.";
    handler_timeout: Duration, flag "handler-timeout" "=1m" "Time after which a handler is killed. Default: no limit.";
    /// If the list has the agent's own address, or only another cluster answers, it starts alone and keeps trying.
    start_join: Texts, flag "join" "=addr"
        "Member to join at start; the agent ends if none can be reached.\n\
         _service._tcp.domain stands for the members in its SRV records. May be\n\
         given several times.";
    /// A JSON list, whose first key encrypts. It keeps its owner and permissions. Excludes `-encrypt`.
    keyring_file: Text, is Written(&[".new"]), flag "keyring-file" "=path"
        "File with the keys of the cluster. Key changes are written to it.";
    log_format: Text = "text", is OneOf(&["text", "json"]), flag "log-format" "=text"
        "Format of the log: text, or json for one JSON object per line.";
    log_level: Text = "INFO", is OneOf(LOG_LEVELS), flag "log-level" "=info" "trace, debug, info, warn or err.";
    metrics_addr: Text, flag "metrics-addr" "=addr:port"
        "Address at which to serve metrics for Prometheus (/metrics) and the\nlist of members (/).";
    /// The default is the host's name.
    node_name: Text, flag "node" "=hostname" "Name of this member, unique in the cluster.";
    heal_interval: Interval, flag "heal-interval" "=30s"
        "Time between two attempts to merge a split cluster; 0 for never.";
    profile: Text = "lan", is OneOf(&["lan", "wan", "local"]), flag "profile" "=lan"
        "Timeouts and intervals: lan, wan or local.";
    protocol: Number = 5_u64, flag "protocol" "=5" "Version of Serf's protocol to use, 2 to 5.";
    retry_join: Texts, flag "retry-join" "=addr"
        "Member to join, retried until it succeeds. May be given several times.";
    /// At least 1s.
    retry_interval: Duration, flag "retry-interval" "=30s"
        "Time between two attempts of -retry-join. Without it and\n\
         -retry-max, the first attempts follow after 1s, 2s, 4s and so on.";
    retry_max_attempts: Number, flag "retry-max" "=0"
        "Maximum number of retries after the first attempt; 0 for no limit.";
    record_path: Text, is Written(&[".1", ".old", ".old.1"]), flag "record" "=path"
        "File in which to record all inputs of this member, for swim-sim replay.";
    rejoin_after_leave: Flag, flag "rejoin" "" "Rejoin the members in the snapshot even after a leave.";
    replay_on_join: Flag, flag "replay" "" "Replay old user events on joining.";
    /// The key has the opposite meaning, and a later `true` does not undo a `false`.
    disable_compression: Not, key "enable_compression", flag "disable-compression" "" "Do not compress messages.";
    broadcast_timeout: Duration = Some(Duration::from_secs(5)), flag "broadcast-timeout" "=5s"
        "How long leaving and similar commands wait until the message has\nspread.";
    role: Text, flag "role" "=foo" "Deprecated: sets the tag role.";
    rpc_addr: Text = "127.0.0.1:7373", is Socket, flag "rpc-addr" "=127.0.0.1:7373"
        "Address to listen on for the other commands, or unix:/path for a\nsocket that only this user can connect to.";
    seeds_command: Text, flag "seeds-command" "=command"
        "Command that prints members to join, like -retry-join. It runs again\n\
         for each attempt, and every -heal-interval.";
    seeds_file: Text, is Read, flag "seeds-file" "=path"
        "File that lists members to join, like -retry-join. It is read again for\n\
         each attempt, and every -heal-interval.";
    snapshot_path: Text, is Written(&[".compact"]), flag "snapshot" "=path"
        "File that keeps the list of members, to rejoin them after a restart.";
    label: Text, flag "label" "=text" "Name of the cluster. Members with another label, or none, are ignored.";
    /// The default is `only`.
    label_mode: Text, is OneOf(&["accept", "send", "only"]), flag "label-mode" "=only"
        "While a running cluster gets a label: accept, then send, then only.";
    /// The tag is `serf`. If no log daemon listens, the agent does not start.
    enable_syslog: Flag, flag "syslog" "" "Also send the log to the system log.";
    /// The default depends on the profile.
    stall_tolerance: Duration, flag "stall-tolerance" "=3s"
        "How long a member may pause without being declared failed.\n\
         Failures are known about a second later. Not used with -wire=serf.";
    /// Without it, a restart or reload brings back the configured ones. Excludes configured tags.
    tags_file: Text, is Written(&[".new"]), flag "tags-file" "=path"
        "File that keeps the tags set while the agent runs.";
    /// In a file, an object.
    tags: Tags, flag "tag" " key=value" "Tag of this member. May be given several times.";
    tls_ca: Text, is Read, flag "tls-ca" "=path"
        "PEM file with the CAs of the cluster. With -tls-cert and -tls-key, all\n\
         traffic uses mutual TLS; see the command tls.";
    tls_cert: Text, is Read, flag "tls-cert" "=path" "PEM file with the certificate of this member, and its chain.";
    tls_key: Text, is Read, flag "tls-key" "=path" "PEM file with the private key of this member.";
    tls_crl: Text, is Read, flag "tls-crl" "=path"
        "File with revocation lists. All these files are reloaded if they change.";
    /// The default is `swim`.
    tls_name: Text, flag "tls-name" "=swim"
        "What makes a certificate a member's: a DNS name, a pattern such as\n\
         *.db.example, a URI such as spiffe://example/db, or several with commas.";
    /// The default is `only`.
    tls_mode: Text, is OneOf(&["accept", "dial", "only"]), flag "tls-mode" "=only"
        "While a running cluster moves to TLS: accept, then dial, then only.";
    transport: Text = "udp", is OneOf(&["udp", "tcp", "udp-only"]), flag "transport" "=udp"
        "What packets travel in: udp, with TCP where UDP does not pass, or tcp to\n\
         use no UDP at all. tcp needs the native wire format. udp-only uses no\n\
         TCP; all members must use it, or none.";
    values_file: Text, is Written(&[".new"]), flag "values-file" "=path"
        "File that keeps the values published with set, across restarts.";
    wire: Text = "auto", is OneOf(&["auto", "native", "serf"]), flag "wire" "=auto"
        "Wire format: native, serf to be a member of a cluster of Serf agents,\n\
         or auto to take over that of the first member met.";
    zone: Text, flag "zone" "=name"
        "Region or availability zone of this member. Broadcasts enter each zone\nonly once.";

    /// Networks to which the addresses of members must belong, such as `["10.0.0.0/8"]`. By default, all.
    allowed_networks: Texts;
    /// Maximum length of a datagram, 512 to 65507: at most the path's MTU, less 28 bytes, or 48 with IPv6.
    datagram_len_max: Number;
    /// On Serf's wire, how long until a failed member may come back at another address. 0 is about half a minute.
    dead_node_reclaim_time: Duration;
    /// Do not send network coordinates or estimate round trips.
    disable_coordinates: Flag;
    /// Report a killed agent only after the stall tolerance. Set it on all agents.
    disable_crash_detection: Flag;
    /// Do not give parts of the journal to other members, which ask for them for `swim why`.
    disable_journal_sharing: Flag;
    /// If another node claims this member's name, do not ask the others which one keeps it.
    disable_name_resolution: Flag;
    /// How long user events are retained for members that have missed them; at most 24h.
    event_retention: Duration;
    /// Maximum memory for retained user events.
    event_retention_bytes: Number;
    /// Bytes of memory for the journal, which `swim record` saves: 128 KiB to 64 MiB, by default 1 MiB.
    journal_size_limit: Number;
    /// Leave gracefully on SIGTERM.
    leave_on_terminate: Flag;
    /// Maximum number of members, with those that have failed or left and are still listed, by default for a day.
    members_max: Number;
    /// Maximum bytes of this member's answers, encoded.
    query_response_size_limit: Number;
    /// Maximum bytes of an outgoing query, encoded.
    query_size_limit: Number;
    /// Time between two attempts to reach a failed member.
    reconnect_interval: Duration;
    /// How long a failed member is remembered.
    reconnect_timeout: Duration;
    /// Maximum bytes of the recording, by default 1 GiB.
    record_size_limit: Number;
    /// Token that RPC clients must send, by `-rpc-auth` or `SERF_RPC_AUTH`.
    rpc_auth: Secret;
    /// Do not leave gracefully on SIGINT.
    skip_leave_on_interrupt: Flag;
    /// Send metrics to this `host:port` over UDP.
    statsd_addr: Text;
    /// Send metrics to this `host:port` over TCP.
    statsite_addr: Text;
    /// `KERN`, `USER`, `DAEMON` and so on, to `LOCAL7`.
    syslog_facility: Text = "LOCAL0";
    /// How long a member that has left is remembered.
    tombstone_timeout: Duration;
    /// Maximum bytes of an outgoing user event; at most 9216.
    user_event_size_limit: Number;
    /// Refuse members whose names contain anything but letters, digits, dashes and dots.
    validate_node_names: Flag;
    /// No effect. It changes how Serf encodes times in RPC messages, but no RPC message contains a time.
    new_time_format: Flag, key "msgpackusenewtimeformat";
}

pub(crate) const LOG_LEVELS: &[&str] = &["trace", "debug", "info", "warn", "err"];

// These flags say where the settings come from.
const CONFIG_FILE: Flag = Flag {
    name: "config-file",
    kind: Kind::Text,
    hint: "=path",
    help: "JSON file to read settings from. May be given several times.",
};
const CONFIG_DIR: Flag = Flag {
    name: "config-dir",
    kind: Kind::Text,
    hint: "=path",
    help: "Directory with *.json files to read settings from, in order of their\nnames. May be given several times. Both -config-file and -config-dir\naccept files and directories.",
};
const DEV: Flag = Flag {
    name: "dev",
    kind: Kind::Bool,
    hint: "",
    help: "For a first try: uses only 127.0.0.1 and short timeouts, and prints\nthe next commands to run.",
};
