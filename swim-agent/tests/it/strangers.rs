//! Tests who can reach an agent that has no key or no token (docs/security.md).

use crate::faults::in_a_network_of_its_own;

/// Each address is on the loopback interface of the test's own network.
const AGENT: &str = r#"
agent() { # name, flags
    name=$1 && shift
    "$swim" agent -node=$name -rpc-addr="unix:$PWD/$name" "$@" >$name.log 2>&1 &
    until [ -S $name ]; do sleep 0.1; done
}
"#;

#[test]
#[ignore = "namespaces: needs a network namespace, iproute2 and curl"]
fn public_strangers_are_ignored_unless_their_network_is_allowed() {
    let script = r#"
for ip in 10.0.0.1 10.0.0.2 203.0.113.7; do ip address add $ip/32 dev lo; done
echo '{"allowed_networks": ["10.0.0.0/8", "203.0.113.0/24"]}' >allowed.json
agent closed -bind=10.0.0.1 -metrics-addr=10.0.0.1:9100
agent allowing -bind=10.0.0.2 -config-file=allowed.json
agent far -bind=203.0.113.7
until_said far 'so every host that reaches it can control'
"$swim" join -rpc-addr="unix:$PWD/far" 10.0.0.1 2>&1 | grep -o 'the log of that agent'
until_said closed 'ignored a public address.*allowed_networks'
curl -s 10.0.0.1:9100/metrics | grep -o '^swim_strangers_ignored_total [1-9]' | cut -d' ' -f1
curl -s 10.0.0.1:9100/members | grep -o web_hosts
"$swim" join -rpc-addr="unix:$PWD/far" 10.0.0.2 >/dev/null
until_counted allowing alive 2

# Datagrams are ignored too.
agent quiet -bind=10.0.0.1:8000 -transport=udp-only
agent caller -bind=203.0.113.7:8000 -transport=udp-only -retry-join=10.0.0.1:8000
until_said quiet 'ignored a public address'
"$swim" members -rpc-addr="unix:$PWD/quiet" | wc -l
"#;
    let expected = ["met", "the log of that agent", "swim_strangers_ignored_total", "web_hosts", "1"];
    assert_eq!(in_a_network_of_its_own(&[AGENT, script].concat()), expected);
}

#[test]
#[ignore = "namespaces: needs a network namespace and iproute2"]
fn a_host_with_only_a_public_address_needs_a_key_or_allowed_networks() {
    let script = r#"
ip link add eth0 type veth peer name peer
ip address add 203.0.113.1/24 dev eth0
ip link set eth0 up && ip link set peer up
"$swim" agent -bind=0.0.0.0:8000 2>&1 | grep -o -e allowed_networks -e 'a key' -e -dev
echo '{"allowed_networks": ["203.0.113.0/24"]}' >allowed.json
agent allowing -bind=0.0.0.0:8001 -config-file=allowed.json
agent keyed -bind=0.0.0.0:8002 -encrypt="$("$swim" keygen)"
"#;
    assert_eq!(in_a_network_of_its_own(&[AGENT, script].concat()), ["met", "allowed_networks", "a key", "-dev"]);
}

/// Only root can become another user, so this checks nothing for other users.
#[test]
#[ignore = "namespaces: needs root"]
fn another_user_can_neither_read_nor_change_the_keys() {
    use std::os::unix::process::CommandExt as _;
    use std::process::Command;

    use crate::support::{Agent, Directory};

    const KEY: &str = "HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=";
    if !rustix::process::geteuid().is_root() {
        return;
    }
    let directory = Directory::new("other-user");
    let a = Agent::start("a", &["-encrypt", KEY, "-config-file", &directory.write("a.json", "{}")]);
    // The other user may be unable to reach the program by its path.
    let program = std::fs::File::open(env!("CARGO_BIN_EXE_swim")).unwrap();
    let other = |name, arguments: &[&str]| {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", "exec 3<&1 1>&2; exec /proc/self/fd/3 \"$@\"", "swim", name, "-rpc-addr", &a.rpc]);
        let said = command.args(arguments).uid(65_534).current_dir("/").stdout(program.try_clone().unwrap());
        String::from_utf8(said.output().unwrap().stderr).unwrap()
    };
    assert!(other("members", &[]).contains("alive"));
    for flag in ["-list".to_owned(), format!("-install={KEY}"), format!("-use={KEY}"), format!("-remove={KEY}")] {
        let said = other("keys", &[&flag]);
        assert!(said.contains("Permission denied") && !said.contains(KEY), "{said}");
    }
    assert!(a.swim("keys", &["-list"]).stdout.contains(KEY));

    directory.write("a.json", r#"{"rpc_auth": "token"}"#);
    a.signal("HUP");
    a.swim_until("members", &[], |said| said.code == Some(1));
    assert!(other("keys", &["-rpc-auth=token", "-list"]).contains(KEY));
}
