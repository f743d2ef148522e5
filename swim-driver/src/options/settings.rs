//! Finds settings that the node accepts, but that cannot work on a real network. They are not refused by
//! [`Config::validate`], because simulations use them on purpose, and recordings contain them.

use core::net::IpAddr;

use swim_core::{Codec, Config, ConfigError};
use tracing::warn;

/// Refuses settings with which the member can be in no cluster. Warns of those that only disable one function.
pub(crate) fn check(config: &Config) -> Result<(), ConfigError> {
    check_usable(config)?;
    for (setting, effect) in harmful(config) {
        warn!(target: "swim_driver::settings", %setting, "check this setting: {effect}");
    }
    Ok(())
}

/// Like [`check`], but without the warnings.
pub(crate) fn check_usable(config: &Config) -> Result<(), ConfigError> {
    match fatal(config).next() {
        Some((field, reason)) => Err(ConfigError::Unusable { field, reason }),
        None => Ok(()),
    }
}

fn fatal(config: &Config) -> impl Iterator<Item = (&'static str, &'static str)> {
    let swim = &config.swim;
    let ip = config.advertise.ip().to_canonical();
    let versions = swim.protocol;
    found([
        (
            ip.is_multicast() || matches!(ip, IpAddr::V4(ip) if ip.is_broadcast()),
            "advertise",
            "a multicast or broadcast address accepts no connections",
        ),
        (config.stream_bytes_max <= 128, "stream_bytes_max", "no join fits into so few bytes"),
        (swim.members_max == 1, "swim.members_max", "it includes this member, so there is no room for another one"),
        (
            versions.min == 0 || !(versions.min..=versions.max).contains(&versions.current),
            "swim.protocol",
            "all members refuse it unless 1 <= min <= current <= max",
        ),
        (
            config.wire.codec == Codec::Serf && swim.probe_timeout.is_zero() && !swim.probe_interval.is_zero(),
            "swim.probe_timeout",
            "with zero, no failure is detected on Serf's wire",
        ),
    ])
}

fn harmful(config: &Config) -> impl Iterator<Item = (&'static str, &'static str)> {
    let Config { swim, serf, .. } = config;
    let allowed = swim.allowed_networks.as_deref().unwrap_or_default();
    found([
        (
            !allowed.is_empty() && !allowed.iter().any(|network| network.contains(config.advertise.ip())),
            "swim.allowed_networks",
            "it lacks the advertised address, so members with the same setting refuse this one",
        ),
        (swim.probe_timeout.is_zero(), "swim.probe_timeout", "with zero, every ping times out"),
        (serf.broadcast_timeout.is_zero(), "serf.broadcast_timeout", "with zero, every change of tags times out"),
        (serf.query_timeout_mult == 0, "serf.query_timeout_mult", "with zero, queries end before their answers"),
        (
            serf.queue_depth_max == 0 && serf.queue_depth_min == 0,
            "serf.queue_depth_max",
            "with zero, user events and queries are refused or lost",
        ),
        (
            config.wire.codec == Codec::Serf && serf.event_bytes_max < serf.user_event_size_limit,
            "serf.event_bytes_max",
            "it is less than serf.user_event_size_limit, so user events may be lost",
        ),
    ])
}

/// The setting and the text of each row whose condition is true.
fn found<const N: usize>(
    rows: [(bool, &'static str, &'static str); N],
) -> impl Iterator<Item = (&'static str, &'static str)> {
    rows.into_iter().filter_map(|(applies, field, text)| applies.then_some((field, text)))
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;
    use crate::testing::OWN;

    #[test]
    fn settings_that_disable_one_function_are_accepted_with_a_warning() {
        type Row = (fn(&mut Config), &'static str);
        let table: [Row; 6] = [
            (|c| c.swim.allowed_networks = Some(vec!["11.0.0.0/8".parse().unwrap()]), "swim.allowed_networks"),
            (|c| c.swim.probe_timeout = Duration::ZERO, "swim.probe_timeout"),
            (|c| c.serf.broadcast_timeout = Duration::ZERO, "serf.broadcast_timeout"),
            (|c| c.serf.query_timeout_mult = 0, "serf.query_timeout_mult"),
            (|c| c.serf.queue_depth_max = 0, "serf.queue_depth_max"),
            (|c| (c.wire.codec, c.serf.event_bytes_max) = (Codec::Serf, 1), "serf.event_bytes_max"),
        ];
        for (change, field) in table {
            let mut config = Config::lan("a", OWN);
            assert_eq!(harmful(&config).count(), 0);
            change(&mut config);
            assert_eq!(harmful(&config).map(|(field, _)| field).collect::<Vec<_>>(), [field]);
            assert_eq!(check(&config), Ok(()));
        }
    }
}
