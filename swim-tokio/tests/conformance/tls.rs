//! Tests of mutual TLS in the library. The agent's tests have the other runtimes, the logs, and files from `openssl`.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use core::assert_matches;
use core::sync::atomic::{AtomicUsize, Ordering};
use core::time::Duration;
use std::fs;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyIdMethod, KeyPair, RevokedCertParams, SanType, date_time_ymd,
};
use swim_driver::conformance::support::*;
use swim_driver::{Listener as _, Runtime as _};
use swim_tokio::rustls::pki_types::pem::PemObject as _;
use swim_tokio::rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
};
use swim_tokio::rustls::server::WebPkiClientVerifier;
use swim_tokio::rustls::{ClientConfig, RootCertStore, ServerConfig};
use swim_tokio::{Cluster, Options, SeedError, StartError, Status, Tls, TlsMode, Tokio};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

struct Ca(CertifiedIssuer<'static, KeyPair>);

/// A certificate and its key, in PEM.
#[derive(Clone)]
struct Identity(String, String);

impl Ca {
    fn new(name: &str) -> Self {
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name.push(DnType::CommonName, name);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap())
    }

    fn below(&self, name: &str, serial: u64) -> Self {
        let mut parameters = CertificateParams::default();
        (parameters.is_ca, parameters.serial_number) = (IsCa::Ca(BasicConstraints::Unconstrained), Some(serial.into()));
        parameters.distinguished_name.push(DnType::CommonName, name);
        Self(CertifiedIssuer::signed_by(parameters, KeyPair::generate().unwrap(), &self.0).unwrap())
    }

    fn issue(&self, serial: u64) -> Identity {
        self.issue_with(|parameters| parameters.serial_number = Some(serial.into()))
    }

    fn issue_with(&self, change: impl FnOnce(&mut CertificateParams)) -> Identity {
        let (mut parameters, key) = (CertificateParams::new(["swim".into()]).unwrap(), KeyPair::generate().unwrap());
        change(&mut parameters);
        Identity(parameters.signed_by(&key, &self.0).unwrap().pem(), key.serialize_pem())
    }

    fn issue_until(&self, end: SystemTime) -> Identity {
        self.issue_with(|it| it.not_after = date_time_ymd(1970, 1, 1) + end.duration_since(UNIX_EPOCH).unwrap())
    }

    fn revoke(&self, serials: &[u64]) -> String {
        self.revoke_at(serials, None)
    }

    fn revoke_at(&self, serials: &[u64], url: Option<&str>) -> String {
        let point = |url| rcgen::CrlIssuingDistributionPoint { distribution_point: published_at(url), scope: None };
        let (revocation_time, reason_code, invalidity_date) = (date_time_ymd(2020, 1, 1), None, None);
        let revoked = serials.iter().map(|serial| RevokedCertParams {
            serial_number: (*serial).into(),
            revocation_time,
            reason_code,
            invalidity_date,
        });
        let list = CertificateRevocationListParams {
            this_update: revocation_time,
            // A list that is overdue still counts.
            next_update: date_time_ymd(2020, 1, 2),
            crl_number: 1.into(),
            issuing_distribution_point: url.map(point),
            revoked_certs: revoked.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        list.signed_by(&self.0).unwrap().pem().unwrap()
    }

    /// Configurations that trust this CA, and check nothing about their own certificate, which is even optional.
    fn rustls(&self, Identity(cert, key): &Identity, is_shown_by_client: bool) -> (ClientConfig, ServerConfig) {
        let mut roots = RootCertStore::empty();
        roots.add(self.0.der().clone()).unwrap();
        let chain = vec![CertificateDer::from_pem_slice(cert.as_bytes()).unwrap()];
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
        #[allow(deprecated, reason = "it is the provider of the feature")]
        let provider = Arc::new(swim_tokio::rustls::crypto::ring::default_provider());
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots.clone()), provider.clone());
        let server = ServerConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions();
        let server = server.unwrap().with_client_cert_verifier(verifier.allow_unauthenticated().build().unwrap());
        let client = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let client = client.unwrap().with_root_certificates(roots);
        let client = match is_shown_by_client {
            true => client.with_client_auth_cert(chain.clone(), key.clone_key()).unwrap(),
            false => client.with_no_client_auth(),
        };
        (client, server.with_single_cert(chain, key).unwrap())
    }

    fn unchecked(&self, identity: &Identity, is_shown_by_client: bool) -> Tls {
        let (client, server) = self.rustls(identity, is_shown_by_client);
        Tls::from_rustls(client, server)
    }
}

/// The files of one member.
struct Files(tempfile::TempDir);

impl Files {
    fn new(ca: &Ca, identity: &Identity) -> Self {
        let files = Self(tempfile::tempdir().unwrap());
        files.write("ca", &ca.0.pem());
        files.write("crl", &ca.revoke(&[]));
        files.show(identity);
        files
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), text).unwrap();
    }

    fn show(&self, Identity(cert, key): &Identity) {
        self.write("cert", cert);
        self.write("key", key);
    }

    fn tls(&self) -> Tls {
        Tls::new(self.0.path().join("ca"), self.0.path().join("cert"), self.0.path().join("key"))
            .crl(self.0.path().join("crl"))
    }
}

fn with(name: &str, tls: Option<Tls>) -> Options {
    Options { tls, ..options(name) }
}

async fn member(name: &str, tls: Tls) -> Cluster {
    start_with(with(name, Some(tls))).await
}

async fn refusal(joiner: Option<Tls>, seed: &Cluster) -> String {
    let joiner: Cluster = start_with(with("joiner", joiner)).await;
    let error = within("join", joiner.join(&[address(seed)])).await.expect_err("the join is refused");
    let SeedError::Tls(text) = &error.failed[0].error else { panic!("{error}") };
    assert!(seed.member(b"joiner").is_none());
    text.clone()
}

fn published_at(url: &str) -> rcgen::CrlDistributionPoint {
    rcgen::CrlDistributionPoint { uris: vec![url.into()] }
}

/// Whether a member with these settings accepts the identity. The verdict must not depend on who dials.
async fn accepts(tls: Tls, ca: &Ca, identity: &Identity) -> bool {
    let (judge, peer) = (member("judge", tls).await, member("peer", ca.unchecked(identity, true)).await);
    let as_server = within("join", judge.join(&[address(&peer)])).await.is_ok();
    assert_eq!(within("join", peer.join(&[address(&judge)])).await.is_ok(), as_server);
    as_server
}

#[tokio::test]
async fn patterns_and_uris_decide_who_is_a_member() {
    let ca = Ca::new("ours");
    let issue = |ca: &Ca, names: &str| {
        let name =
            |name: &str| if name.contains(':') { SanType::URI } else { SanType::DnsName }(name.try_into().unwrap());
        ca.issue_with(|it| it.subject_alt_names = names.split_whitespace().map(name).collect())
    };
    let files = Files::new(&ca, &issue(&ca, "swim server.example"));
    let tls = || files.tls().name("server.example, *.db.example,spiffe://example/db");
    for names in ["server.example", "a.db.example", "x.example A.DB.example", "*.db.example", "spiffe://example/db"] {
        assert!(accepts(tls(), &ca, &issue(&ca, names)).await, "{names}");
        assert!(!accepts(tls(), &ca, &issue(&Ca::new("ours"), names)).await, "{names}");
    }
    #[rustfmt::skip]
    let strangers = [
        "", "swim", "db.example", ".db.example", "a.b.db.example", "adb.example", "a.xdb.example", "a.db.example.org",
        "https://a.db.example", "spiffe://example", "spiffe://example/db/", "spiffe://example/dbx",
        "spiffe://example/DB", "spiffe://example/*", "spiffe://example/db spiffe://example/web",
    ];
    for names in strangers {
        assert!(!accepts(tls(), &ca, &issue(&ca, names)).await, "{names}");
    }
    for name in ["", "swim,", "*", "*.", "*.*.example", "a*.example", "a.*.example", "spiffe://", "spiffe://a/*", "a:1"]
    {
        let error = Cluster::start(with("a", Some(files.tls().name(name)))).await.unwrap_err();
        assert!(error.to_string().contains("not a DNS name"), "{name}: {error}");
    }
}

#[tokio::test]
async fn every_list_of_a_ca_counts() {
    const RANDOM: u64 = 0x7123_4567_89ab_cdef;
    let (old, new) = (Ca::new("ours"), Ca::new("ours"));
    let files = Files::new(&old, &old.issue(1));
    files.write("ca", &(old.0.pem() + &new.0.pem()));
    let many: Vec<_> = (1000..6000).rev().collect();
    let parts =
        old.revoke_at(&[2], Some("http://moved.example/1")) + &old.revoke_at(&many, Some("http://moved.example/2"));
    files.write("crl", &(new.revoke(&[1, 3, RANDOM]) + &parts));
    for (ca, serials, is_member) in
        [(&old, &[3, 4][..], true), (&old, &[2, 1000, 5999, RANDOM], false), (&new, &[2], true), (&new, &[3], false)]
    {
        for serial in serials {
            let identity = ca.issue_with(|it| {
                it.serial_number = Some((*serial).into());
                it.crl_distribution_points = vec![published_at("http://pki.example/1")];
            });
            assert_eq!(accepts(files.tls(), &old, &identity).await, is_member, "{serial}");
        }
    }
}

#[tokio::test]
async fn a_long_list_is_verified_once() {
    static LONG: AtomicUsize = AtomicUsize::new(0);
    #[derive(Debug)]
    struct Counting(&'static dyn SignatureVerificationAlgorithm);
    impl SignatureVerificationAlgorithm for Counting {
        fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
            LONG.fetch_add(usize::from(message.len() > 10_000), Ordering::Relaxed);
            self.0.verify_signature(key, message, signature)
        }
        fn public_key_alg_id(&self) -> AlgorithmIdentifier {
            self.0.public_key_alg_id()
        }
        fn signature_alg_id(&self) -> AlgorithmIdentifier {
            self.0.signature_alg_id()
        }
    }
    #[allow(deprecated, reason = "it is the provider of the feature")]
    let mut provider = swim_tokio::rustls::crypto::ring::default_provider();
    let all = &mut provider.signature_verification_algorithms.all;
    *all = all.iter().map(|it| &*Box::leak(Box::new(Counting(*it))) as _).collect::<Vec<_>>().leak();
    let ca = Ca::new("ours");
    let files = Files::new(&ca, &ca.issue(1));
    files.write("crl", &ca.revoke(&(1000..3000).collect::<Vec<_>>()));
    let tls = files.tls().provider(Arc::new(provider));
    for (serial, is_member) in [(2, true), (1000, false)] {
        assert_eq!(accepts(tls.clone(), &ca, &ca.issue(serial)).await, is_member);
        assert_eq!(LONG.swap(0, Ordering::Relaxed), 1);
    }
}

fn in_2001() -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(1_000_000_000)
}

#[tokio::test]
async fn each_refusal_says_which_side_refused_what() {
    let (ca, other) = (Ca::new("ours"), Ca::new("other"));
    let files = Files::new(&ca, &ca.issue(1));
    files.write("crl", &ca.revoke(&[2]));
    let seed = member("seed", files.tls()).await;
    let misnamed = ca.issue_with(|it| *it = CertificateParams::new(["web.example".into()]).unwrap());
    let early = ca.issue_with(|it| it.not_before = date_time_ymd(4000, 1, 1));
    for (identity, by_peer, by_us) in [
        (other.issue(1), "is from a CA that the peer does not know", "is from an unknown CA, or"),
        (Ca::new("ours").issue(1), "is from a CA that the peer does not know", "is from an unknown CA with"),
        (ca.issue_until(in_2001()), "has expired", "expired at 2001-09-09T01:46:40Z"),
        (early, "has expired, or is not valid yet", "is not valid before 4000-01-01"),
        (ca.issue(2), "is revoked", "is revoked"),
        (misnamed, "lacks the peer's cluster name", "lacks the cluster name 'swim'; its subject alternative names are"),
    ] {
        let bad = member("bad", ca.unchecked(&identity, true)).await;
        let text = refusal(Some(ca.unchecked(&identity, true)), &seed).await;
        assert!(text.starts_with(&format!("the peer refused this member's certificate: it {by_peer}")), "{text}");
        let text = refusal(Some(files.tls()), &bad).await;
        eventually("the other side learns of it", || bad.tls_stats().unwrap().refusals > 0).await;
        assert!(text.starts_with(&format!("this member refused the peer's certificate: it {by_us}")), "{text}");

        let own = Files::new(&ca, &identity);
        own.write("crl", &ca.revoke(&[2]));
        let Err(StartError::Tls(error)) = Cluster::start(with("own", Some(own.tls()))).await else { panic!("{by_us}") };
        assert!(error.to_string().contains(&format!(": the certificate {by_us}")), "{error}");
    }
    let anonymous = ca.unchecked(&ca.issue(3), false);
    assert_eq!(refusal(Some(anonymous), &seed).await, "the peer refused this member, which sent no certificate");
    assert_eq!(refusal(None, &seed).await, "the peer accepts only TLS, but this member connected without it");
    let plain: Cluster = start_with(options("plain")).await;
    assert!(refusal(Some(files.tls()), &plain).await.contains("it runs without TLS"));
    let stats = seed.tls_stats().unwrap();
    assert!(stats.refusals >= 7 && (stats.handshakes, stats.plain_connections) == (0, 0), "{stats:?}");
}

#[tokio::test]
async fn files_that_cannot_work_are_refused_at_the_start() {
    let ca = Ca::new("ours");
    let good = ca.issue(1);
    let only_server = ca.issue_with(|it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]);
    let authority = ca.issue_with(|it| it.is_ca = IsCa::Ca(BasicConstraints::Unconstrained));
    for (changes, expected) in [
        (vec![("key", ca.issue(2).1)], "key: the key does not belong to the first certificate"),
        (vec![("key", good.0.clone())], "key: it has no private key in PEM format"),
        (vec![("cert", only_server.0), ("key", only_server.1)], "cert: the certificate needs both extended key usages"),
        (vec![("cert", authority.0), ("key", authority.1)], "cert: the certificate is a CA certificate"),
        (vec![("crl", String::new())], "crl: it has no revocation list"),
        (vec![("crl", Ca::new("ours").revoke(&[]))], "crl: the certificate cannot be checked against its CA's CRL"),
    ] {
        let files = Files::new(&ca, &good);
        changes.iter().for_each(|(name, text)| files.write(name, text));
        let error = Cluster::start(with("a", Some(files.tls()))).await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    let files = Files::new(&ca, &good);
    let error = Cluster::start(with("a", Some(files.tls().name("10.0.0.1")))).await.unwrap_err();
    assert_eq!(error.to_string(), r#"cannot use TLS: the cluster name "10.0.0.1" is not a DNS name"#);
    let mut options = with("a", Some(files.tls().mode(TlsMode::Accept)));
    options.config.wire.codec = swim_tokio::swim_core::Codec::Serf;
    assert_matches!(Cluster::start(options).await, Err(StartError::Tls(_)));
}

#[tokio::test]
async fn a_revoked_ca_in_the_bundle_is_no_anchor() {
    let root = Ca::new("root");
    let middle = root.below("middle", 7);
    let files = Files::new(&root, &root.issue(1));
    files.write("ca", &(root.0.pem() + &middle.0.pem()));
    let (a, joiner) = (member("a", files.tls()).await, root.unchecked(&middle.issue(1), true));
    meet(&a, &member("b", joiner.clone()).await).await;
    files.write("crl", &root.revoke(&[7]));
    a.reload_tls().await.unwrap();
    assert!(refusal(Some(joiner), &a).await.starts_with("the peer refused this member's certificate"));
}

#[tokio::test]
async fn a_reload_drops_a_list_only_with_a_ca() {
    let (root, other, added) = (Ca::new("root"), Ca::new("other"), Ca::new("added"));
    let middle = other.below("middle", 7);
    let bundle = |cas: &[&Ca]| String::from_iter(cas.iter().map(|ca| ca.0.pem()));
    let files = Files::new(&root, &root.issue(1));
    for (dropped, cas, is_accepted) in [
        (&middle, &[&root, &other][..], false),
        (&middle, &[&root, &other, &added], false),
        (&middle, &[&root], true),
        (&other, &[&root, &other, &added], false),
        (&other, &[&root], true),
    ] {
        files.write("ca", &bundle(&[&root, &other]));
        files.write("crl", &(root.revoke(&[2]) + &dropped.revoke(&[3])));
        let a = member("a", files.tls()).await;
        files.write("ca", &bundle(cas));
        files.write("crl", &root.revoke(&[2]));
        assert_eq!(a.reload_tls().await.is_ok(), is_accepted, "{} CAs", cas.len());
    }
}

#[tokio::test]
async fn no_ca_below_a_revoked_one_is_an_anchor() {
    let root = Ca::new("root");
    let (region, successor) = (root.below("region", 7), root.below("region", 8));
    let (site, other) = (region.below("site", 1), successor.below("other", 1));
    let rack = site.below("rack", 1);
    let files = Files::new(&root, &root.issue(1));
    files.write("ca", &[&rack, &site, &region, &root, &successor, &other].map(|ca| ca.0.pem()).concat());
    files.write("crl", &root.revoke(&[7]));
    for (ca, is_member) in [(&site, false), (&rack, false), (&other, true)] {
        assert_eq!(accepts(files.tls(), &root, &ca.issue(2)).await, is_member);
    }
}

#[tokio::test]
async fn a_list_applies_if_its_name_or_its_signature_fits() {
    let (old, new, unknown) = (Ca::new("ours"), Ca::new("ours"), Ca::new("ours"));
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name.push(DnType::CommonName, rcgen::DnValue::PrintableString("ours".try_into().unwrap()));
    let key = KeyPair::from_pem(&old.0.key().serialize_pem()).unwrap();
    let encoded_otherwise = Ca(CertifiedIssuer::self_signed(parameters, key).unwrap());
    let files = Files::new(&old, &old.issue(1));
    files.write("ca", &(old.0.pem() + &new.0.pem()));
    for (lists, is_member) in [
        (new.revoke(&[2]), false),
        (old.revoke(&[]) + &unknown.revoke(&[2]), false),
        (encoded_otherwise.revoke(&[2]), false),
        (Ca::new("theirs").revoke(&[2]), true),
    ] {
        files.write("crl", &lists);
        assert_eq!(accepts(files.tls(), &old, &old.issue(2)).await, is_member);
    }
}

#[tokio::test]
async fn a_programs_own_configuration_still_requires_a_certificate() {
    let ca = Ca::new("ours");
    let seed = member("seed", ca.unchecked(&ca.issue(1), true)).await;
    let anonymous = member("anonymous", ca.unchecked(&ca.issue(2), false)).await;
    within("join", anonymous.join(&[address(&seed)])).await.unwrap_err();
    assert!(seed.members().len() == 1 && seed.tls_stats().unwrap().refusals > 0);

    let b = member("b", ca.unchecked(&ca.issue(3), true)).await;
    meet(&seed, &b).await;
    reaches(&seed, b"b").await;
    let before = seed.tls_stats().unwrap().handshakes;
    seed.reload_tls().await.unwrap();
    eventually("the peer is verified again", || seed.tls_stats().unwrap().handshakes > before).await;
    reaches(&seed, b"b").await;
}

#[tokio::test]
#[ignore = "alone: the members must meet before a real certificate expires"]
async fn a_connection_ends_with_its_certificate() {
    let (ca, end) = (Ca::new("ours"), SystemTime::now() + Duration::from_secs(4));
    let all = [ca.issue(1), ca.issue_until(end), ca.issue_until(end)];
    let files = all.map(|identity| Files::new(&ca, &identity));
    let (a, renewed) = (member("a", files[0].tls()).await, member("renewed", files[1].tls()).await);
    let expired = member("expired", files[2].tls()).await;
    meet(&a, &renewed).await;
    meet(&a, &expired).await;
    reaches(&a, b"renewed").await;
    let expires = expired.tls_stats().unwrap().expires.unwrap();
    assert!(end.duration_since(expires).unwrap() < Duration::from_secs(1));
    files[1].show(&ca.issue(2));
    renewed.reload_tls().await.unwrap();
    eventually("the expired member is out", || status(&a, "expired") == Some(Status::Failed)).await;
    reaches(&a, b"renewed").await;
    assert_eq!(a.stats().member_failures, 1);
}

#[tokio::test]
async fn a_bad_file_keeps_its_content_and_holds_back_no_other() {
    let ca = Ca::new("ours");
    let (files, of_b) = (Files::new(&ca, &ca.issue(1)), Files::new(&ca, &ca.issue(2)));
    let (a, b) = (member("a", files.tls()).await, member("b", of_b.tls()).await);
    meet(&a, &b).await;
    files.write("ca", &Ca::new("unrelated").0.pem());
    assert!(a.reload_tls().await.unwrap_err().to_string().contains("unknown CA"));
    files.write("cert", "-----BEGIN CERTIFICATE-----\nMII");
    files.write("crl", &ca.revoke(&[2]));
    assert!(a.reload_tls().await.unwrap_err().to_string().contains("damaged or incomplete"));
    eventually("the revoked member is out", || status(&a, "b") == Some(Status::Failed)).await;

    fs::remove_file(files.0.path().join("crl")).unwrap();
    a.reload_tls().await.unwrap_err();
    assert_eq!(refusal(Some(of_b.tls()), &a).await, "the peer refused this member's certificate: it is revoked");
    of_b.show(&ca.issue(3));
    meet(&a, &member("c", of_b.tls()).await).await;
    assert!(a.tls_stats().unwrap().reload_errors >= 3);
}

/// Kubernetes updates a mounted secret by replacing the link `..data`, through which the links of all files lead.
#[cfg(unix)]
#[tokio::test]
async fn swapped_links_are_followed_without_a_call() {
    use std::os::unix::fs::symlink;
    let (ca, end) = (Ca::new("ours"), UNIX_EPOCH + Duration::from_secs(40_000_000_000));
    let (old, new) = (Files::new(&ca, &ca.issue(1)), Files::new(&ca, &ca.issue_until(end)));
    let mount = Files::new(&ca, &ca.issue(2));
    symlink(&old.0, mount.0.path().join("..data")).unwrap();
    for name in ["ca", "crl", "cert", "key"] {
        fs::remove_file(mount.0.path().join(name)).unwrap();
        symlink(format!("..data/{name}"), mount.0.path().join(name)).unwrap();
    }
    let a = member("a", mount.tls()).await;
    symlink(&new.0, mount.0.path().join("..data_tmp")).unwrap();
    fs::rename(mount.0.path().join("..data_tmp"), mount.0.path().join("..data")).unwrap();
    eventually("the new certificate is used", || a.tls_stats().unwrap().expires == Some(end)).await;
    assert_eq!(a.tls_stats().unwrap().reload_errors, 0);
}

/// The stranger has an address of its own. It holds more connections than there are places, half of them silent and
/// half in a handshake, and replaces each one that is closed.
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "alone: needs the machine for itself, 127.0.0.99, and 600 open files"]
async fn strangers_lock_nobody_out() {
    async fn occupy(seed: core::net::SocketAddr, first: &[u8]) -> std::io::Result<TcpStream> {
        let socket = tokio::net::TcpSocket::new_v4()?;
        socket.bind(([127, 0, 0, 99], 0).into())?;
        let mut stream = socket.connect(seed).await?;
        stream.write_all(first).await?;
        stream.read_to_end(&mut Vec::new()).await.map(|_| stream)
    }
    let ca = Ca::new("ours");
    let files = Files::new(&ca, &ca.issue(1));
    let (seed, mut hello) = (member("seed", files.tls()).await, Vec::new());
    let client = Arc::new(ca.rustls(&ca.issue(2), false).0);
    let connection = swim_tokio::rustls::ClientConnection::new(client, "swim".try_into().unwrap());
    connection.unwrap().write_tls(&mut hello).unwrap();
    let mut flood = tokio::task::JoinSet::new();
    for n in 0..280 {
        let (address, first) = (seed.bound_address(), if n % 2 == 0 { hello.clone() } else { Vec::new() });
        flood.spawn(async move {
            for _ in 0..200 {
                let _ = occupy(address, &first).await;
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        });
    }
    eventually("the places are taken", || seed.tls_stats().unwrap().handshakes_dropped > 100).await;
    for name in ["b", "c", "d"] {
        let joiner = member(name, files.tls()).await;
        meet(&seed, &joiner).await;
        reaches(&seed, name.as_bytes()).await;
        within("leave", joiner.leave()).await.unwrap();
    }
    assert_eq!(seed.stats().member_failures, 0);
}

#[tokio::test]
async fn a_handshake_has_a_deadline() {
    let ca = Ca::new("ours");
    let mut options = with("a", Some(ca.unchecked(&ca.issue(1), true)));
    options.config.swim.stream_timeout = Duration::from_millis(200);
    let a: Cluster = start_with(options).await;
    let mut stream = TcpStream::connect(a.bound_address()).await.unwrap();
    stream.write_all(&[22, 3, 1, 1]).await.unwrap();
    assert_eq!(within("the end", stream.read(&mut [0])).await.unwrap(), 0);
    assert_eq!(a.tls_stats().unwrap().handshakes_dropped, 1);
}

#[tokio::test]
async fn the_streams_of_a_member_without_sockets_have_tls() {
    let ca = Ca::new("ours");
    let runtime = Tokio::current().unwrap();
    let (mut listener, bind) = runtime.listen(loopback()).await.unwrap();
    let options = Options { bind, ..with("a", Some(ca.unchecked(&ca.issue(1), true))) };
    let dial = |peer| async move { Tokio::current()?.connect(peer).await };
    let a = Cluster::start_without_sockets(runtime, options, dial).await.unwrap();
    let served = a.clone();
    tokio::spawn(async move {
        while let Ok((stream, from)) = listener.accept().await {
            served.accept_stream(stream, from);
        }
    });
    assert!(refusal(None, &a).await.contains("only TLS"));
    let b = member("b", ca.unchecked(&ca.issue(2), true)).await;
    join(&a, &b).await;
    join(&b, &a).await;
}
