# shellcheck shell=sh
# Runs after an installation or an upgrade, for both the .deb and the .rpm.
set -e

getent group swim >/dev/null || groupadd --system swim
getent passwd swim >/dev/null ||
    useradd --system --gid swim --no-create-home --home-dir /nonexistent --shell /usr/sbin/nologin swim

# The agent merges all files in this folder, so even an added one could change existing settings.
# The package does not own them, so no upgrade asks about them, and no removal renames or deletes them.
had_settings=true
if [ ! -e /etc/swim ]; then
    had_settings=false
    install -d -m 750 -g swim /etc/swim
    install -m 640 -g swim /usr/share/swim/swim.json /etc/swim/swim.json
fi

# systemd would create it only at the first start, but the keyring has to be there before.
if [ ! -e /var/lib/swim ] && [ ! -L /var/lib/swim ]; then
    install -d -m 700 -o swim -g swim /var/lib/swim
fi

if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || true
fi

if [ -d /run/systemd/system ] && systemctl is-active --quiet swim.service; then
    echo 'The swim agent was not restarted. Run this on one member after the other: systemctl restart swim'
    echo 'First check that this version accepts its settings: runuser -u swim -- swim validate /etc/swim'
elif $had_settings; then
    cat <<'END'
The swim agent was not started, and /etc/swim is unchanged. /usr/share/swim/swim.json has the recommended settings.
Once it has a key, TLS or allowed_networks, run `systemctl enable --now swim`.
END
else
    cat <<'END'
The swim agent was not started, because it needs a key. To set it up:
  1. Make a keyring, once for the whole cluster, and copy it to each host:
       (umask 077 && echo "[\"$(swim keygen)\"]" > keyring)
  2. On each host, give it to the agent:
       install -m 600 -o swim -g swim keyring /var/lib/swim/keyring
  3. In /etc/swim/swim.json, add "keyring_file": "/var/lib/swim/keyring", and list some members in "retry_join".
  4. Run `systemctl enable --now swim`.
Users other than root and swim can only list the members, unless you set "rpc_auth"; see `man swim`.
END
fi

if [ -x /usr/local/bin/swim ] && [ "$(readlink -f /usr/local/bin/swim)" != /usr/bin/swim ]; then
    cat >&2 <<'END'
Warning: /usr/local/bin/swim hides the program of this package. Your units and jobs may name it, so make it a link:
  ln -sf /usr/bin/swim /usr/local/bin/swim
END
fi
if [ -f /etc/systemd/system/swim.service ]; then
    cat >&2 <<'END'
Warning: /etc/systemd/system/swim.service hides the unit of this package. Move your changes to `systemctl edit swim`.
Then remove that file, and enable the unit of the package:
  rm /etc/systemd/system/swim.service && systemctl reenable swim
END
fi
