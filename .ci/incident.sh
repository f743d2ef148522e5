#!/usr/bin/env bash
# Gives six real agents faults, and checks that `swim-sim replay --why` names each. Each agent has a network namespace
# of its own. Needs ip and nft.
#
#     .ci/incident.sh PROGRAMS DIRECTORY [MODE]
#
# PROGRAMS is the directory with `swim` and `swim-sim`. The recordings and logs stay in DIRECTORY. The modes:
#
#   record   with -record: a kill, a pause, dropped packets, and a firewall that rejects. This is the default.
#   journal  without: a wrong key, a pause and dropped packets, and then 100 events a second for FLOOD (600) seconds.
#   tls      without: a revoked certificate.
set -euo pipefail
if [[ ${IS_IN_NAMESPACE:-} != 1 ]]; then
    IS_IN_NAMESPACE=1 exec unshare --map-root-user --net "$0" "$@"
fi
programs=$(realpath "${1:?the directory of the programs is missing}")
mkdir -p "${2:?the directory for the recordings is missing}"
cd "$2"
ip link add lan up type bridge

mode=${3:-record}
declare -A pid=() number
trap 'kill -KILL "${pid[@]}" 2>/dev/null || true' EXIT

on() { # member, command
    nsenter --net --target "${pid[host-$1]}" "${@:2}"
}

start() { # member
    local flags
    case $mode in
        record) flags=(-allow=10.0.0.0/24 "-record=$1.trace") ;;
        journal) flags=("-encrypt=$key") ;;
        tls)
            "$programs/swim" tls "$1" >/dev/null
            flags=(-tls-ca=tls/ca.pem "-tls-cert=tls/$1.pem" "-tls-key=tls/$1-key.pem" -tls-crl=tls/crl.pem)
            ;;
    esac
    nsenter --net --target "${pid[host-$1]}" "$programs/swim" agent "-node=$1" "-bind=10.0.0.${number[$1]}" \
        -retry-join=10.0.0.1 -retry-interval=1s "${flags[@]}" >>"$1.log" 2>&1 &
    pid[$1]=$!
    disown
}

filter() { # member, verdict for its incoming packets
    on "$1" nft "add table ip fault; add chain ip fault in { type filter hook input priority 0; }"
    on "$1" nft "add rule ip fault in $2"
    sleep 9
    on "$1" nft 'delete table ip fault'
    sleep 7
}

flood() {
    exec 3<>/dev/tcp/127.0.0.1/7373
    cat <&3 >/dev/null &
    printf '\x82\xa7Command\xa9handshake\xa3Seq\x00\x81\xa7Version\x01' >&3
    local sent=0 began=${EPOCHREALTIME/./}
    while ((sent < 100 * ${FLOOD:-600})); do
        ((${EPOCHREALTIME/./} - began > sent * 10000)) || sleep 0.1
        printf '\x82\xa7Command\xa5event\xa3Seq\x01\x82\xa4Name\xa1e\xa7Payload\xa8%08d' $((sent++)) >&3
    done
    kill $!
}

key=$("$programs/swim" keygen)
for name in a b c d e f; do
    number[$name]=$((${#pid[@]} / 2 + 1))
    # This process is the host, which outlives its agent.
    unshare --net sleep $((200 + ${FLOOD:-600})) &
    pid[host-$name]=$!
    disown
    until [[ $(readlink "/proc/$!/ns/net") != $(readlink /proc/self/ns/net) ]]; do sleep 0.01; done
    ip link add "to-$name" up master lan type veth peer name eth0 netns $!
    on $name sh -c "ip link set lo up && ip link set eth0 up && ip address add 10.0.0.${number[$name]}/24 dev eth0"
    start $name
done
sleep 8

if [[ $mode == tls ]]; then
    "$programs/swim" tls -revoke d
    kill -HUP "${pid[a]}" "${pid[b]}" "${pid[c]}" "${pid[e]}" "${pid[f]}"
    sleep 15
    causes=('d:TLS refused the connections between it and its accuser')
else
    kill -STOP "${pid[e]}"
    sleep 7
    kill -CONT "${pid[e]}"
    sleep 4
    filter f drop
    causes=('e:it was paused' 'f:it could not receive')
fi
if [[ $mode == record ]]; then
    # Linux limits the rate of ICMP errors, so the rejected pings could leave none for the one connection.
    on c sh -c "echo 0 >/proc/sys/net/ipv4/icmp_ratelimit"
    filter c reject
    kill -KILL "${pid[d]}"
    sleep 7
    causes+=('c:it ran, but a firewall rejected connections to it' 'd:it had crashed')
elif [[ $mode == journal ]]; then
    kill -TERM "${pid[d]}"
    while kill -0 "${pid[d]}" 2>/dev/null; do sleep 0.05; done
    key=$("$programs/swim" keygen)
    start d
    sleep 7
    on a bash -c "$(declare -f flood); flood"
    on b "$programs/swim" info | grep event_time
    causes+=('d:it and its accuser had different keys, or packets between them were damaged')
fi
if [[ $mode != record ]]; then
    for name in a b c d e f; do on $name "$programs/swim" record $name.trace; done
fi

for expected in "${causes[@]}"; do
    "$programs/swim-sim" replay ./*.trace --why "${expected%%:*}" | tee why.txt
    grep -q ": ${expected#*:}\$" why.txt
done
