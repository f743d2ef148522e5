//! The default of `allowed_networks` under the name `serf`, whose scripts start agents without a key.

use swim_tokio::Options;
use swim_tokio::swim_core::Network;
use tracing::warn;

/// Without a key or TLS, allows the private networks and one in `-advertise`, or all if a public address is named.
pub(super) fn allow(options: &mut Options) {
    if options.is_protected() {
        return;
    }
    let networks = |list: &[&str]| Vec::from_iter(list.iter().filter_map(|text| text.parse::<Network>().ok()));
    let mut allowed = networks(&PRIVATE);
    if let Some(text) = &options.advertise_host
        && let Ok(network) = text.parse::<Network>()
    {
        let base = text.split('/').next().and_then(|base| base.parse().ok());
        if !base.is_some_and(|base| allowed.iter().any(|private| private.contains(base))) {
            warn!(target: "agent", "This agent has no key, so every host in the public network {text} can control \
                the cluster. List the members' networks in allowed_networks, or give all members a key");
            allowed.push(network);
        }
    }
    let ip = options.advertise.unwrap_or(options.bind).ip();
    if !ip.is_unspecified() && !allowed.iter().any(|network| network.contains(ip)) {
        warn!(target: "agent", "This agent has the public address {ip} and no key, so every host that reaches it can \
            control the cluster. List the members' networks in allowed_networks, or give all members a key");
        allowed = networks(&["0.0.0.0/0", "::/0"]);
    }
    options.config.swim.allowed_networks = Some(allowed);
}

/// The networks that the internet does not route (RFC 6890), as far as hosts and containers use them.
const PRIVATE: [&str; 11] = [
    "10.0.0.0/8",
    "100.64.0.0/10",
    "127.0.0.0/8",
    "169.254.0.0/16",
    "172.16.0.0/12",
    "192.168.0.0/16",
    "198.18.0.0/15",
    "240.0.0.0/4",
    "::1/128",
    "fc00::/7",
    "fe80::/10",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_advertised_public_network_is_allowed() {
        for (network, is_open) in [("203.0.113.0/24", false), ("0.0.0.0/0", true)] {
            let mut options = Options::lan("a", "0.0.0.0:1".parse().unwrap());
            options.advertise_host = Some(network.to_owned());
            allow(&mut options);
            let allowed = options.config.swim.allowed_networks.unwrap();
            let has = |ip: &str| allowed.iter().any(|network| network.contains(ip.parse().unwrap()));
            assert_eq!([has("203.0.113.7"), has("198.51.100.2")], [true, is_open], "{network}");
        }
    }

    #[test]
    fn only_a_named_public_address_opens_the_agent_to_the_internet() {
        for (bind, is_open) in [("0.0.0.0:1", false), ("[::]:1", false), ("10.0.0.1:1", false), ("192.0.2.1:1", true)] {
            let mut options = Options::lan("a", bind.parse().unwrap());
            allow(&mut options);
            let allowed = options.config.swim.allowed_networks.unwrap();
            let has = |ip: &str| allowed.iter().any(|network| network.contains(ip.parse().unwrap()));
            assert_eq!([has("172.17.0.1"), has("fd00::1"), has("203.0.113.7")], [true, true, is_open], "{bind}");
        }
    }
}
