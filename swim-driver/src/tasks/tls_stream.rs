//! Accepts and dials with TLS, and ends a connection whose certificate has lost its validity.

use core::net::SocketAddr;
use core::pin::Pin;
use core::sync::atomic::Ordering;
use core::task::{Context, Poll, ready};
use core::time::Duration;
use std::io::{self, ErrorKind};
use std::sync::Arc;

use futures_lite::future::or;
use futures_lite::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, copy, sink};
use futures_rustls::{LazyConfigAcceptor, TlsConnector, TlsStream};
use rustls::Error;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::Acceptor;

use crate::net::connection::Connection;
use crate::net::refusal::{HANDSHAKE, Peer, Refusal};
use crate::net::tls::Endpoint;
use crate::net::tls::credentials::{Credentials, Validity};
use crate::net::tls::explain::{date, explain, refusal};
use crate::net::tls::handshakes::Ticket;
use crate::net::tls_stats::TlsMode;
use crate::runtime::Runtime;
use crate::state::shared::Shared;
use crate::sync::cancel::unless;
use crate::sync::count;
use crate::tasks::streams::take_in;

/// Starts the task that passes an accepted connection to the node, if its peer proves to be a member.
pub(crate) fn accept<R: Runtime>(shared: &Arc<Shared<R>>, endpoint: &Arc<Endpoint>, raw: Connection, from: SocketAddr) {
    let endpoint = endpoint.clone();
    let ticket = endpoint.pending.enter(from.ip());
    let deadline = shared.after(shared.finish_timeout);
    shared.spawn(|shared| async move {
        let given_up = async {
            or(ticket.evicted.wait(), shared.runtime.sleep_until(deadline)).await;
            count(&endpoint.handshakes_dropped);
        };
        let work = async {
            match handshake(&shared.runtime, &endpoint, &ticket, raw.clone(), from).await {
                Ok(connection) => take_in(&shared, connection, from),
                Err(error) => {
                    super::streams::note_refusal(&shared, Peer::Accepted(from), &explain(error));
                    linger(&shared, raw).await;
                }
            }
        };

        // The work comes before the deadline, so that after a pause of this process, finished handshakes count.
        unless(shared.stopping.wait(), or(work, given_up)).await;
        endpoint.pending.leave(&ticket);
    });
}

async fn handshake(
    runtime: &impl Runtime,
    endpoint: &Arc<Endpoint>,
    ticket: &Ticket,
    mut raw: Connection,
    from: SocketAddr,
) -> io::Result<Connection> {
    if raw.peek().await? != HANDSHAKE {
        if endpoint.settings.mode != TlsMode::Only {
            count(&endpoint.plain_connections);
            return Ok(raw);
        }
        raw.write_all(&UNEXPECTED_MESSAGE).await?;
        return Err(Refusal::new("this member refused a peer without TLS").into());
    }

    let hello = LazyConfigAcceptor::new(Acceptor::default(), raw).await?;
    let credentials = endpoint.credentials();
    // The server signs as soon as the stream is made, so that must happen inside the budget.
    let stream = endpoint.pending.run(runtime, ticket, async { hello.into_stream(credentials.server.clone()).await });
    let stream = stream.await?;
    secure(endpoint, credentials, stream.into(), from)
}

/// Lets the peer read our alert. Closing a connection with unread bytes resets it, which can destroy the alert.
async fn linger<R: Runtime>(shared: &Shared<R>, mut raw: Connection) {
    let work = async {
        if raw.close().await.is_ok() {
            let _ = copy(raw.take(LINGER_BYTES), sink()).await;
        }
    };
    unless(or(shared.stopping.wait(), shared.runtime.sleep_until(shared.after(LINGER))), work).await;
}

/// Runs the handshake on a connection that we have dialled. The peer's verdict on us comes with the first read.
pub(crate) async fn connect<R: Runtime>(
    shared: &Arc<Shared<R>>,
    endpoint: &Arc<Endpoint>,
    raw: Connection,
    peer: SocketAddr,
) -> io::Result<Connection> {
    if endpoint.settings.mode == TlsMode::Accept {
        count(&endpoint.plain_connections);
        return Ok(raw);
    }

    let credentials = endpoint.credentials();
    match TlsConnector::from(credentials.client.clone()).connect(endpoint.names.indicated.clone(), raw.clone()).await {
        Ok(stream) => secure(endpoint, credentials, stream.into(), peer),
        Err(error) if matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => {
            let text = "the peer closed the connection during the handshake: it runs without TLS, is overloaded, or \
                        has another gossip port";
            Err(Refusal { is_doubtful: true, ..Refusal::new(text) }.into())
        }
        Err(error) => {
            shared.spawn(|shared| async move { linger(&shared, raw).await });
            Err(explain(error))
        }
    }
}

fn secure(
    endpoint: &Arc<Endpoint>,
    credentials: Arc<Credentials>,
    stream: TlsStream<Connection>,
    peer: SocketAddr,
) -> io::Result<Connection> {
    // A program's own configuration may have let a client without a certificate pass.
    let chain = stream.get_ref().1.peer_certificates().filter(|chain| !chain.is_empty());
    let chain = chain.ok_or_else(|| refusal(&Error::NoCertificatesPresented))?.to_vec();
    count(&endpoint.handshakes);
    endpoint.pending.prove(peer.ip());
    let end = invalidated(endpoint.clone(), credentials, chain, matches!(stream, TlsStream::Client(_)));
    Ok(Connection::new(Secured { stream, end: Some(Box::pin(end)) }))
}

/// Resolves when the peer's `chain`, which was verified with the `credentials`, is not valid any more.
async fn invalidated(
    endpoint: Arc<Endpoint>,
    mut credentials: Arc<Credentials>,
    chain: Vec<CertificateDer<'static>>,
    is_server: bool,
) -> io::Error {
    let expiry = Validity::of_chain(&chain).map_or(u64::MAX, |validity| validity.not_after);
    loop {
        let recheck = endpoint.recheck.listen();
        endpoint.first_expiry.fetch_min(expiry, Ordering::AcqRel);
        if UnixTime::now().as_secs() > expiry {
            // A peer that has renewed its certificate in time is simply dialled again.
            return io::Error::other(format!("the certificate of this connection expired at {}", date(expiry)));
        }

        let current = endpoint.credentials();
        if !Arc::ptr_eq(&current, &credentials) {
            // This is no refusal yet: the peer may have a new certificate by now, and the next handshake will tell.
            if current.loaded.as_ref().is_none_or(|loaded| loaded.verifier.verify(&chain, is_server).is_err()) {
                return io::Error::other("the TLS files have changed, so the peer must be verified again");
            }
            credentials = current;
        }
        recheck.await;
    }
}

struct Secured {
    stream: TlsStream<Connection>,
    /// `None` once it has resolved.
    end: Option<Pin<Box<dyn Future<Output = io::Error> + Send>>>,
}

impl AsyncRead for Secured {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        let Some(end) = &mut self.end else { return Poll::Ready(Err(ErrorKind::NotConnected.into())) };
        if let Poll::Ready(error) = end.as_mut().poll(cx) {
            self.end = None;
            return Poll::Ready(Err(error));
        }
        Poll::Ready(match ready!(Pin::new(&mut self.stream).poll_read(cx, buf)) {
            // The kernel of a process that has crashed sends a FIN, but no close_notify. The node needs to see that
            // end, and notices a truncated message by its length.
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(0),
            result => result.map_err(explain),
        })
    }
}

impl AsyncWrite for Secured {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_close(cx)
    }
}

/// The record of a fatal alert `unexpected_message` (RFC 8446, section 6).
const UNEXPECTED_MESSAGE: [u8; 7] = [21, 3, 3, 0, 2, 2, 10];
const LINGER: Duration = Duration::from_secs(1);
const LINGER_BYTES: u64 = 1 << 20;
