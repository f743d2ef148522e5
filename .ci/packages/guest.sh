# shellcheck shell=bash
# Installs, upgrades and removes the packages. Only for the virtual machine of .ci/packages/run: it deletes /etc/swim.
set -Eeuo pipefail
grep -q systemd.unit=check.service /proc/cmdline
# shellcheck source=.ci/packages/expect.sh
source ./expect.sh
# shellcheck source=.ci/packages/recipes.sh
source ./recipes.sh
# shellcheck source=.ci/packages/securing.sh
source ./securing.sh
export DEBIAN_FRONTEND=noninteractive SYSTEMD_PAGER='' SYSTEMD_COLORS=0
# The program moves, so the shell must not remember where it was.
set +h
key=HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=

report() { # line
    if ((BASH_SUBSHELL == 0)); then
        journalctl --lines=60
        echo "WRONG: line $1, in ${FUNCNAME[*]:1}, called at lines ${BASH_LINENO[*]:1}"
    fi
}
trap 'report $LINENO' ERR

add() { # deb or rpm, first or second
    case $1 in
        deb) dpkg --install "$2"/*.deb ;;
        # The database of rpm does not know the packages of Debian.
        rpm) rpm --upgrade --nodeps --force-debian "$2"/*.rpm ;;
    esac |& tee said
    fails grep -q 'scriptlet failed' said
}

remove() { # deb or rpm
    case $1 in
        deb) dpkg --purge swim-agent ;;
        rpm) rpm --erase --force-debian swim-agent ;;
    esac |& tee said
    fails grep -q 'scriptlet failed' said
    test ! -e /usr/bin/swim
    test ! -e /usr/share/swim
}

verify() { # deb or rpm
    case $1 in
        deb) prints '' dpkg --verify swim-agent ;;
        rpm) rpm --verify --nodeps swim-agent ;;
    esac
}

property() { # name
    systemctl show --value --property="$1" swim
}

runs() { # program
    prints "$1" readlink "/proc/$(property MainPID)/exe"
    swim members
}

# Gives the settings another name than that of the package, which must not add its own beside them.
configure() {
    jq --arg key "$key" '. + {encrypt_key: $key, tags: {role: "web"}}' /etc/swim/swim.json >/etc/swim/own.json
    rm /etc/swim/swim.json
    systemctl enable --now swim
}

settings() {
    stat -c '%n %a %U:%G' /etc/swim /etc/swim/* /var/lib/swim /var/lib/swim/snapshot
    cat /etc/swim/*
}

forget() {
    rm -rf /etc/swim /var/lib/swim /usr/local/bin/swim
    userdel swim
}

on_a_fresh_host() { # deb or rpm
    echo "=== $1: on a fresh host"
    add "$1" first
    grep -q 'swim keygen' said
    grep -q 'systemctl enable --now swim' said
    fails grep -q Warning said
    prints inactive systemctl is-active swim
    prints disabled systemctl is-enabled swim
    systemctl preset swim
    prints disabled systemctl is-enabled swim
    prints $'750 root:swim\n640 root:swim' stat -c '%a %U:%G' /etc/swim /etc/swim/swim.json
    prints '700 swim:swim' stat -c '%a %U:%G' /var/lib/swim
    verify "$1"
    man --where swim
    ls /usr/share/{bash-completion/completions/swim,zsh/*/_swim,fish/*/swim.fish,swim/alerts.yaml}
    sed -n 's/^ *manual: \([^#]*\).*/\1/p' /usr/share/swim/alerts.yaml | (cd /usr/share/swim && xargs ls)
    grep -q retry_join /usr/share/swim/docs/reference/settings.md
    grep -q '^ring ' /usr/share/swim/licences/dependencies.txt
    configure
    runs /usr/bin/swim
    systemctl reload swim
    echo '{"no_such_setting": 1}' >/etc/swim/typo.json
    fails systemctl reload swim
    rm /etc/swim/typo.json
    echo '{"allowed_networks": ["10.0.0.0/8"]}' >/etc/swim/networks.json
    fails systemctl reload swim
    rm /etc/swim/networks.json
    systemctl reload swim
    systemctl is-active swim
}

upgrade_and_remove() { # deb or rpm
    echo "=== $1: an upgrade, a removal and a return"
    local before pid
    before=$(settings)
    pid=$(property MainPID)
    add "$1" second
    grep -q 'not restarted' said
    prints "$pid" property MainPID
    prints enabled systemctl is-enabled swim
    systemctl restart swim
    runs /usr/bin/swim
    remove "$1"
    prints inactive systemctl is-active swim
    prints not-found property LoadState
    prints "$before" settings
    add "$1" first
    fails grep -q keygen said
    prints disabled systemctl is-enabled swim
    prints "$before" settings

    echo "=== $1: a copied unit that runs the program of the package"
    cp /usr/lib/systemd/system/swim.service /etc/systemd/system
    systemctl daemon-reload
    systemctl start swim
    add "$1" second
    remove "$1"
    prints inactive systemctl is-active swim
    rm /etc/systemd/system/swim.service
    forget
}

by_hand() {
    echo '=== the archive'
    tar -xf first/*.tar.gz
    (cd swim-agent-*/ && sh -e ../install-by-hand)
    configure
    runs /usr/local/bin/swim
}

beside_a_copied_agent() { # deb or rpm
    echo "=== $1: beside an agent that was installed by hand"
    local before pid
    before=$(settings)
    pid=$(property MainPID)
    add "$1" first
    grep -q '/usr/local/bin/swim hides' said
    grep -q '/etc/systemd/system/swim.service hides' said
    remove "$1"
    prints "$pid" property MainPID
    prints enabled systemctl is-enabled swim
    prints "$before" settings
}

change_over() {
    echo '=== the change to the package'
    apt-get install -qq -o Dpkg::Use-Pty=0 ./first/*.deb
    sh -e change-over
    runs /usr/bin/swim
    prints /usr/lib/systemd/system/swim.service realpath /etc/systemd/system/multi-user.target.wants/swim.service
    add deb second
    fails grep -q Warning said
}

(cd first && sha256sum --check SHA256SUMS)
# Otherwise each installation would index all manual pages.
rm -f /var/lib/man-db/auto-update
ip link add name eth0 up type dummy
for host in 1 2 3; do
    ip address add "10.9.0.$host/24" dev eth0
done

secure_a_fresh_host
on_a_fresh_host deb
# This is how needrestart reads its settings.
perl -e 'do $_ for </etc/needrestart/conf.d/*.conf>; %rules = %{$nrconf{override_rc}};
    exit !grep { "swim.service" =~ $_ && !$rules{$_} } keys %rules'
# The unit reloads with /bin/kill, which a minimal Debian lacks.
dpkg-deb --field first/*.deb Depends | grep -w procps
play_recipes today "$key"
upgrade_and_remove deb
on_a_fresh_host rpm
upgrade_and_remove rpm

by_hand
play_recipes today "$key"
cp released.service /etc/systemd/system/swim.service
systemctl daemon-reload
systemctl restart swim
beside_a_copied_agent deb
beside_a_copied_agent rpm
change_over
play_recipes released "$key"
echo '=== the packages have passed'
