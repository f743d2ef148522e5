//! A small DNS client. It asks [`Nameservers`] for SRV records and addresses.
//!
//! A query is sent over UDP, and again over TCP if the reply is truncated. A datagram is accepted as the reply only if
//! it comes from the nameserver and repeats our random ID and our question. Other datagrams are ignored until the
//! timeout.

use core::fmt;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use core::pin::pin;
use core::time::Duration;
use std::io;

use simple_dns::{CLASS, Packet, PacketFlag, QCLASS, QTYPE, Question, RCODE, TYPE};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use crate::discovery::nameservers::Nameservers;
use crate::discovery::reply::{Name, Records, Reply};
use crate::io_text::io_text;

/// One SRV record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Service {
    pub(crate) priority: u16,
    pub(crate) weight: u16,
    /// The host that offers the service, without the trailing dot. Empty if the record says that there is no such
    /// service (RFC 2782).
    pub(crate) target: String,
    pub(crate) port: u16,
    /// Addresses of the target, if the same reply contained them. The target may have more addresses, because a
    /// nameserver leaves out what does not fit into the reply.
    pub(crate) addresses: Vec<IpAddr>,
}

impl Nameservers {
    /// The SRV records of `name`. Returns at least one, or an error.
    pub(crate) async fn services(&self, name: &str) -> Result<Vec<Service>, LookupError> {
        let mut failure = None;
        for name in self.candidates(name) {
            match self.ask(&name, TYPE::SRV, services).await {
                Ok(services) => return Ok(services),
                // Keep the first error and try the next name. A nameserver may refuse queries about one search domain,
                // but know the name in another.
                Err(error) if error.fault.is_about_the_name() => {
                    failure.get_or_insert(error);
                }
                Err(error) => return Err(error),
            }
        }
        Err(failure.unwrap_or(LookupError { server: None, fault: Fault::NotAName }))
    }

    /// The IPv4 and IPv6 addresses of `host`. Returns at least one, or an error.
    pub(crate) async fn addresses(&self, host: &str) -> Result<Vec<IpAddr>, LookupError> {
        let mut v4 = pin!(self.ask(host, TYPE::A, addresses));
        let mut v6 = pin!(self.ask(host, TYPE::AAAA, addresses));
        let (v4, v6) = tokio::select! {
            v4 = &mut v4 => {
                let v6 = second(v4.is_ok(), v6).await;
                (v4, v6)
            }
            v6 = &mut v6 => (second(v6.is_ok(), v4).await, v6),
        };
        match (v4, v6) {
            (Ok(v4), Ok(v6)) => Ok([v4, v6].concat()),
            (Ok(found), Err(_)) | (Err(_), Ok(found)) => Ok(found),
            (Err(LookupError { fault: Fault::NoRecord, .. }), Err(error)) | (Err(error), Err(_)) => Err(error),
        }
    }

    /// Queries the nameservers in turn until one returns the records, or replies that there are none.
    async fn ask<T>(&self, name: &str, kind: TYPE, read: fn(Records) -> Vec<T>) -> Result<Vec<T>, LookupError> {
        let name = simple_dns::Name::new(name).map_err(|_| LookupError { server: None, fault: Fault::NotAName })?;
        let question = Question::new(name, QTYPE::TYPE(kind), QCLASS::CLASS(CLASS::IN), false);
        let mut failure = LookupError { server: None, fault: Fault::NoServer };
        let mut truncated = Vec::new();
        for server in (0..self.attempts).flat_map(|_| &self.servers) {
            let fault = match self.exchange(*server, &question, &mut truncated).await {
                Ok(reply) => match judge(&reply, read) {
                    Ok(found) => return Ok(found),
                    Err(fault) => fault,
                },
                Err(fault) => fault,
            };
            let known = matches!(fault, Fault::NoSuchName | Fault::NoRecord);
            failure = LookupError { server: Some(*server), fault };
            if known {
                break;
            }
        }

        // No nameserver has sent a complete reply with the records. If one has sent a truncated reply over UDP, use the
        // records in it. This helps if a firewall blocks TCP.
        judge(&truncated, read).map_err(|_| failure)
    }

    /// Sends one query to one nameserver and returns the reply. Uses TCP if the reply over UDP is truncated, and keeps
    /// the truncated reply in `truncated`.
    async fn exchange(
        &self,
        server: SocketAddr,
        question: &Question<'_>,
        truncated: &mut Vec<u8>,
    ) -> Result<Vec<u8>, Fault> {
        let query = Query::new(question)?;
        if !self.only_tcp {
            let mut heard = false;
            let reply = match timeout(self.patience, by_udp(server, &query, &mut heard)).await {
                Ok(reply) => reply?,
                Err(_) if heard => return Err(Fault::Garbage),
                Err(_) => return Err(Fault::TimedOut),
            };
            if !Reply::new(&reply).is_some_and(|reply| reply.is_truncated()) {
                return Ok(reply);
            }
            *truncated = reply;
        }
        let reply = timeout(self.patience, by_tcp(server, &query.bytes)).await.map_err(|_| Fault::TimedOut)??;
        if query.is_answered_by(&reply) { Ok(reply) } else { Err(Fault::Garbage) }
    }
}

/// Waits for the second of two answers. If the first one has addresses, waits only briefly, because some nameservers
/// never answer questions about IPv6 addresses (RFC 4074).
async fn second(
    is_found: bool,
    answer: impl Future<Output = Result<Vec<IpAddr>, LookupError>>,
) -> Result<Vec<IpAddr>, LookupError> {
    if !is_found {
        return answer.await;
    }
    let late = |_| Err(LookupError { server: None, fault: Fault::TimedOut });
    timeout(SECOND_PATIENCE, answer).await.unwrap_or_else(late)
}

/// The records that `read` finds in a reply, or the reason why there are none.
pub(crate) fn judge<T>(reply: &[u8], read: fn(Records) -> Vec<T>) -> Result<Vec<T>, Fault> {
    let reply = Reply::new(reply).ok_or(Fault::Garbage)?;
    let code = reply.code();
    if code == RCODE::NameError {
        return Err(Fault::NoSuchName);
    }
    if code != RCODE::NoError {
        return Err(Fault::Code(code));
    }

    let records = reply.records();
    let is_complete = records.is_complete && !reply.is_truncated();
    let found = read(records);
    if !found.is_empty() {
        Ok(found)
    } else if !is_complete {
        Err(Fault::Garbage)
    } else if reply.is_referral() {
        Err(Fault::Referral)
    } else {
        Err(Fault::NoRecord)
    }
}

/// The SRV records in a reply, in order of priority.
pub(crate) fn services(records: Records) -> Vec<Service> {
    let Records { services, hosts, .. } = records;
    let mut room = ADDRESSES_MAX;
    let mut services: Vec<_> = services
        .into_iter()
        .map(|srv| {
            let addresses: Vec<_> = hosts.get(&srv.target).into_iter().flatten().take(room).copied().collect();
            room -= addresses.len();
            let target = if srv.target.is_root() { String::new() } else { srv.target.to_string() };
            Service { priority: srv.priority, weight: srv.weight, target, port: srv.port, addresses }
        })
        .collect();
    // Nameservers shuffle the records. Sort records of the same priority and weight by name, so that members that start
    // at the same time try the same targets first, and meet there.
    services.sort_by(|a, b| {
        let rank = |service: &Service| (service.priority, core::cmp::Reverse(service.weight));
        rank(a).cmp(&rank(b)).then_with(|| (&a.target, a.port).cmp(&(&b.target, b.port)))
    });
    services
}

pub(crate) fn addresses(records: Records) -> Vec<IpAddr> {
    records.addresses
}

/// A query with a random ID.
struct Query {
    bytes: Vec<u8>,
    id: u16,
    /// The name and the type that are asked for.
    question: (Name, u16),
}

impl Query {
    fn new(question: &Question<'_>) -> Result<Self, Fault> {
        let mut id = [0; 2];
        getrandom::fill(&mut id).map_err(|_| Fault::NoRandomness)?;
        let id = u16::from_be_bytes(id);
        let mut query = Packet::new_query(id);
        query.set_flags(PacketFlag::RECURSION_DESIRED);
        query.questions.push(question.clone());
        let bytes = query.build_bytes_vec().map_err(|_| Fault::NotAName)?;
        Ok(Self { bytes, id, question: (Name::from(&question.qname), question.qtype.into()) })
    }

    /// Whether `reply` answers this query. A truncated reply, or one with an error, may lack the question.
    fn is_answered_by(&self, reply: &[u8]) -> bool {
        let Some(reply) = Reply::new(reply) else { return false };
        let is_short = reply.is_truncated() || !reply.has_question() && reply.code() != RCODE::NoError;
        reply.id == self.id && (is_short || reply.question().as_ref() == Some(&self.question))
    }
}

/// Sends a query over UDP and returns the reply. Sets `heard` if a datagram arrives that does not answer the query.
async fn by_udp(server: SocketAddr, query: &Query, heard: &mut bool) -> Result<Vec<u8>, Fault> {
    let any: IpAddr = if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    // A connected socket drops datagrams from other senders and reports ICMP errors.
    socket.connect(server).await?;
    socket.send(&query.bytes).await?;
    // Our queries do not use EDNS to announce that we accept more than 512 bytes, but some servers send more anyway.
    let mut reply = vec![0; LEN_MAX];
    loop {
        let len = socket.recv(&mut reply).await?;
        if query.is_answered_by(&reply[..len]) {
            reply.truncate(len);
            return Ok(reply);
        }
        *heard = true;
    }
}

async fn by_tcp(server: SocketAddr, query: &[u8]) -> Result<Vec<u8>, Fault> {
    let mut stream = TcpStream::connect(server).await?;
    // Send the length and the query together, because some servers expect them in one segment (RFC 7766 §8).
    let mut framed = u16::try_from(query.len()).unwrap_or(u16::MAX).to_be_bytes().to_vec();
    framed.extend_from_slice(query);
    stream.write_all(&framed).await?;
    let mut reply = vec![0; usize::from(stream.read_u16().await?)];
    stream.read_exact(&mut reply).await?;
    Ok(reply)
}

/// Why a lookup failed. The text is printed after "lookup NAME".
#[derive(Debug)]
pub(crate) struct LookupError {
    server: Option<SocketAddr>,
    fault: Fault,
}

#[derive(Debug)]
pub(crate) enum Fault {
    NotAName,
    NoServer,
    NoRandomness,
    Io(io::Error),
    TimedOut,
    Garbage,
    Code(RCODE),
    NoSuchName,
    NoRecord,
    /// The server has no answer, is not authoritative for the name, and offers no recursion.
    Referral,
}

impl Fault {
    /// Whether the fault concerns only the name that was looked up, so that a lookup of another name may succeed.
    fn is_about_the_name(&self) -> bool {
        matches!(self, Self::NotAName | Self::NoSuchName | Self::NoRecord | Self::Referral | Self::Code(_))
    }
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl fmt::Display for LookupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(server) = self.server {
            write!(f, " on {server}")?;
        }
        f.write_str(": ")?;
        match &self.fault {
            Fault::NotAName => f.write_str("not a valid DNS name"),
            Fault::NoServer => f.write_str("no nameserver to ask"),
            Fault::NoRandomness => f.write_str("the system has no random numbers"),
            Fault::Io(error) => f.write_str(&io_text(error)),
            Fault::TimedOut => f.write_str("i/o timeout"),
            Fault::Garbage => f.write_str("cannot understand what the nameserver sends"),
            Fault::Code(code) => write!(f, "server misbehaving ({code:?})"),
            Fault::NoSuchName => f.write_str("no such host"),
            Fault::NoRecord => f.write_str("the name has no such record"),
            Fault::Referral => f.write_str("the name has no such record there, and the nameserver asks no others"),
        }
    }
}

/// Maximum length of a reply, in bytes. Over TCP, a reply starts with its length in two bytes.
const LEN_MAX: usize = u16::MAX as usize;
/// How long to wait for IPv6 addresses after IPv4 addresses have arrived, and vice versa.
const SECOND_PATIENCE: Duration = Duration::from_millis(500);
/// Maximum number of addresses taken from one reply. A reply has no room for that many, so the limit matters only if
/// many SRV records name the same host: its addresses then count once for each record.
pub(crate) const ADDRESSES_MAX: usize = 4096;

#[cfg(test)]
mod tests;
