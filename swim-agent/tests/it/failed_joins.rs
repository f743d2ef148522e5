//! Joins that fail because of routes and firewalls, or because of the address that an agent uses.

use crate::faults::in_a_network_of_its_own;
use crate::moving::on_two_hosts;

#[test]
#[ignore = "namespaces: needs a network namespace, iproute2 and nft"]
fn a_seed_whose_firewall_rejects_tcp_names_both_causes() {
    let script = r#"
nft 'add table ip t; add chain ip t in { type filter hook input priority 0; }'
nft 'add rule ip t in ip daddr 127.0.0.1 tcp dport 7946 reject with tcp reset'
$swim agent -node=c -bind=127.0.0.3 -rpc-addr="unix:$PWD/c" -retry-join=127.0.0.1 -retry-join=127.0.0.3 >c.log 2>&1 &
until_said a 'udp-only.*firewall'
"#;
    in_a_network_of_its_own(script);
}

#[test]
#[ignore = "namespaces: needs a network namespace and iproute2"]
fn a_join_without_a_route_says_so() {
    let script = r#"
ip route add blackhole 10.8.0.0/16
$swim agent $open -node=c -bind=127.0.0.3 -rpc-addr="unix:$PWD/c" -transport=udp-only >c.log 2>&1 &
until [ -S c ]; do sleep 0.1; done
for seed in 10.7.0.1 10.8.0.1 '[fd00::1]:7946'; do
    $swim join -rpc-addr="unix:$PWD/c" $seed 2>&1 | grep -o 'no route to host\|no answer\|tcp'
done
"#;
    assert_eq!(in_a_network_of_its_own(script)[1..], ["no route to host"; 3]);
}

#[test]
#[ignore = "namespaces: needs a network namespace, iproute2 and nft"]
fn a_member_whose_datagrams_leave_from_another_address_names_both() {
    on_two_hosts(
        r#"
ip -n h2 address add 10.0.1.102/24 dev overlay
nsenter --net=/run/netns/h1 nft 'add table ip t; add chain ip t in { type filter hook input priority 0; }
    add rule ip t in ip saddr 10.0.1.2 drop'
agent 1 -transport=udp-only -bind=10.0.1.1
agent 2 -transport=udp-only -advertise=10.0.1.102 -profile=local
$swim join -rpc-addr="unix:$PWD/m2" 10.0.1.1 2>&1 | grep 'from 10.0.1.2 .* address 10.0.1.102.* -bind=10.0.1.102'
kill $! && wait $! || true

# Behind NAT, that advice would be wrong.
agent 2 -transport=udp-only -advertise=10.0.1.200 -profile=local
if $swim join -rpc-addr="unix:$PWD/m2" 10.0.1.1 2>&1 | grep -e -bind; then exit 1; fi
kill $! && wait $! || true

agent 2 -transport=udp-only -bind=10.0.1.102 -retry-join=10.0.1.1
until_listed 1 10.0.1.102"#,
    );
}

#[test]
#[ignore = "namespaces: needs a network namespace and iproute2"]
fn an_agent_on_loopback_is_not_ready_with_other_hosts() {
    on_two_hosts(
        r#"
agent 1 -bind=10.0.1.1
for seeds in 10.0.1.1 '127.0.1.1 -retry-join=10.0.1.1:1'; do
    agent 2 -bind=127.0.1.1 -retry-join=$seeds
    until $swim ready -rpc-addr="unix:$PWD/m2" 2>&1 | grep 'advertises a loopback address'; do sleep 0.1; done
    kill $! && wait $!
done"#,
    );
}

#[test]
#[ignore = "namespaces: needs a network namespace and iproute2"]
fn an_agent_on_loopback_warns_once_of_other_hosts() {
    on_two_hosts(
        r#"
agent 1 -bind=10.0.1.1
for transport in udp-only udp; do
    agent 2 -bind=127.0.0.1 -transport=$transport
    $swim join -rpc-addr="unix:$PWD/m2" 10.0.1.1 || true
    until_said m2 'such as 10.0.1.1, cannot reach .* 127.0.0.1. Change -bind$'
    $swim join -rpc-addr="unix:$PWD/m2" 10.0.1.1 || true
    kill $! && wait $! || true
    [ "$(grep -c loopback m2.log)" = 1 ] || exit 1
done

agent 2 -bind=10.0.1.2 -advertise=127.0.0.1
$swim join -rpc-addr="unix:$PWD/m2" 10.0.1.1 || true
until_said m2 'cannot reach .* 127.0.0.1. Change -advertise$'
kill $! && wait $! || true

# Another address of the same host is no reason to warn.
agent 2 -bind=127.0.0.1
$swim join -rpc-addr="unix:$PWD/m2" 10.0.1.2 || true
until_said m2 'error joining'
if grep loopback m2.log; then exit 1; fi"#,
    );
}
