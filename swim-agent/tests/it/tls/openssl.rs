//! Files and a client that we did not write.

use std::process::Command;

use super::{agent, all_alive, authority, flags, tls};
use crate::support::{Directory, Finished, run, swim};

fn shell(directory: &Directory, script: &str) -> Finished {
    let mut shell = Command::new("bash");
    shell.args(["-ec", script]).current_dir(directory.path());
    run(shell)
}

/// Two roots, one with an intermediate CA, and members with each kind of key. `pkcs1` has the form of cert-manager's
/// default: an empty subject, no extended key usage, and the chain without its root.
const MAKE: &str = r#"
ec='-newkey ec -pkeyopt ec_paramgen_curve:P-256'
ca='-addext basicConstraints=critical,CA:TRUE -addext keyUsage=critical,keyCertSign,cRLSign'
printf '[req]\ndistinguished_name=dn\n[dn]\n' > req.cnf
req() { openssl req -config req.cnf -x509 -days 2 "$@"; }
req -newkey rsa:2048 -noenc -subj /CN=root-1 $ca -keyout root-1.key -out root-1.crt
req $ec -noenc -subj /CN=root-2 $ca -keyout root-2.key -out root-2.crt
req $ec -noenc -subj /CN=middle $ca -CA root-2.crt -CAkey root-2.key -keyout middle.key -out middle.crt
{ echo '# Both CAs'; openssl x509 -text -in root-1.crt; cat root-2.crt; } | sed 's/$/\r/' > ca.pem
member() { req -key $1-key.pem -CA $2.crt -CAkey $2.key -out $1.pem -addext subjectAltName=critical,DNS:swim "${@:3}"; }
both='-addext extendedKeyUsage=serverAuth,clientAuth'
openssl genrsa -traditional -out pkcs1-key.pem 2048
member pkcs1 middle -subj / -addext keyUsage=critical,digitalSignature,keyEncipherment
cat middle.crt >> pkcs1.pem
openssl genpkey -algorithm RSA -out pkcs8-key.pem
member pkcs8 root-1 -subj /CN=pkcs8 $both
openssl ecparam -genkey -name prime256v1 -out sec1-key.pem
member sec1 middle -subj /CN=sec1 $both
cat middle.crt root-2.crt >> sec1.pem
sed -i 's/$/\r/' sec1.pem sec1-key.pem
openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-384 -out p384-key.pem
member p384 root-2 -subj /CN=p384 $both
openssl pkcs12 -export -in p384.pem -inkey p384-key.pem -passout pass: | openssl pkcs12 -noenc -passin pass: -out one.pem
cp one.pem p384.pem; cp one.pem p384-key.pem
openssl genpkey -algorithm ED25519 -out ed25519-key.pem
member ed25519 root-1 -subj /CN=ed25519 $both

printf '[ca]\ndefault_ca=it\n[it]\ndatabase=index\ncrlnumber=number\ndefault_md=sha256\ndefault_crl_days=2\n' > ca.cnf
touch index; echo 01 > number
list() { openssl ca -config ca.cnf -cert root-1.crt -keyfile root-1.key "$@"; }
list -gencrl -out crl.pem
list -revoke pkcs8.pem
list -gencrl | openssl crl -outform DER -out revoked.crl

openssl pkey -in pkcs8-key.pem -aes256 -passout pass:secret -out locked-key.pem
openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-521 -out p521-key.pem
req -key pkcs8-key.pem -CA root-1.crt -CAkey root-1.key -subj /CN=swim $both -out unnamed.pem
"#;

#[test]
#[ignore = "heavy: needs openssl 3"]
fn its_files_work() {
    let directory = Directory::new("openssl");
    let made = shell(&directory, MAKE);
    assert_eq!(made.code, Some(0), "{made:?}");
    let mut agents = vec![agent("pkcs1", &flags(directory.path(), "pkcs1"), &[])];
    for name in ["sec1", "p384", "ed25519", "pkcs8"] {
        let join = format!("-join={}", agents.last().unwrap().bind);
        agents.push(agent(name, &flags(directory.path(), name), &[&join]));
    }
    all_alive(&agents);
    shell(&directory, "cp revoked.crl crl.pem");
    agents[0].wait_for("EventMemberFailed: pkcs8");
    agents[4].wait_for("Other members refuse this one: its TLS certificate is revoked");

    for (flag, file, expected) in [
        ("key", "locked-key.pem", "the key is encrypted"),
        ("key", "p521-key.pem", "use RSA with 2048 to 4096 bits"),
        ("cert", "unnamed.pem", "lacks the cluster name 'swim'"),
    ] {
        let mut arguments = flags(directory.path(), "pkcs8");
        arguments.retain(|argument| !argument.starts_with("-tls-crl"));
        arguments.push(format!("-tls-{flag}={}", directory.path().join(file).display()));
        let usual = ["agent", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0"];
        let finished = swim(&usual.into_iter().chain(arguments.iter().map(String::as_str)).collect::<Vec<_>>());
        assert!(finished.stdout.contains(expected), "{finished:?}");
    }
}

#[test]
#[ignore = "heavy: needs openssl 3"]
fn it_accepts_ours_and_needs_a_certificate() {
    let ca = authority(&["a", "b", "c"]);
    assert_eq!(tls(ca.path(), &["-revoke", "c"]).code, Some(0));
    let verify = shell(&ca, "openssl verify -x509_strict -crl_check -CAfile ca.pem -CRLfile crl.pem b.pem c.pem");
    assert!(verify.stdout == "b.pem: OK\n" && verify.stderr.contains("certificate revoked"), "{verify:?}");

    assert_eq!(
        shell(&ca, "openssl x509 -text -in b.pem; openssl x509 -text -in ca.pem").stdout.matches("P-256").count(),
        2
    );

    let mut a = agent("a", &flags(ca.path(), "a"), &[]);
    let client = format!("openssl s_client -brief -connect {} -CAfile ca.pem -verify_hostname swim", a.bind);
    let member = shell(&ca, &format!("{client} -verify_return_error -cert b.pem -key b-key.pem"));
    assert!(member.code == Some(0) && member.stderr.contains("Verified peername: swim"), "{member:?}");
    a.members_until(|_| super::metric(&a, "swim_tls_handshakes_total") == 1.0);
    let anonymous = shell(&ca, &format!("{client} -ign_eof"));
    assert!(anonymous.code == Some(1) && anonymous.stderr.contains("alert certificate required"), "{anonymous:?}");
    a.wait_for("this member refused the peer: it has no certificate");
    assert_eq!(shell(&ca, &format!("{client} -tls1_2 -cert b.pem -key b-key.pem")).code, Some(1));
    a.wait_for("the peer and this member share no TLS version or cipher");
}
