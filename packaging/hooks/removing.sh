# shellcheck shell=sh
# Runs before a removal, but not before an upgrade. An agent that has both a unit and a program of its own continues.

has_own_unit() {
    [ -e /etc/systemd/system/swim.service ]
}

runs_packaged_program() {
    # After an upgrade, the name has a suffix such as " (deleted)".
    readlink "/proc/$(systemctl show --property=MainPID --value swim.service)/exe" | grep -q '^/usr/bin/swim'
}

if [ -d /run/systemd/system ]; then
    if ! has_own_unit || runs_packaged_program; then
        systemctl stop swim.service || true
    fi
fi
if ! has_own_unit && command -v systemctl >/dev/null; then
    systemctl --no-reload disable swim.service || true
fi
if has_own_unit && { [ ! -x /usr/local/bin/swim ] || [ "$(readlink -f /usr/local/bin/swim)" = /usr/bin/swim ]; }; then
    echo 'Warning: /etc/systemd/system/swim.service remains. If it has no other program, run: systemctl disable swim' >&2
fi
