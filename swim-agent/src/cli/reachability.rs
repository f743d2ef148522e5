//! The command `reachability`.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::time::Instant;

use serde::Serialize;

use crate::cli::connection::{RPC_ADDR, RPC_AUTH, connect};
use crate::cli::format::{FORMAT, render, wants_json};
use crate::cli::interrupt::exit_on_interrupt;
use crate::cli::{Arguments, Command, Failure, say};
use crate::config::flags::{Flag, Kind, Parsed};
use crate::printable::shown;
use crate::rpc::client::ClientError;
use crate::rpc::messages::replies::{Finding, Paths};
use crate::rpc::messages::requests::Query;
use crate::rpc::msgpack::Text;
use crate::rpc::paths::{ADDRESS_UNUSABLE, ADVERTISE_UNREACHABLE, BLOCKED, CUT, NARROW, NO_TUNNELS, WITHOUT_STREAMS};

pub(crate) const COMMAND: Command = Command {
    name: "reachability",
    synopsis: "Tests whether all live members answer",
    usage: "[options]",
    about: "\
Sends a query to all members, and compares the members that answer with the
members listed as alive. With the native protocol, also checks that TCP and
long datagrams get through, and that the other members can reach this agent.
With -format=json, prints one document at the end.

Example:  reachability -verbose",
    flags: &[
        FORMAT,
        Flag {
            name: "verbose",
            kind: Kind::Bool,
            hint: "",
            help: "Show which members answer, and how long the answers take.",
        },
        RPC_ADDR,
        RPC_AUTH,
    ],
    arguments: Arguments::None,
    prefix: "",
    run,
};

fn run(parsed: &Parsed) -> Result<ExitCode, Failure> {
    let json = wants_json(parsed)?;
    let verbose = parsed.is_on("verbose") && !json;
    let tell = |text: &str| {
        if !json {
            say(text);
        }
    };
    let mut client = connect(parsed)?;
    let members = client.members_filtered(&BTreeMap::new(), "", "");
    let members = members.map_err(Failure::of_request("getting members"))?;
    let alive: BTreeSet<_> =
        members.iter().filter(|member| member.status == "alive").map(|member| member.name.clone()).collect();
    tell(&format!("Total members: {}, live members: {}", members.len(), alive.len()));

    exit_on_interrupt(1, (!json).then_some("Test interrupted"));
    let failed = Failure::of_request("sending query");
    let start = Instant::now();
    client.query(&Query { name: Text::new("_serf_ping"), request_ack: true, ..Query::default() }).map_err(failed)?;
    tell("Starting reachability test...");
    let mut heard = BTreeSet::new();
    let mut duplicates = BTreeSet::new();
    let mut last = start;
    while let Some(answer) = client.answer().map_err(failed)? {
        if answer.payload.is_some() {
            continue;
        }
        last = Instant::now();
        if verbose {
            say(&format!("\tAck from '{}'", shown(&answer.from)));
        }
        if !heard.insert(answer.from.clone()) {
            if !json {
                let text = format!("Duplicate response from '{}'\n{DUPLICATE}", shown(&answer.from));
                return Err(Failure::Message(text));
            }
            duplicates.insert(answer.from);
        }
        // Members that are not listed as alive get a moment to answer too.
        if heard.is_superset(&alive) && !client.has_record_within(start.elapsed() + GRACE).map_err(failed)? {
            break;
        }
    }
    let whole = start.elapsed().as_secs_f64();
    let answers = (last - start).as_secs_f64();
    // Agents without this command would log an error and close the connection, so do not ask those that surely lack it.
    let may_check = members.iter().any(|member| member.has_generation);
    let mut paths = match may_check.then(|| client.check_paths(alive.difference(&heard))) {
        Some(Ok(paths)) => paths,
        None | Some(Err(ClientError::Refused(_) | ClientError::Closed)) => Paths::default(),
        Some(Err(error)) => return Err(Failure::Message(format!("Error checking paths: {error}"))),
    };
    let is_cut_off =
        paths.findings.iter().any(|finding| matches!(&*finding.fault, CUT | ADDRESS_UNUSABLE | ADVERTISE_UNREACHABLE));
    if json {
        let reached = judge(&alive, &heard).is_ok() && duplicates.is_empty() && !is_cut_off;
        let found = Found {
            reached,
            members: members.len(),
            live: alive.len(),
            missing: alive.difference(&heard).collect(),
            unexpected: heard.difference(&alive).collect(),
            duplicates: &duplicates,
            acks: &heard,
            query_seconds: whole,
            last_ack_seconds: answers,
            paths: is_worth_telling(&paths, parsed.is_on("verbose")).then(|| FoundPaths::new(&paths)),
        };
        say(&render(Some("json"), &found, String::new)?);
        return Ok(if reached { ExitCode::SUCCESS } else { ExitCode::FAILURE });
    }
    if verbose {
        say(&format!("Query time: {whole:.2} sec, time to last response: {answers:.2} sec"));
    }
    // A member that has just crashed is already listed as missing.
    paths.findings.retain(|finding| verbose || finding.fault != CUT || heard.contains(&finding.name));
    let findings = if is_worth_telling(&paths, verbose) { describe(&paths) } else { String::new() };
    if let Err(text) = judge(&alive, &heard) {
        let transport = client.stats().ok().and_then(|mut stats| stats.remove("serf")?.remove("transport"));
        let exception = if transport.as_deref() == Some("udp-only") { WITHOUT_TCP } else { "" };
        return Err(Failure::Message(text + exception + &findings));
    }
    if is_cut_off {
        return Err(Failure::Message(format!("All live nodes have answered the query, but:{findings}")));
    }
    say(&format!("Successfully contacted all live nodes{findings}"));
    Ok(ExitCode::SUCCESS)
}

/// The result as JSON. Scripts depend on the names of the fields.
#[derive(Serialize)]
struct Found<'a> {
    /// Whether all members are reachable. The exit code reports this as well.
    reached: bool,
    members: usize,
    live: usize,
    acks: &'a BTreeSet<String>,
    missing: Vec<&'a String>,
    unexpected: Vec<&'a String>,
    duplicates: &'a BTreeSet<String>,
    query_seconds: f64,
    last_ack_seconds: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    paths: Option<FoundPaths<'a>>,
}

#[derive(Serialize)]
struct FoundPaths<'a> {
    others: u64,
    checked: u64,
    advertise: &'a str,
    findings: Vec<FoundFault<'a>>,
}

#[derive(Serialize)]
struct FoundFault<'a> {
    name: &'a str,
    address: &'a str,
    fault: &'a str,
    datagram_len: u64,
}

impl<'a> FoundPaths<'a> {
    fn new(Paths { advertise, checked, findings, others }: &'a Paths) -> Self {
        let fault = |Finding { address, datagram_len, fault, name }: &'a Finding| FoundFault {
            name,
            address,
            fault,
            datagram_len: *datagram_len,
        };
        Self { others: *others, checked: *checked, advertise, findings: findings.iter().map(fault).collect() }
    }
}

/// Compares the live members with those that have answered. Returns an error text if they differ.
fn judge(alive: &BTreeSet<String>, heard: &BTreeSet<String>) -> Result<(), String> {
    let list = |names: Vec<&String>| names.iter().map(|name| format!("\t{}\n", shown(name))).collect::<String>();
    if heard.len() > alive.len() {
        let extra = list(heard.difference(alive).collect());
        return Err(format!("Received more acks than live nodes! Acks from non-live nodes:\n{extra}{MORE}\n\n{TIPS}"));
    }
    // Compare the names, not only the numbers as Serf does. Otherwise, the ack of a member that has just joined could
    // hide that the ack of another member is missing.
    if !heard.is_superset(alive) {
        let missing = list(alive.difference(heard).collect());
        return Err(format!("Received less acks than live nodes! Missing acks from:\n{missing}{LESS}\n\n{TIPS}"));
    }
    Ok(())
}

/// If all is well, the output is that of Serf.
fn is_worth_telling(paths: &Paths, verbose: bool) -> bool {
    !paths.findings.is_empty() || verbose && is_partial(paths)
}

fn is_partial(paths: &Paths) -> bool {
    (1..paths.others).contains(&paths.checked)
}

/// A paragraph for each kind of fault, with the members and the remedy. Each begins with two line breaks.
fn describe(paths: &Paths) -> String {
    let mut text = String::new();
    for findings in paths.findings.chunk_by(|a, b| a.fault == b.fault) {
        let fault = &*findings[0].fault;
        let known = FAULTS.iter().find(|(known, ..)| *known == fault);
        let (_, symptom, remedy) =
            known.copied().unwrap_or(("", "There is a network problem on the path to:", "See the agent's log."));
        text += &format!("\n\n{}\n", symptom.replace("{advertise}", &shown(&paths.advertise)));
        for Finding { name, address, datagram_len, .. } in findings {
            let len = if fault == NARROW { format!(": {datagram_len} bytes pass") } else { String::new() };
            text += &format!("\t{} ({}){len}\n", shown(name), shown(address));
        }
        text += remedy;
    }
    if is_partial(paths) {
        text += &format!("\n\nChecked the paths to {} of {} other live nodes.", paths.checked, paths.others);
    }
    text
}

/// How long to wait for further acks after those of all live members, beyond the time that these have taken.
const GRACE: Duration = Duration::from_millis(100);

/// Each fault, with its symptom and its remedy.
const FAULTS: &[(&str, &str, &str)] = &[
    (
        ADDRESS_UNUSABLE,
        "The host has lost this agent's address, or cannot reach the seeds from that address:",
        "Check -advertise, -bind and -iface. The agent's log has the details.",
    ),
    (
        ADVERTISE_UNREACHABLE,
        "These members receive packets from this agent, but cannot reach it at {advertise}:",
        "Set -advertise to an address that they can reach, or let UDP to that address through the firewall.",
    ),
    (BLOCKED, "These members are reachable over TCP, but not over UDP:", "Open the port for UDP in both directions."),
    (
        CUT,
        "These members are unreachable:",
        "If they are running, check the routes and firewalls between the hosts, and their -advertise.",
    ),
    (
        NARROW,
        "Long datagrams do not reach these members:",
        "Set datagram_len_max to that length (at least 512), or raise the MTU.",
    ),
    (
        NO_TUNNELS,
        "These members are not reachable over UDP, and cannot fall back to TCP:",
        "Upgrade them, or open the port for UDP in both directions and use -transport=udp.",
    ),
    (
        WITHOUT_STREAMS,
        "These members are reachable over UDP, but not over TCP:",
        "Open the port for TCP in both directions.",
    ),
];

const DUPLICATE: &str = "Two agents may be using the same name. Compare `members` on several hosts.";
const MORE: &str = "These members answer, but are not listed as alive: the failure detector is wrong about them.";
const LESS: &str = "They may have failed a moment ago, or packets to or from them are lost.";
const TIPS: &str = "\
Troubleshooting tips:
* TCP must pass between all members on the port of -bind, and UDP unless they use TLS or -transport=tcp.
* Each member must be reachable at the address it advertises; see -advertise.
* `members` on the affected hosts shows whether they see the others.
* `info` shows the health score of an agent: above 0, its host is slow or loses packets.
* The agents' logs say who could not be reached; `monitor -log-level=debug` shows more.";
const WITHOUT_TCP: &str = "\n* This cluster uses -transport=udp-only, so only UDP has to pass.";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_are_grouped_by_fault() {
        let finding = |name: &str, fault: &str| Finding {
            name: name.into(),
            address: "10.0.0.2:7946".into(),
            fault: fault.into(),
            datagram_len: 1172,
        };
        let mut paths = Paths { others: 300, checked: 128, ..Paths::default() };
        assert_eq!((is_worth_telling(&paths, false), is_worth_telling(&paths, true)), (false, true));
        assert!(!is_worth_telling(&Paths { others: 300, ..Paths::default() }, true), "Serf's wire has no paths");
        paths.findings = vec![finding("b", NARROW), finding("c", NARROW), finding("d", "unheard_of")];
        let expected = "

Long datagrams do not reach these members:
\tb (10.0.0.2:7946): 1172 bytes pass
\tc (10.0.0.2:7946): 1172 bytes pass
Set datagram_len_max to that length (at least 512), or raise the MTU.

There is a network problem on the path to:
\td (10.0.0.2:7946)
See the agent's log.

Checked the paths to 128 of 300 other live nodes.";
        assert_eq!(describe(&paths), expected);
    }

    #[test]
    fn who_should_and_who_has() {
        let set = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect::<BTreeSet<_>>();
        assert_eq!(judge(&set(&["a", "b"]), &set(&["a", "b"])), Ok(()));
        let less = judge(&set(&["a", "b"]), &set(&["a"])).unwrap_err();
        assert!(less.starts_with("Received less acks than live nodes! Missing acks from:\n\tb\n"), "{less}");
        assert!(less.contains("\n\nTroubleshooting tips:\n* "), "{less}");
        let other = judge(&set(&["a", "b"]), &set(&["a", "c"])).unwrap_err();
        assert!(other.starts_with("Received less acks than live nodes! Missing acks from:\n\tb\n"), "{other}");
        let more = judge(&set(&["a"]), &set(&["a", "b"])).unwrap_err();
        assert!(more.starts_with("Received more acks than live nodes! Acks from non-live nodes:\n\tb\n"), "{more}");
    }
}
