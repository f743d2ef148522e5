//! Agents find each other by mDNS. Serf's agents use the default interface, so these tests run in a network namespace
//! whose default interface is loopback.

use std::process::Command;

/// Serf's agent finds ours by mDNS, and ours finds Serf's. In each case, only the agent that starts second is checked.
/// The first one sends its query before the second one exists, and repeats it only after a minute.
#[test]
#[ignore = "alone: needs a network namespace, iproute2, and an answer to a single query"]
fn both_find_each_other() {
    // The script runs in a PID namespace of its own. When the script ends, the kernel kills all other processes in that
    // namespace, such as the agents.
    let output = Command::new("timeout")
        .args(["60", "unshare", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "/bin/sh", "-c"])
        .args([SCRIPT, env!("CARGO_BIN_EXE_swim")])
        .output()
        .expect("util-linux is installed");
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{said}{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(said.lines().filter(|line| *line == "found").count(), 2, "{said}");
}

const SCRIPT: &str = r#"
set -e
ip link set lo up multicast on
# Without a source, Linux sends Serf's queries from 0.0.0.0, because this host has no address but those of loopback.
# Our agent does not answer that address: the answer would go to the host itself, whoever has asked.
ip route add default dev lo src 127.0.0.1
ip -6 route add ff00::/8 dev lo table local

# Program, address, cluster and the rest: an agent that is up.
start() {
    program=$1 address=$2 cluster=$3; shift 3
    "$program" agent -profile=local -node="$address" -bind="$address" -rpc-addr="$address:7373" \
        -discover="$cluster" "$@" >/dev/null 2>&1 &
    until serf members -rpc-addr="$address:7373" >/dev/null 2>&1; do sleep 0.1; done
}

# Until it has found the other; the time limit is that of the whole.
found() {
    until [ "$(serf members -rpc-addr="$1:7373" | grep -c ' alive')" = 2 ]; do sleep 0.1; done
    echo found
}

start serf 127.0.0.2 first
start "$0" 127.0.0.3 first -wire=serf
found 127.0.0.3
start "$0" 127.0.0.4 second -wire=serf
start serf 127.0.0.5 second
found 127.0.0.5
"#;
