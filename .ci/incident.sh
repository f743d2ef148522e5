#!/usr/bin/env bash
# Six real agents record. One is killed, one is paused, and one loses its incoming packets. Checks that
# `swim-sim replay --why` tells the three apart. Each agent has a network namespace of its own. Needs ip and nft.
#
#     .ci/incident.sh PROGRAMS DIRECTORY
#
# PROGRAMS is the directory with `swim` and `swim-sim`. The recordings and logs stay in DIRECTORY.
set -euo pipefail
if [[ ${IS_IN_NAMESPACE:-} != 1 ]]; then
    IS_IN_NAMESPACE=1 exec unshare --map-root-user --net "$0" "$@"
fi
programs=$(realpath "${1:?the directory of the programs is missing}")
mkdir -p "${2:?the directory for the recordings is missing}"
cd "$2"
ip link add lan up type bridge

declare -A pid
trap 'kill -KILL "${pid[@]}" 2>/dev/null || true' EXIT
n=0
for name in a b c d e f; do
    n=$((n + 1))
    # This process is the host, which outlives its agent.
    unshare --net sleep 120 &
    pid[host-$name]=$!
    disown
    until [[ $(readlink "/proc/$!/ns/net") != $(readlink /proc/self/ns/net) ]]; do sleep 0.01; done
    ip link add "to-$name" up master lan type veth peer name eth0 netns $!
    on_host=(nsenter --net --target $!)
    "${on_host[@]}" sh -c "ip link set lo up && ip link set eth0 up && ip address add 10.0.0.$n/24 dev eth0"
    "${on_host[@]}" "$programs/swim" agent -node=$name -bind=10.0.0.$n -retry-join=10.0.0.1 -retry-interval=1s \
        -record=$name.trace >$name.log 2>&1 &
    pid[$name]=$!
    disown
done
sleep 8

kill -KILL "${pid[d]}"
sleep 4
kill -STOP "${pid[e]}"
sleep 7
kill -CONT "${pid[e]}"
sleep 4
"${on_host[@]}" nft 'add table ip fault; add chain ip fault in { type filter hook input priority 0; policy drop; }'
sleep 9
"${on_host[@]}" nft 'delete table ip fault'
sleep 7
kill -TERM "${pid[a]}" "${pid[b]}" "${pid[c]}" "${pid[e]}" "${pid[f]}"
sleep 2

for expected in 'd:it had crashed' 'e:it was paused' 'f:it could not receive'; do
    "$programs/swim-sim" replay ./*.trace --why "${expected%%:*}" | tee why.txt
    grep -q ": ${expected#*:}\$" why.txt
done
