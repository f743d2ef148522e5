# shellcheck shell=bash
# Follows the manual in the virtual machine: from the package to a rotated key, to a token for RPC, and to TLS.

# The second seed of the manual.
start_second() { # flags
    systemd-run --unit=second --collect --service-type=notify --same-dir \
        swim agent -node=second -bind=10.0.0.2:7947 -rpc-addr=127.0.0.2:7373 -retry-join=10.0.0.1:7946 "$@"
}

both_are_alive() {
    swim ready -members=2 -timeout=2m
}

secure_a_fresh_host() {
    echo '=== the manual: a keyring'
    local first
    ip link add name eth1 up type dummy
    ip address add 10.0.0.1/24 dev eth1
    ip address add 10.0.0.2/24 dev eth1
    add deb first
    grep -qF "$(<make-keyring)" said
    grep -qF "$(head -n 1 use-keyring)" said
    fails swim validate /etc/swim
    # The manual's hosts have one network, and one agent each.
    echo '{"bind": "10.0.0.1"}' >/etc/swim/guest.json
    sh -e make-keyring
    sh -e use-keyring |& tee said
    fails grep -qi warn said
    cp keyring second.keyring
    start_second -keyring-file=second.keyring
    both_are_alive

    echo '=== the manual: a rotation'
    first=$(jq -r '.[0]' keyring)
    sed -n 's/^\$ //p' rotate | sh -e
    fails grep -qF "$first" /var/lib/swim/keyring
    systemctl restart swim
    both_are_alive

    echo '=== the manual: local users'
    runuser -u nobody -- swim members
    fails runuser -u nobody -- swim event deploy
    fails runuser -u nobody -- swim keys -list
    (
        # shellcheck source=/dev/null
        source ./close-rpc
        both_are_alive
    )
    fails runuser -u nobody -- swim members
    rm /etc/swim/rpc.json

    echo '=== the manual: TLS'
    systemctl stop second swim
    rm /etc/swim/cluster.json /var/lib/swim/*
    head -n 1 make-certificates | sh -e
    sh -e use-certificates
    start_second -tls-ca=tls/ca.pem -tls-cert=tls/web-2.pem -tls-key=tls/web-2-key.pem
    both_are_alive
    swim info | grep "tls = only"

    systemctl stop second
    remove deb
    forget
    ip link delete eth1
}
