//! Finds settings that the node accepts, but that cannot work on a real network. They are not refused by
//! [`Config::validate`], because simulations use them on purpose, and recordings contain them.

use core::net::IpAddr;

use swim_core::swim::config::Config as SwimConfig;
use swim_core::swim::config::NetworkError;
use swim_core::{Codec, Config, ConfigError, KeyText, Network};
use tracing::warn;

use crate::options::Options;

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
    refuse(fatal(config))
}

/// Refuses options that have been put in a place where they do not work.
pub(crate) fn check_places(options: &Options) -> Result<(), ConfigError> {
    refuse(misplaced(options))
}

/// Reads the entries of `allowed_networks`. Each is a list of networks and single addresses, separated by commas. The
/// error has the item that is neither.
pub fn parse_networks<'a>(texts: impl IntoIterator<Item = &'a str>) -> Result<Vec<Network>, (&'a str, NetworkError)> {
    let parse =
        |item: &'a str| item.parse::<IpAddr>().map(Network::from).or_else(|_| item.parse()).map_err(|it| (item, it));
    texts.into_iter().flat_map(|text| text.split(',')).map(str::trim).map(parse).collect()
}

fn refuse(mut found: impl Iterator<Item = (&'static str, &'static str)>) -> Result<(), ConfigError> {
    found.next().map_or(Ok(()), |(field, reason)| Err(ConfigError::Unusable { field, reason }))
}

fn fatal(config: &Config) -> impl Iterator<Item = (&'static str, &'static str)> {
    let swim = &config.swim;
    let ip = config.advertise.ip().to_canonical();
    let versions = swim.protocol;
    let may_be_native = config.wire.codec == Codec::Native || config.allow_wire_change || config.adopt_wire;
    let timing = |it: &SwimConfig| (it.probe_interval, it.probe_timeout, it.suspicion_mult);
    let presets = [SwimConfig::lan(), SwimConfig::wan(), SwimConfig::local()];
    found([
        (
            swim.allowed_networks.iter().flatten().any(Network::looks_mistyped),
            "swim.allowed_networks",
            "a prefix shorter than 8 admits public hosts, and this address has host bits, as in 192.168.1.0/2 for /24. \
             Correct the prefix, or write the first address of the network",
        ),
        (
            ip.is_multicast() || matches!(ip, IpAddr::V4(ip) if ip.is_broadcast()),
            "advertise",
            "a multicast or broadcast address accepts no connections",
        ),
        (config.stream_bytes_max <= 128, "stream_bytes_max", "it is too small for a join"),
        (swim.members_max == 1, "swim.members_max", "it includes this member, so there is no room for another one"),
        (
            versions.min == 0 || !(versions.min..=versions.max).contains(&versions.current),
            "swim.protocol",
            "all members refuse it unless 1 <= min <= current <= max",
        ),
        (
            config.wire.codec == Codec::Serf && swim.probe_timeout.is_zero() && !swim.probe_interval.is_zero(),
            "swim.probe_timeout",
            "with zero, Serf's protocol detects no failures",
        ),
        (
            may_be_native && swim.stall_tolerance.is_none() && presets.iter().all(|it| timing(it) != timing(swim)),
            "swim.stall_tolerance",
            "set it if you change swim.probe_interval, swim.probe_timeout or swim.suspicion_mult, because the default \
             applies only to the timing of a preset",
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
            "it does not include the advertised address, so members with the same setting refuse this member",
        ),
        (swim.probe_timeout.is_zero(), "swim.probe_timeout", "with zero, every ping times out"),
        (serf.broadcast_timeout.is_zero(), "serf.broadcast_timeout", "with zero, every change of tags times out"),
        (serf.query_timeout_mult == 0, "serf.query_timeout_mult", "with zero, queries end before their answers arrive"),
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

/// In TOML, a line belongs to the last section above it. So an option that is added at the end of a file can become a
/// tag or a value, and those may have any name.
fn misplaced(options: &Options) -> impl Iterator<Item = (&'static str, &'static str)> {
    const KEY_IS_PUBLISHED: &str = "it holds an encryption key, which would be sent to all members and encrypt \
        nothing; remove it. It belongs at the top level, in a TOML file above the first section. If a member has run \
        with it, the key has leaked";
    const KEYRING_IS_UNUSED: &str = "it does not turn encryption on; remove it. It belongs at the top level, in a \
        TOML file above the first section";

    let Config { tags, values, serf, wire, .. } = &options.config;
    let is_key = |text: &[u8]| KeyText::from(String::from_utf8_lossy(text).into_owned()).key().is_some();
    let has_no_keys = wire.keyring.is_empty() && options.keyring_file.is_none();
    let address = options.config.advertise;
    let is_also_an_option = [options.first_bind, options.bind].contains(&address) || options.advertise == Some(address);
    found([
        (tags.get("keys").is_some_and(|tag| is_key(tag.as_bytes())), "tags.keys", KEY_IS_PUBLISHED),
        (tags.get("encrypt_key").is_some_and(|tag| is_key(tag.as_bytes())), "tags.encrypt_key", KEY_IS_PUBLISHED),
        (values.get("keys").is_some_and(|value| is_key(value)), "values.keys", KEY_IS_PUBLISHED),
        (has_no_keys && tags.get("keyring_file").is_some(), "tags.keyring_file", KEYRING_IS_UNUSED),
        (has_no_keys && values.contains_key("keyring_file"), "values.keyring_file", KEYRING_IS_UNUSED),
        (
            serf.rejoin_after_leave && !options.rejoin_after_leave,
            "serf.rejoin_after_leave",
            "it has no effect; set the option `rejoin_after_leave`, in a TOML file above the first section",
        ),
        (
            !is_also_an_option && !address.ip().is_unspecified(),
            "config.advertise",
            "it has no effect; set the option `advertise` to the same address",
        ),
        (
            serf.snapshot && options.snapshot.is_none(),
            "serf.snapshot",
            "it has no effect; set the option `snapshot` to a path, in a TOML file above the first section",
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
            config.swim.stall_tolerance = Some(Duration::from_secs(3));
            change(&mut config);
            assert_eq!(harmful(&config).map(|(field, _)| field).collect::<Vec<_>>(), [field]);
            assert_eq!(check(&config), Ok(()));
        }
    }

    #[test]
    fn changed_probe_timing_needs_a_stall_tolerance_on_the_native_protocol() {
        let changes: [fn(&mut SwimConfig); 3] =
            [|it| it.probe_timeout /= 2, |it| it.probe_interval /= 5, |it| it.suspicion_mult += 1];
        for preset in [SwimConfig::lan(), SwimConfig::wan(), SwimConfig::local()] {
            for change in changes {
                let mut config = Config { swim: preset.clone(), ..Config::lan("a", OWN) };
                assert_eq!(check(&config), Ok(()));
                change(&mut config.swim);
                let error = check(&config).unwrap_err().to_string();
                assert!(error.contains("swim.stall_tolerance") && error.contains("swim.probe_timeout"), "{error}");
                assert_eq!(config.validate(), Ok(()), "recordings contain such settings");

                config.wire.codec = Codec::Serf;
                assert_eq!(check(&config), Ok(()));
                config.allow_wire_change = true;
                assert!(check(&config).is_err());
                config.swim.stall_tolerance = Some(Duration::from_secs(3));
                assert_eq!(check(&config), Ok(()));
            }
        }
    }

    #[test]
    fn an_address_that_is_only_in_the_config_is_refused() {
        let other = "10.9.9.9:7946".parse().unwrap();
        assert_eq!(check_places(&Options { bind: other, ..Options::lan("a", OWN) }), Ok(()));

        let mut options = Options::lan("a", OWN);
        options.config.advertise = other;
        assert!(check_places(&options).unwrap_err().to_string().contains("config.advertise"));
        assert_eq!(check_places(&Options { advertise: Some(other), ..options.clone() }), Ok(()));
        assert_eq!(check_places(&Options { bind: other, ..options.clone() }), Ok(()));
        options.config.advertise = "0.0.0.0:1".parse().unwrap();
        assert_eq!(check_places(&options), Ok(()), "it names no address");
    }

    #[test]
    fn options_below_a_section_of_a_toml_file_are_refused() {
        const KEY: &str = "q6urq6urq6urq6urq6urq6urq6urq6urq6urq6urq6s=";
        let table = [
            ("[tags]\nrole = 'web'\nkeys = 'KEY'", Some("tags.keys")),
            ("[tags]\nencrypt_key = 'KEY'", Some("tags.encrypt_key")),
            ("[values]\nkeys = 'KEY'", Some("values.keys")),
            ("[tags]\nkeyring_file = 'keyring'", Some("tags.keyring_file")),
            ("[values]\nkeyring_file = 'keyring'", Some("values.keyring_file")),
            ("[serf]\nrejoin_after_leave = true", Some("serf.rejoin_after_leave")),
            ("[serf]\nsnapshot = true", Some("serf.snapshot")),
            ("keys = 'KEY'\n[tags]\nkeys = '1000'\nkeyring_file = 'keyring'", None),
            ("keyring_file = 'keyring'\n[values]\nkeys = 'a-m'\nkeyring_file = 'keyring'", None),
            ("rejoin_after_leave = true\nsnapshot = 's'\n[serf]\nrejoin_after_leave = true\nsnapshot = true", None),
        ];
        for (lines, expected) in table {
            let options = toml::from_str(&format!("name = 'a'\n{}", lines.replace("KEY", KEY))).unwrap();
            let refused = check_places(&options).err().map(|error| error.to_string());
            assert_eq!(refused.is_some(), expected.is_some(), "{lines}");
            assert!(refused.zip(expected).is_none_or(|(text, field)| text.contains(field) && !text.contains(KEY)));
        }
    }
}
