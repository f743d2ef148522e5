//! Tests agents that fail to start: they print one clear message, exit with code 1, and have no side effects.

use std::net::{TcpListener, UdpSocket};

use crate::support::{self, Agent, Directory, Finished, STARTING, on_localhost, reserved, serf_command, swim, vectors};

/// The files that Serf's agent read in the captured runs (`agent-start-errors.json`), without the parts that do not
/// matter here.
const FILES: [(&str, &str); 8] = [
    ("u.json", r#"{"foo": 1}"#),
    ("v.json", r#"{"node_name": "x""#),
    ("w.json", r#"{"retry_interval": "5x"}"#),
    ("x.json", r#"{"node_name": 5, "tags": {"a": 1}}"#),
    ("y.json", r#"{"user_event_size_limit": 10000}"#),
    ("tf.json", "{}"),
    ("kx.json", "[]"),
    ("ky.json", r#"["AAAA"]"#),
];

/// The quoted address in the line of `output` that contains `what`, such as `Bind addr`. `None` if the agent has not
/// printed that line.
fn banner<'a>(output: &'a str, what: &str) -> Option<&'a str> {
    output.lines().find(|line| line.contains(what))?.split('\'').nth(1)
}

/// Replaces every digit with a zero, because the output contains times, which differ from run to run.
fn without_digits(text: &str) -> String {
    text.replace(|c: char| c.is_ascii_digit(), "0")
}

/// Serf's output, with the banner that our agent prints under its own name.
fn with_own_banner(output: &str) -> String {
    let added = "Enabled: true\n\
                 \x20                      Protocol: native, unless it joins a Serf cluster\n\
                 \x20                        Web UI: off (needs -metrics-addr)\n";
    let output = output.replace("==> Starting Serf agent...\n", STARTING);
    output.replace("==> Starting Serf agent RPC...\n", "").replace("Enabled: true\n", added)
}

/// In every captured run in which Serf's agent failed to start, our agent prints the same messages, word for word.
/// For a port that is in use and for an invalid key, it adds a line of advice.
#[test]
fn messages_as_captured() {
    let directory = Directory::new("captured");
    for (name, text) in FILES {
        directory.write(name, text);
    }
    let files = format!("{}/", directory.path().to_str().unwrap());
    let rpc_user = TcpListener::bind("127.0.0.1:0").unwrap();
    let bind_user = TcpListener::bind("127.0.0.1:0").unwrap();
    for (name, run) in vectors("agent-start-errors.json")["runs"].as_object().unwrap() {
        let bind = if name == "addr_in_use" { bind_user.local_addr().unwrap() } else { "127.0.0.1:0".parse().unwrap() };
        let rpc = if name == "rpc_in_use" { rpc_user.local_addr().unwrap() } else { "127.0.0.1:0".parse().unwrap() };
        let swap = |text: &str, bind: &str, rpc: &str| {
            let text = text
                .replace("127.0.0.79:17952", bind)
                .replace("127.0.0.78:17951", bind)
                .replace("127.0.0.79:17399", rpc)
                .replace("port 17952", &format!("port {}", bind.rsplit(':').next().unwrap()));
            on_localhost(&text).replace("/etc/serf/", &files)
        };
        let (bind, rpc) = (bind.to_string(), rpc.to_string());
        let mut arguments: Vec<_> =
            run["argv"].as_array().unwrap()[1..].iter().map(|text| swap(text.as_str().unwrap(), &bind, &rpc)).collect();
        // Serf's agent took its name from the host on which its output was captured, `vm`.
        arguments.push("-node=vm".into());
        let arguments = Vec::from_iter(arguments.iter().map(String::as_str));
        // Under its own name, the program names the keyring file, and the flag with a bad duration.
        let is_terse = name.starts_with("keyring") || run["stdout"].as_str().unwrap().contains(": time: ");
        let found = if is_terse { support::run(serf_command(&arguments)) } else { swim(&arguments) }.without_waiting();
        let (bind, rpc) =
            (banner(&found.stdout, "Bind addr").unwrap_or(&bind), banner(&found.stdout, "RPC addr").unwrap_or(&rpc));
        let mut expected = swap(run["stdout"].as_str().unwrap(), bind, rpc);
        if !is_terse {
            expected = with_own_banner(&expected);
        }
        for (case, user, flag) in [("addr_in_use", &bind_user, "-bind"), ("rpc_in_use", &rpc_user, "-rpc-addr")] {
            if name == case {
                let port = user.local_addr().unwrap().port();
                expected += &format!("Port {port} is in use. Stop the other agent, or change {flag}\n");
            }
        }
        if matches!(name.as_str(), "bad_encrypt" | "short_encrypt") {
            expected += "Use the cluster's key, or create one with 'swim keygen'\n";
        }
        assert_eq!((found.code, &*found.stderr), (Some(1), run["stderr"].as_str().unwrap()), "{name}: {found:?}");
        if expected.ends_with('\n') {
            assert_eq!(found.stdout, expected, "{name}");
        } else {
            // The captured output was cut off in the middle of the log, so compare only the beginning of our output
            // with it.
            let (found, expected) = (without_digits(&found.stdout), without_digits(&expected));
            assert!(found.starts_with(&expected), "{name}:\n{found}\nis not\n{expected}");
        }
    }
}

/// Some messages about a failed start do not exist in Serf, or are worded differently there. This test checks them.
#[test]
fn messages_of_our_own() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let in_use = format!("-metrics-addr={}", taken.local_addr().unwrap());
    let directory = Directory::new("own-messages");
    let names = directory.write("a.json", r#"{"validate_node_names": true, "node_name": "a b"}"#);
    let facility = directory.write("b.json", r#"{"enable_syslog": true, "syslog_facility": "x"}"#);
    #[rustfmt::skip]
    let table: [(&[&str], &str); 15] = [
        (&["-rpc-addr=unix:"],                  "==> Invalid RPC address: address unix:: missing path of the socket\n"),
        (&["-dns-server=localhost"],            "==> Invalid DNS server: 'localhost' is not an IP address with an optional port\n"),
        (&["-dns-server=127.0.0.1:0"],          "==> Invalid DNS server: '127.0.0.1:0' is not an IP address with an optional port\n"),
        (&["-dns-server=::1", "-dns-server=::2", "-dns-server=::3", "-dns-server=::4"], "==> Invalid DNS server: '::4' exceeds the limit of 3 nameservers\n"),
        (&["-mdns-iface=lo"],                   "==> mDNS interface specified without enabling mDNS discovery\n"),
        (&["-discover=x", "-mdns-iface=nope0"], "==> Invalid mDNS network interface: route ip+net: no such network interface\n"),
        (&["-discover=x", "-iface=nope0"],      "==> Invalid network interface: route ip+net: no such network interface\n"),
        (&["-discover=x", "-mdns-disable-ipv4", "-mdns-disable-ipv6"], "==> Invalid mDNS configuration: both IPv4 and IPv6 are disabled\n"),
        (&["-discover=x..y"],                   "==> Invalid mDNS configuration: 'x..y' cannot be the name of a cluster"),
        (&["-log-format=x"],                    "==> Invalid log format: x. Valid log formats are: [text json]\n"),
        (&["-metrics-addr=127.0.0.1"],          "==> Invalid metrics address: '127.0.0.1' has no port\n"),
        (&["-dev", "-metrics-addr=0.0.0.0:1"],  "==> -dev allows only loopback addresses, not -metrics-addr=0.0.0.0:1."),
        (&[&in_use],                            &format!("{STARTING}==> Error starting metrics listener: listen tcp 127.0.0.1:")),
        (&["-config-file", &names],             &format!("{STARTING}==> Failed to start the Serf agent: Error creating Serf: Node name contains characters other than letters, digits, dashes and dots: 'a b'\n")),
        (&["-config-file", &facility],          "==> Syslog setup failed: invalid syslog facility: x\n"),
    ];
    for (arguments, message) in table {
        let found = swim(&[&["agent", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0"], arguments].concat());
        let found = found.without_waiting();
        assert_eq!((found.code, &*found.stderr), (Some(1), ""), "{arguments:?}");
        assert!(found.stdout.starts_with(message), "{arguments:?}: {}", found.stdout);
    }
}

/// With `-log-format=json`, the agent prints errors as JSON as soon as it has read that flag.
#[test]
fn failures_in_json() {
    let found = swim(&["agent", "-log-format=json", "-profile=xx", "-retry-interval=1ms"]);
    let lines: Vec<serde_json::Value> = found.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let told: Vec<_> = lines.iter().map(|line| (line["level"].as_str(), line["message"].as_str())).collect();
    assert_eq!(
        told,
        [
            (Some("INFO"), Some("Warning: 'RetryInterval' is too low. Setting to 1s")),
            (Some("ERR"), Some("Unknown profile: xx"))
        ]
    );
}

/// With `-log-format=json`, an error in a configuration file is one JSON object, although its text has several lines.
#[test]
fn faults_of_files_in_json() {
    let directory = Directory::new("json-faults");
    let file = directory.write("bad.json", r#"{"foo": 1}"#);
    let found = swim(&["agent", "-log-format=json", "-config-file", &file]);
    let line: serde_json::Value = serde_json::from_str(&found.stdout).unwrap();
    let message = format!("Error decoding '{file}': 1 error(s) decoding:\n\n* '' has invalid keys: foo");
    assert_eq!((found.code, line["message"].as_str()), (Some(1), Some(&*message)));
}

#[test]
fn keys_of_the_wrong_length() {
    let found = swim(&["agent", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0", "-encrypt=AAAA"]);
    assert_eq!(found.code, Some(1));
    assert!(found.stdout.contains("key size must be 16, 24 or 32 bytes"), "{}", found.stdout);
}

#[test]
fn configuration_files() {
    let directory = Directory::new("files");
    #[rustfmt::skip]
    let table = [
        (r#"{"foo": 1}"#,               "1 error(s) decoding:\n\n* '' has invalid keys: foo\n"),
        (r#"{"node_nmae": "x"}"#,       "1 error(s) decoding:\n\n* '' has invalid keys: node_nmae (did you mean 'node_name'?)\n"),
        (r#"{"bind": "127.0.0.1:0""#,   "unexpected EOF\n"),
        (r#"{"retry_interval": "5x"}"#, "'retry_interval' needs a number with a unit, such as 500ms, 5s or 1h30m\n"),
        (r#"{"node_name": 5}"#,         "1 error(s) decoding:\n\n* 'node_name' expected type 'string', got unconvertible type 'float64', value: '5'\n"),
        (r#"{"mdns": {"iface": "x"}}"#, "1 error(s) decoding:\n\n* 'mdns' has invalid keys: iface\n"),
    ];
    for (text, error) in table {
        let path = directory.write("bad.json", text);
        let expected =
            Finished { code: Some(1), stdout: format!("==> Error decoding '{path}': {error}"), stderr: String::new() };
        assert_eq!(swim(&["agent", "-config-file", &path]), expected);
        // A file in the directory of `-config-dir` causes the same error as a file given with `-config-file`.
        assert_eq!(swim(&["agent", "-config-dir", directory.path().to_str().unwrap()]), expected);
    }
}

#[test]
fn files_merge_in_order_and_flags_win() {
    let directory = Directory::new("merge");
    directory.write("20.json", r#"{"node_name": "twenty", "tags": {"b": "20"}, "log_level": "debug"}"#);
    directory.write("10.json", r#"{"node_name": "ten", "tags": {"a": "10", "b": "10"}, "profile": "wan"}"#);
    directory.write("30.txt", "not JSON");
    let file = directory.write("first.conf", r#"{"node_name": "first", "tags": {"c": "0"}}"#);
    let path = directory.path().to_str().unwrap();
    let agent = Agent::start("flag", &["-config-file", &file, "-config-dir", path, "-tag", "d=1"]);
    assert!(agent.output.contains("Profile: local\n"), "{}", agent.output);
    assert!(agent.output.contains("Node name: 'flag'\n"));
    assert!(agent.swim("members", &[]).stdout.ends_with("a=10,b=20,c=0,d=1\n"));
}

#[test]
fn dev_helps_with_ports_in_use() {
    let user = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = user.local_addr().unwrap();
    let bind = swim(&["agent", "-dev", &format!("-bind={taken}"), "-rpc-addr=127.0.0.1:0"]);
    assert_eq!(bind.code, Some(1));
    assert!(bind.stdout.contains("is in use. Stop the other agent, or change -bind"), "{bind:?}");
    let rpc = swim(&["agent", "-dev", "-bind=127.0.0.1:0", &format!("-rpc-addr={taken}")]);
    assert_eq!(rpc.code, Some(1));
    assert!(rpc.stdout.contains("is in use. Stop the other agent, or change -rpc-addr"), "{rpc:?}");
    let elsewhere = swim(&["agent", "-dev", "-bind=10.1.2.3"]);
    assert_eq!(elsewhere.code, Some(1));
    assert!(elsewhere.stdout.contains("-dev allows only loopback addresses"), "{elsewhere:?}");
}

/// If a start fails after the agent has opened ports, the agent closes them.
#[test]
fn a_failed_start_leaves_no_port_open() {
    let free = reserved();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let rpc = taken.local_addr().unwrap();
    assert_eq!(swim(&["agent", &format!("-bind={free}"), &format!("-rpc-addr={rpc}")]).code, Some(1));
    assert!(UdpSocket::bind(free).is_ok());
}
