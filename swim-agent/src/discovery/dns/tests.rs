use core::net::{Ipv4Addr, Ipv6Addr};

use hickory_resolver::proto::op::{Message, Query};
use hickory_resolver::proto::rr::rdata::{NS, SRV};
use hickory_resolver::proto::rr::{Record, RecordType};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, UdpSocket};

use super::*;

/// Returns the reply to a query. The `bool` tells whether the query came over TCP. `None` means that the server does
/// not reply.
type Answer = fn(&Message, bool) -> Option<Vec<u8>>;

/// Starts a nameserver on a free port of the loopback interface. It runs until the test ends.
async fn start(answer: Answer) -> SocketAddr {
    let (udp, tcp) = loop {
        let udp = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        if let Ok(tcp) = TcpListener::bind(udp.local_addr().unwrap()).await {
            break (udp, tcp);
        }
    };
    let address = udp.local_addr().unwrap();
    tokio::spawn(async move {
        let mut query = [0; 512];
        while let Ok((len, from)) = udp.recv_from(&mut query).await {
            if let Some(reply) = answer(&Message::from_vec(&query[..len]).unwrap(), false) {
                udp.send_to(&reply, from).await.unwrap();
            }
        }
    });
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = tcp.accept().await {
            tokio::spawn(async move {
                while let Ok(len) = stream.read_u16().await {
                    let mut query = vec![0; len.into()];
                    stream.read_exact(&mut query).await.unwrap();
                    if let Some(reply) = answer(&Message::from_vec(&query).unwrap(), true) {
                        stream.write_u16(reply.len().try_into().unwrap()).await.unwrap();
                        stream.write_all(&reply).await.unwrap();
                    }
                }
            });
        }
    });
    address
}

/// Starts one nameserver for each of `answers`.
async fn nameservers(answers: &[Answer], search: &[&str]) -> Nameservers {
    let mut config = ResolverConfig::from_parts(None, search.iter().copied().map(name).collect(), Vec::new());
    for answer in answers {
        config.add_name_server(udp_and_tcp(&start(*answer).await));
    }
    let mut options = ResolverOpts::default();
    options.timeout = PATIENCE;
    options.ndots = 5;
    Nameservers::new(config, options).unwrap()
}

async fn found(answers: &[Answer]) -> Result<Vec<Service>, LookupError> {
    nameservers(answers, &[]).await.services(NAME).await
}

fn name(text: &str) -> Name {
    Name::from_ascii(text).unwrap()
}

fn empty(query: &Message, code: ResponseCode) -> Message {
    let mut reply = Message::error_msg(query.id, query.op_code, code);
    reply.add_queries(query.queries.clone());
    reply
}

fn error(query: &Message, code: ResponseCode) -> Option<Vec<u8>> {
    empty(query, code).to_vec().ok()
}

/// A reply with `targets` SRV records and the addresses of their targets.
fn reply(query: &Message, targets: u16) -> Option<Vec<u8>> {
    let mut reply = empty(query, ResponseCode::NoError);
    for port in 1..=targets {
        let host = name(&format!("host-{port}.example.org."));
        let service = RData::SRV(SRV::new(1, 1, port, host.clone()));
        reply.add_answer(Record::from_rdata(query.queries[0].name().clone(), 3600, service));
        reply.add_additional(Record::from_rdata(host, 3600, Ipv4Addr::LOCALHOST.into()));
    }
    reply.to_vec().ok()
}

fn truncated(query: &Message, len: usize) -> Option<Vec<u8>> {
    let mut reply = reply(query, 3)?;
    reply[2] |= 2;
    reply.truncate(len);
    Some(reply)
}

const NAME: &str = "_serf._tcp.example.org.";

#[tokio::test]
async fn a_truncated_reply_leads_to_tcp() {
    let whole: Answer = |query, tcp| if tcp { reply(query, 600) } else { truncated(query, 512) };
    let within_a_record: Answer = |query, tcp| if tcp { reply(query, 600) } else { truncated(query, 50) };
    for cut in [whole, within_a_record] {
        let services = found(&[cut]).await.unwrap();
        assert_eq!(services.len(), 600);
        assert!(services.iter().all(|service| service.addresses.len() == 1));
    }
}

/// If a nameserver fails, or only refers to others, the next one is asked. Only a silent one loses its place.
#[tokio::test]
async fn the_next_nameserver_is_asked() {
    const BAD: [Answer; 5] = [
        |query, _| {
            let mut reply = empty(query, ResponseCode::NoError);
            reply.add_authority(Record::from_rdata(name("org."), 1, RData::NS(NS(name("ns.example.")))));
            reply.to_vec().ok()
        },
        |query, _| error(query, ResponseCode::Refused),
        |query, _| error(query, ResponseCode::ServFail),
        |query, tcp| if tcp { None } else { truncated(query, 512) },
        |_, _| None,
    ];
    for (n, (bad, is_silent)) in BAD.into_iter().zip([false, false, false, true, true]).enumerate() {
        let mut nameservers = nameservers(&[bad, |query, _| reply(query, 1)], &[]).await;
        let good = nameservers.resolvers[1].0;
        assert_eq!(nameservers.services(NAME).await.unwrap().len(), 1, "{n}");
        assert_eq!(nameservers.resolvers[0].0 == good, is_silent, "{n}");
    }
}

/// The first nameserver decides whether a name exists, as it does for glibc.
#[tokio::test]
async fn the_order_of_the_nameservers_counts() {
    let knows: Answer = |query, _| reply(query, 1);
    let denies: [Answer; 2] = [|query, _| reply(query, 0), |query, _| error(query, ResponseCode::NXDomain)];
    for denies in denies {
        assert!(found(&[denies, knows]).await.unwrap_err().is_absence());
        assert_eq!(found(&[knows, denies]).await.unwrap().len(), 1);
    }
}

#[tokio::test]
async fn a_public_nameserver_does_not_deny_a_private_name() {
    fn private(query: &Message) -> Option<Vec<u8>> {
        reply(query, 1).filter(|_| *query.queries[0].name() == name("_serf._tcp.web.corp."))
    }
    let first: [Answer; 2] =
        [|query, _| private(query), |query, _| private(query).or_else(|| error(query, ResponseCode::Refused))];
    for first in first {
        let mut both = nameservers(&[first, |query, _| error(query, ResponseCode::NXDomain)], &["corp"]).await;
        assert_eq!(both.services("_serf._tcp.web").await.unwrap().len(), 1);
    }
}

#[tokio::test]
async fn a_failure_is_no_absence() {
    let error = found(&[|query, tcp| if tcp { None } else { error(query, ResponseCode::ServFail) }]).await.unwrap_err();
    assert!(!error.is_absence() && error.to_string().ends_with("server misbehaving (Server Failure)"), "{error}");
}

#[tokio::test]
async fn the_search_goes_on_after_a_failure() {
    let particular: Answer = |query, _| match &*query.queries[0].name().to_ascii() {
        NAME => reply(query, 1),
        "_serf._tcp.example.silent." => None,
        _ => error(query, ResponseCode::ServFail),
    };
    let mut nameservers = nameservers(&[particular], &["corp.example", ".", "silent", "org"]).await;
    assert_eq!(nameservers.services("_serf._tcp.example").await.unwrap().len(), 1);
}

/// In either order, a name that does not exist must not hide that the lookup of another has failed.
#[tokio::test]
async fn a_failure_within_a_search_is_no_absence() {
    const LONG: &str = "_serf._tcp.a.b.example.org";
    fn by_domain(query: &Message, code: ResponseCode, in_domain: ResponseCode) -> Option<Vec<u8>> {
        error(query, if name("corp.").zone_of(query.queries[0].name()) { in_domain } else { code })
    }
    let fails: Answer = |query, _| by_domain(query, ResponseCode::ServFail, ResponseCode::NXDomain);
    let denies: Answer = |query, _| by_domain(query, ResponseCode::NXDomain, ResponseCode::Refused);
    let fails_later: Answer = |query, _| by_domain(query, ResponseCode::NXDomain, ResponseCode::ServFail);
    for (answer, is_absence) in [(fails, false), (fails_later, false), (denies, true)] {
        let error = nameservers(&[answer], &["corp"]).await.services(LONG).await.unwrap_err();
        assert_eq!(error.is_absence(), is_absence, "{error}");
    }
    let error = nameservers(&[fails_later], &["corp"]).await.services(LONG).await.unwrap_err();
    assert!(error.to_string().starts_with(&format!(" as {LONG}.corp. on ")), "{error}");
    let mut both = nameservers(&[fails, |query, _| reply(query, 1)], &["corp"]).await;
    assert_eq!(both.services(LONG).await.unwrap().len(), 1);
}

/// The addresses of one family are returned even if the server has none of the other family, or never answers.
#[tokio::test]
async fn addresses_of_both_families() {
    const V4: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
    const V6: IpAddr = IpAddr::V6(Ipv6Addr::LOCALHOST);
    let hosts: Answer = |query, _| {
        let question = &query.queries[0];
        let ip = match (&*question.name().to_ascii(), question.query_type()) {
            ("both." | "silent." | "v4.", RecordType::A) => V4,
            ("both." | "v6.", RecordType::AAAA) => V6,
            ("silent.", _) => return None,
            _ => return reply(query, 0),
        };
        let mut reply = empty(query, ResponseCode::NoError);
        reply.add_answer(Record::from_rdata(question.name().clone(), 1, ip.into())).to_vec().ok()
    };
    let nameservers = nameservers(&[hosts], &[]).await;
    for (host, expected) in [("both.", &[V4, V6][..]), ("silent.", &[V4]), ("v4.", &[V4]), ("v6.", &[V6])] {
        assert_eq!(nameservers.addresses(&name(host)).await.unwrap(), expected, "{host}");
    }
    assert!(nameservers.addresses(&name("nobody.")).await.unwrap_err().is_absence());
}

fn services_of(records: impl IntoIterator<Item = RData>) -> Vec<Service> {
    let records = records.into_iter().map(|data| Record::from_rdata(name("a."), 1, data));
    services(&Lookup::new_with_max_ttl(Query::new(), records))
}

#[test]
fn targets_are_sorted() {
    let records = [(2, 9, 4, "a."), (1, 1, 3, "B."), (1, 1, 2, "a."), (1, 5, 1, "c.")];
    let records =
        records.map(|(priority, weight, port, host)| RData::SRV(SRV::new(priority, weight, port, name(host))));
    assert_eq!(Vec::from_iter(services_of(records).iter().map(|service| service.port)), [1, 2, 3, 4]);
}

/// If many records name the same host, its addresses are repeated only up to a limit.
#[test]
fn addresses_are_bounded() {
    let pair = |n: u16| [RData::SRV(SRV::new(1, 1, n, name("A."))), Ipv4Addr::from_bits(n.into()).into()];
    let services = services_of((0..100).flat_map(pair));
    assert_eq!(services.len(), 100);
    assert_eq!(services.iter().map(|service| service.addresses.len()).sum::<usize>(), ADDRESSES_MAX);
}
