//! The agent's settings of TLS.

#[cfg(feature = "tls")]
use swim_tokio::Tls;
use swim_tokio::{Cluster, Options, TlsMode};

use crate::config::Settings;

/// The settings that a reload cannot change. It only reads the files again.
pub(crate) fn fixed(settings: &Settings) -> [&str; 6] {
    let Settings { tls_ca, tls_cert, tls_key, tls_crl, tls_name, tls_mode, .. } = settings;
    [tls_ca, tls_cert, tls_key, tls_crl, tls_name, tls_mode].map(String::as_str)
}

pub(crate) fn is_on(settings: &Settings) -> bool {
    fixed(settings).iter().any(|setting| !setting.is_empty())
}

/// The mode of a running member, as `-tls-mode` names it. `None` without TLS.
pub(crate) fn mode(cluster: &Cluster) -> Option<&'static str> {
    let stats = cluster.tls_stats()?;
    MODES.iter().find(|(_, mode)| *mode == stats.mode).map(|(name, _)| *name)
}

const MODES: [(&str, TlsMode); 3] = [("only", TlsMode::Only), ("dial", TlsMode::Dial), ("accept", TlsMode::Accept)];

#[cfg(not(feature = "tls"))]
pub(crate) fn configure(_: &mut Options, settings: &Settings) -> Result<(), String> {
    if is_on(settings) {
        Err("This agent was built without TLS support (the Cargo feature tls)".to_owned())
    } else {
        Ok(())
    }
}

/// Adds TLS to `options`, if the settings ask for it. The files are read when the member starts.
#[cfg(feature = "tls")]
pub(crate) fn configure(options: &mut Options, settings: &Settings) -> Result<(), String> {
    if !is_on(settings) {
        return Ok(());
    }
    let [ca, cert, key, crl, name, mode] = fixed(settings);
    if let Some((flag, _)) = [("ca", ca), ("cert", cert), ("key", key)].iter().find(|(_, path)| path.is_empty()) {
        return Err(format!(
            "TLS needs -tls-ca, -tls-cert and -tls-key, but -tls-{flag} is missing. See 'swim tls -h'"
        ));
    }

    let Some(&(_, mode)) = MODES.iter().find(|(name, _)| *name == mode || mode.is_empty()) else {
        return Err(format!("Unknown TLS mode: {mode}. Valid modes are: accept, dial, only"));
    };
    if settings.wire == "serf" {
        return Err("TLS cannot be used with -wire=serf: Serf's wire format needs UDP".to_owned());
    }
    if mode == TlsMode::Only && !settings.discover.is_empty() {
        return Err("TLS cannot be used with -discover: mDNS is not encrypted. Use -retry-join".to_owned());
    }

    let tls = Tls::new(ca, cert, key).mode(mode);
    let tls = if crl.is_empty() { tls } else { tls.crl(crl) };
    options.tls = Some(if name.is_empty() { tls } else { tls.name(name) });
    options.config.adopt_wire = false;
    Ok(())
}
