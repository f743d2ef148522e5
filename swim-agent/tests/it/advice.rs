//! The line of advice that follows the errors for common mistakes.

use std::io::Write;
use std::net::TcpListener;
use std::thread;

use crate::support::{Agent, Directory, NO_AGENT, TOKEN, reserved, run, serf_command, swim};

#[test]
fn without_an_agent() {
    let rpc = format!("-rpc-addr={}", reserved());
    for command in [&["members"][..], &["ready", "-timeout=0s"]] {
        let said = swim(&[command, &[&rpc]].concat()).stdout;
        assert!(said.ends_with(&format!("connection refused\n{NO_AGENT}\n")), "{said}");
    }
    let json = swim(&["ready", "-timeout=0s", "-format=json", &rpc]).stdout;
    assert!(json.contains("connection refused\""), "{json}");
    assert_eq!(swim(&["members", "-rpc-addr=127.0.0.1"]).stdout.lines().count(), 1);
    assert_eq!(run(serf_command(&["members", &rpc])).stdout.lines().count(), 1);
}

#[test]
fn with_the_two_ports_mixed_up() {
    let agent = Agent::start("a", &[]);
    // With TLS, the gossip port answers with an alert.
    let with_tls = TcpListener::bind("127.0.0.1:0").unwrap();
    let addresses = [agent.bind, with_tls.local_addr().unwrap()];
    let alert = thread::spawn(move || {
        let (mut stream, _) = with_tls.accept().unwrap();
        stream.write_all(&[21, 3, 3, 0, 2, 2, 50]).unwrap();
        stream
    });
    for address in addresses {
        let said = swim(&["members", &format!("-rpc-addr={address}")]).stdout;
        assert!(said.contains("\nCheck that -rpc-addr names the agent's RPC port"), "{said}");
    }
    alert.join().unwrap();

    let said = agent.swim("join", &[&agent.rpc.to_string()]).stdout;
    assert!(said.contains("is its gossip port"), "{said}");
}

#[test]
fn without_any_key() {
    let agent = Agent::start("a", &[]);
    let rpc = format!("-rpc-addr={}", agent.rpc);
    for flag in ["-list", "-install=T9jncgl9mbLus+baTTa7q7nPSUrXwbDi2dhbtqir37s="] {
        let said = swim(&["keys", &rpc, flag]).stdout;
        assert!(said.ends_with("follow 'Turning on encryption' in docs/security.md\n"), "{said}");
        let terse = run(serf_command(&["keys", &rpc, flag])).stdout;
        assert!(terse.ends_with("nodes reported failure\n"), "{terse}");
    }
}

#[test]
fn without_the_token() {
    let agent = Agent::start("a", &[TOKEN]);
    let rpc = format!("-rpc-addr={}", agent.rpc);
    let calls = "event e,force-leave b,get,info,join 127.0.0.1:1,keys -list,keys -install=KEY,keys -use=KEY,leader e,\
                 leave,members,members -watch,monitor,query q,reachability,ready -timeout=0s,record unused,rtt a,\
                 set k v,tags -set=k=v,watch,why,wire";
    for call in calls.replace("KEY", "T9jncgl9mbLus+baTTa7q7nPSUrXwbDi2dhbtqir37s=").split(',') {
        let words = Vec::from_iter(call.split(' '));
        let said = swim(&[&[words[0], &rpc], &words[1..]].concat());
        assert!(said.stdout.ends_with("\nPass -rpc-auth, or set SERF_RPC_AUTH\n"), "{call}: {said:?}");
    }
}

#[test]
fn a_typo_is_named_after_the_help() {
    #[rustfmt::skip]
    let table: [(&[&str], &str); 8] = [
        (&["memebrs"],                "Unknown command 'memebrs' (did you mean 'members'?)"),
        (&["help", "memebrs"],        "Unknown command 'memebrs' (did you mean 'members'?)"),
        (&["bogus"],                  "Unknown command 'bogus'"),
        (&["stop"],                   "Unknown command 'stop'"),
        (&["agent", "-rpc-auth=x"],   "flag provided but not defined: -rpc-auth"),
        (&["rpc-auth=hush"],          "Unknown command 'rpc-auth=...'"),
        (&["agent", "-retry-jion=a"], "flag provided but not defined: -retry-jion (did you mean '-retry-join'?)"),
        (&["agent", "-node"],         "flag needs an argument: -node"),
    ];
    for (arguments, last) in table {
        let said = swim(arguments).stderr;
        assert!(said.ends_with(&format!("\n{last}\n")), "{said}");
    }
}

#[test]
fn the_value_of_a_flag_is_not_named_as_a_command() {
    for arguments in [["-rpc-auth", "hush", "members"], ["help", "-rpc-auth", "hush"]] {
        let said = swim(&arguments).stderr;
        assert!(said.starts_with("Usage: ") && !said.contains("hush"), "{said}");
    }
}

#[test]
fn without_the_keyring_file() {
    let directory = Directory::new("no-keyring");
    let keyring = format!("-keyring-file={}", directory.path().join("keyring").display());
    let said = swim(&["agent", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0", &keyring]).stdout;
    assert!(said.contains("no such file or directory\nThe keyring file must exist. Copy it"), "{said}");
}
