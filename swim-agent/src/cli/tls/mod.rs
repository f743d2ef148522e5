//! The command `tls`.

mod authority;
pub(crate) mod index;

use std::path::Path;
use std::process::ExitCode;

use self::authority::Authority;
use crate::cli::format::{FORMAT, report, wants_json};
use crate::cli::{Arguments, Command, Failure, complain};
use crate::config::flags::{Flag, Kind, Parsed};

pub(crate) const COMMAND: Command = Command {
    name: "tls",
    synopsis: "Creates a CA and member certificates",
    usage: "[options] member...",
    about: "\
Writes a certificate, MEMBER.pem, and its key, MEMBER-key.pem, for each
member. Pass these files to the agent's -tls-cert and -tls-key flags.

The first run also creates the CA: ca.pem for -tls-ca, crl.pem for -tls-crl,
and ca-key.pem and index.txt, which members do not need. Anyone who holds
ca-key.pem can add members.

Examples:  tls web-1 web-2
           tls -renew web-1
           tls -revoke web-2",
    flags: &[
        Flag {
            name: "days",
            kind: Kind::Int,
            hint: "=365",
            help: "Number of days for which the member certificates are valid.",
        },
        Flag { name: "dir", kind: Kind::Text, hint: "=tls", help: "Directory that holds the CA and the certificates." },
        FORMAT,
        Flag {
            name: "name",
            kind: Kind::Text,
            hint: "=swim",
            help: "Cluster name, for -tls-name. Default: the name that was used when the CA\nwas created.",
        },
        Flag { name: "renew", kind: Kind::Bool, hint: "", help: "Replace a member's certificate and key." },
        Flag {
            name: "revoke",
            kind: Kind::Bool,
            hint: "",
            help: "Add every certificate ever issued to a member to crl.pem.",
        },
    ],
    arguments: Arguments::Words,
    prefix: "",
    run,
};

fn run(parsed: &Parsed) -> Result<ExitCode, Failure> {
    let json = wants_json(parsed)?;
    let members = &parsed.rest;
    let renew = parsed.is_on("renew");
    let revoke = parsed.is_on("revoke");
    if members.is_empty() {
        return Err(Failure::Usage("At least one member must be specified."));
    }
    if renew && revoke {
        return Err(Failure::Usage("Only one of -renew and -revoke may be specified."));
    }
    let days = u64::try_from(parsed.int("days").unwrap_or(365)).ok().filter(|days| (1..=3650).contains(days));
    let days = days.ok_or(Failure::Usage("The number of days must be from 1 to 3650."))?;
    let directory = Path::new(parsed.text("dir").unwrap_or("tls"));
    let done = members.iter().try_for_each(|member| authority::check_name(member)).and_then(|()| {
        let mut authority = Authority::open(directory, parsed.text("name"), !renew && !revoke)?;
        if revoke {
            authority.revoke(members)?
        } else {
            let revoked: Vec<_> = members.iter().filter(|member| authority.is_revoked(member)).collect();
            authority.issue(members, days, renew)?;
            for member in revoked {
                complain(&format!(
                    "Warning: {member} was revoked, but can join again with its new certificate. -revoke undoes this"
                ));
            }
        };
        Ok((core::mem::take(&mut authority.written), authority.cluster.clone()))
    });
    let (written, cluster) = done.map_err(|error| Failure::Message(format!("Error: {error}")))?;

    let mut text: String = written.iter().map(|path| format!("Wrote {}\n", path.display())).collect();
    let file = |name: &str| directory.join(name).display().to_string();
    if revoke {
        text += &format!("\nCopy {} to all members, replacing their -tls-crl file.", file("crl.pem"));
    } else {
        let name = if cluster == authority::CLUSTER { String::new() } else { format!(" -tls-name={cluster}") };
        let cert = file(&format!("{}.pem", members[0]));
        let key = file(&format!("{}-key.pem", members[0]));
        let ca = file("ca.pem");
        let crl = file("crl.pem");
        text += &format!("\nStart {} with these flags:\n", members[0]);
        text += &format!("    -tls-ca={ca} -tls-cert={cert} -tls-key={key} -tls-crl={crl}{name}");
    }
    let written: Vec<_> = written.iter().map(|path| path.display().to_string()).collect();
    report(json, &serde_json::json!({ "name": cluster, "written": written }), &text)?;
    Ok(ExitCode::SUCCESS)
}
