//! A member without sockets: the program dials for it, and hands it the streams that it accepts.

use core::net::SocketAddr;
use std::io;

use futures_io::{AsyncRead, AsyncWrite};
use swim_core::{ConfigError, Transport};
use tracing::warn;

use crate::handle::cluster::Cluster;
use crate::handle::start::start;
use crate::net::bind::from_socket;
use crate::net::connection::Connection;
use crate::net::own_dial::OwnDial;
use crate::options::{Options, StartError};
use crate::runtime::Runtime;
use crate::tasks::streams::admit;

/// # On your service's own port
impl<R: Runtime> Cluster<R> {
    /// Like [`start_on`](Self::start_on), but binds no sockets, so that the member can share your service's port.
    ///
    /// The member calls `dial` for each outgoing stream. Pass it incoming streams with
    /// [`accept_stream`](Self::accept_stream). [The guide](crate#on-your-services-own-port) links to an example with
    /// axum, and explains how to deploy it.
    ///
    /// [`Options::bind`] is the address on which your service listens. The transport is always [`Transport::Tcp`]. The
    /// member logs a warning if it has neither a key nor TLS.
    ///
    /// `dial` receives the address of a member or a seed, and runs on `runtime`. Its future is dropped if it takes too
    /// long. [`ConnectionRefused`](io::ErrorKind::ConnectionRefused) anywhere in the error's source chain counts as
    /// evidence of a crash, so return it only if the peer's port is closed. The message of a custom error is logged,
    /// and a join returns it in [`SeedError::Dial`](crate::SeedError::Dial).
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`start`](Self::start). Also returns [`StartError::Config`] if the port of `bind` is
    /// 0, or if the options select Serf's protocol or [`Transport::UdpOnly`], both of which need datagrams.
    pub async fn start_without_sockets<F, S>(
        runtime: R,
        mut options: Options,
        dial: impl Fn(SocketAddr) -> F + Send + Sync + 'static,
    ) -> Result<Self, StartError>
    where
        F: Future<Output = io::Result<S>> + Send + 'static,
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        if options.bind.port() == 0 {
            let reason = "a member without sockets needs the port on which its service listens, not 0";
            return Err(ConfigError::Unusable { field: "bind", reason }.into());
        }

        if options.config.transport == Transport::UdpOnly {
            let reason = "a member without sockets has only streams, so it cannot use udp-only";
            return Err(ConfigError::Unusable { field: "transport", reason }.into());
        }

        options.config.transport = Transport::Tcp;
        let cluster = Box::pin(start(runtime, options, None, Some(OwnDial::new(dial)))).await?;

        // The keys may have come from the keyring file.
        if cluster.config().wire.keyring.is_empty() && cluster.shared().tls_stats().is_none() {
            warn!(
                target: "swim_driver::start",
                "this member has neither a key nor TLS, so every client of its service can join the cluster"
            );
        }
        Ok(cluster)
    }

    /// Passes the member a stream that another member has [dialled](Self::start_without_sockets). `from` must be the
    /// socket's peer address, not an address from a header such as `X-Forwarded-For`.
    ///
    /// The same limits, key and TLS settings apply as to a stream from a member's own socket. The stream is dropped if
    /// the member refuses it or has stopped. This method does not block, and can be called on any thread.
    pub fn accept_stream(&self, stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static, from: SocketAddr) {
        let shared = self.shared();
        if shared.stopping.is_raised() {
            return;
        }
        let from = from_socket(from);
        shared.address.note_connection(from.ip(), || None);
        admit(shared, Connection::new(stream), from);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use futures_lite::future::block_on;
    use futures_lite::io::Cursor;
    use swim_core::Key;

    use super::*;
    use crate::sync::lock::lock;
    use crate::testing::{Log, OWN, Scripted, log_to};

    fn started(options: Options) -> Result<Cluster<Scripted>, StartError> {
        block_on(Cluster::start_without_sockets(Scripted::default(), options, |_| async {
            Ok(Cursor::new(Vec::new()))
        }))
    }

    fn lines_with(text: &str, work: impl FnOnce()) -> usize {
        let log = Log::default();
        let _guard = log_to(log.clone());
        work();
        lock(&log.0).iter().filter(|line| line.contains(text)).count()
    }

    #[test]
    fn an_open_member_warns() {
        let warnings = |options| lines_with("neither a key nor TLS", || drop(started(options).unwrap()));
        let mut options = Options::lan("a", OWN);
        assert_eq!(warnings(options.clone()), 1);
        options.config.wire.keyring.add(Key::new(&[7; 32]).unwrap()).unwrap();
        assert_eq!(warnings(options), 0);
    }

    #[test]
    fn the_port_must_be_known() {
        let error = started(Options::lan("a", (OWN.ip(), 0).into())).unwrap_err();
        assert!(matches!(error, StartError::Config(ConfigError::Unusable { field: "bind", .. })), "{error}");
    }

    #[test]
    fn the_text_of_a_failed_dial_is_logged_once() {
        let (cluster, now) = (started(Options::lan("a", OWN)).unwrap(), Instant::now());
        let own = cluster.shared().own_dial.as_ref().unwrap();
        let fail = || (0..3).for_each(|_| own.note_failure(now, OWN, &io::Error::other("status 404")));
        assert_eq!(lines_with("status 404", fail), 1);
    }

    #[test]
    fn a_stopped_member_takes_no_stream() {
        let cluster = started(Options::lan("a", OWN)).unwrap();
        cluster.shared().stop();
        cluster.accept_stream(Cursor::new(Vec::new()), OWN);
        assert_eq!(cluster.shared().with_all(|guarded, _| guarded.mailboxes.len()), 0);
    }
}
