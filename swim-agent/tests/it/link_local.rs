//! Tests seeds with link-local addresses. Such an address is valid only together with a network interface, as in
//! `fe80::1%eth0`.

use crate::faults::in_a_network_of_its_own;

#[test]
#[ignore = "namespaces: needs a network namespace and iproute2"]
fn a_seed_behind_an_interface() {
    assert_eq!(
        in_a_network_of_its_own(NEIGHBOUR),
        ["met", "Successfully joined cluster by contacting 1 nodes.", "met the neighbour"]
    );
}

/// Connects a second network namespace through a pair of virtual interfaces, and starts the agent `d` there. The agent
/// `c` in the first namespace then joins `d` at its link-local address.
const NEIGHBOUR: &str = r#"
mount -t proc proc /proc
ip link add here type veth peer name there
unshare --net sleep 120 &
neighbour="nsenter --net=/proc/$!/ns/net"
until ip link set there netns $! 2>/dev/null && [ -z "$(ip -o link show there 2>/dev/null)" ]; do sleep 0.1; done
for end in here there; do
    in=
    [ $end = here ] || in=$neighbour
    $in ip link set lo up
    $in ip link set $end up
done
ip address add fd00::1/64 dev here nodad
$neighbour ip address add fd00::2/64 dev there nodad
link_local() {
    $neighbour ip -6 -o address show dev there scope link -tentative | awk '{ sub("/.*", "", $4); print $4 }'
}
until [ -n "$(link_local)" ]; do sleep 0.1; done

"$swim" agent $open -profile=local -node=c -bind='[fd00::1]' -rpc-addr="unix:$PWD/c" >c.log 2>&1 &
$neighbour "$swim" agent $open -profile=local -node=d -bind='[::]' -advertise='[fd00::2]' -rpc-addr="unix:$PWD/d" >d.log 2>&1 &
until [ -S c ] && [ -S d ]; do sleep 0.1; done
"$swim" join -rpc-addr="unix:$PWD/c" "[$(link_local)%here]:7946"
until_counted c alive 2
until_counted d alive 2
echo met the neighbour
"#;
