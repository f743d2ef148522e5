//! Follows changes of the files, and tells the open connections when to check their certificates again.

use core::sync::atomic::Ordering;
use core::time::Duration;
use std::sync::Arc;

use futures_lite::future::or;
use rustls::pki_types::UnixTime;
use tracing::{error, info, warn};

use crate::net::tls::Endpoint;
use crate::net::tls::credentials::{Credentials, Loaded};
use crate::net::tls::explain::{date, fault};
use crate::net::tls::files::Files;
use crate::net::tls::options::TlsError;
use crate::runtime::Runtime;
use crate::state::shared::Shared;
use crate::sync::cancel::unless;
use crate::sync::count;
use crate::sync::lock::lock;
use crate::sync::thread::on_thread;

/// Runs until the member stops.
pub(crate) async fn follow<R: Runtime>(shared: Arc<Shared<R>>) {
    let Some(endpoint) = &shared.tls else { return };
    let sleep = || shared.runtime.sleep_until(shared.after(INTERVAL));
    let files = async {
        let mut warned = None;
        while endpoint.credentials().loaded.is_some() {
            sleep().await;
            let error = reload(&shared.runtime, endpoint).await.err();
            let now = shared.runtime.now();
            match error {
                Some(error) if warned.as_ref().is_none_or(|(same, at)| *same != error || now - *at >= REMINDER) => {
                    warn!(name: "tls_reload_failed", target: TARGET, error = %error,
                        "Cannot reload a TLS file, so its previous content stays in use: {error}");
                    warned = Some((error, now));
                }
                Some(_) => {}
                None if warned.take().is_some() => {
                    info!(name: "tls_reload_restored", target: TARGET, "All TLS files can be used again")
                }
                None => {}
            }
        }
        core::future::pending().await
    };

    // Apart from the files, because a disk that hangs must not keep expired connections open.
    let time = async {
        let mut checked = None;
        loop {
            let now = UnixTime::now().as_secs();
            if endpoint.first_expiry.load(Ordering::Acquire) < now {
                endpoint.first_expiry.store(u64::MAX, Ordering::Release);
                endpoint.recheck.notify(usize::MAX);
            }
            if let Some(loaded) = &endpoint.credentials().loaded {
                // Each stage is reported when it begins, and then again and again.
                let Loaded { validity, .. } = loaded;
                let is_near = validity.not_after.saturating_sub(now) * 10 < validity.not_after - validity.not_before;
                let stage = Some((is_near, now > validity.not_after, now / REMINDER.as_secs()));
                if core::mem::replace(&mut checked, stage) != stage {
                    check_own(loaded, is_near);
                }
            }
            sleep().await;
        }
    };

    unless(shared.stopping.wait(), or::<(), _, _>(files, time)).await;
}

/// Logs if the other members refuse our certificate, or soon will.
fn check_own(loaded: &Loaded, is_near_expiry: bool) {
    if let Err(error) = loaded.verifier.verify(&loaded.chain, true) {
        let reason = fault(&error);
        error!(name: "tls_certificate_invalid", target: TARGET, reason = %reason,
            "Other members refuse this one: its TLS certificate {reason}");
    } else if is_near_expiry {
        let expires = date(loaded.validity.not_after);
        warn!(name: "tls_certificate_expiring", target: TARGET, expires = %expires,
            "The TLS certificate expires at {expires}; renew it");
    }
}

/// See [`Cluster::reload_tls`](crate::Cluster::reload_tls).
pub(crate) async fn reload<R: Runtime>(runtime: &R, endpoint: &Arc<Endpoint>) -> Result<(), TlsError> {
    let _turn = endpoint.reloading.lock().await;
    let old = endpoint.credentials();
    let (new, result) = if old.loaded.is_none() {
        (Some(Credentials { client: old.client.clone(), server: old.server.clone(), loaded: None }), Ok(()))
    } else if runtime.has_threads() {
        let endpoint = endpoint.clone();
        let read = on_thread("swim-tls", move || read(&endpoint, SETTLE)).await;
        read.unwrap_or_else(|| (None, Err(TlsError("the thread that reads the files could not run".into()))))
    } else {
        read(endpoint, Duration::ZERO)
    };

    if let Some(new) = new {
        if let Some(loaded) = &new.loaded {
            let expires = date(loaded.validity.not_after);
            info!(name: "tls_reloaded", target: TARGET, expires = %expires,
                "Reloaded the TLS files; the certificate expires at {expires}");
            new.warn_of_lists();
            check_own(loaded, false);
        }
        *lock(&endpoint.credentials) = Arc::new(new);
        endpoint.recheck.notify(usize::MAX);
    }
    result.inspect_err(|_| count(&endpoint.reload_errors))
}

/// Returns new credentials if a file has changed, and what is wrong with the files. A bad file keeps its earlier
/// content, but does not hold back the others: a broken certificate must not delay a revocation.
fn read(endpoint: &Endpoint, settle: Duration) -> (Option<Credentials>, Result<(), TlsError>) {
    let Endpoint { settings, names, .. } = endpoint;
    let current = endpoint.credentials();
    let (Some(loaded @ Loaded { files: old, .. }), Some(mut new)) = (&current.loaded, Files::read(settings)) else {
        return (None, Ok(()));
    };
    if new == *old {
        return (None, Ok(()));
    }

    // Files are written in pieces, and one after the other.
    for _ in 0..SETTLE_TRIES {
        std::thread::sleep(settle);
        match Files::read(settings) {
            Some(again) if again != new => new = again,
            _ => break,
        }
    }

    let mut result = Ok(());
    // The bits say which parts keep their old content: the identity, the revocation lists, the CAs.
    for kept in [0b000, 0b001, 0b010, 0b100, 0b011, 0b101, 0b110] {
        let [identity, crl, ca] = [1, 2, 4].map(|bit| if kept & bit == 0 { &new } else { old });
        let files =
            Files { cert: identity.cert.clone(), key: identity.key.clone(), crl: crl.crl.clone(), ca: ca.ca.clone() };
        if files != *old {
            match Credentials::build(settings, names, files, Some(old)).and_then(|built| built.following(loaded)) {
                Ok(credentials) => return (Some(credentials), result),
                Err(error) => result = result.and(Err(error)),
            }
        }
    }
    (None, result)
}

const TARGET: &str = "swim_driver::tls::reload";
/// Time between two checks of the files and the clock.
const INTERVAL: Duration = Duration::from_secs(5);
/// Time after which a lasting fault is logged again.
const REMINDER: Duration = Duration::from_hours(1);
/// Changed files are used when they have stayed the same for this long, or after so many tries.
const SETTLE: Duration = Duration::from_millis(100);
const SETTLE_TRIES: usize = 10;
