//! The command `why`.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write as _};
use std::path::Path;
use std::process::ExitCode;

use serde_json::json;
use swim_driver::internal::explain::Source;
use swim_driver::internal::explain::clock::{Clock, Time};
use swim_driver::internal::explain::merged::Merged;
use swim_driver::internal::explain::survey::Survey;
use swim_driver::internal::explain::why::{Explanation, Inquiry};
use swim_driver::internal::files::create_private;

use crate::cli::connection::{RPC_ADDR, RPC_AUTH, connect};
use crate::cli::format::{FORMAT, report, wants_json};
use crate::cli::{Arguments, Command, Failure};
use crate::config::flags::{Flag, Kind, Parsed};
use crate::io_text::io_text;
use crate::printable::{printable, shown};
use crate::rpc::journals::LISTED_MAX;
use crate::rpc::messages::replies::{Collection, MemberJournal};

pub(crate) const COMMAND: Command = Command {
    name: "why",
    synopsis: "Explains why a member was marked as failed",
    usage: "[options] [name]",
    about: "\
Explains a member's latest failure, using the journals of that member, its
accuser and a few other members. Without a name, lists the last ten failures
and their causes. The command works on any agent, and reports which members
that agent could not ask.

Example:  why web-2",
    flags: &[
        FORMAT,
        RPC_ADDR,
        RPC_AUTH,
        Flag {
            name: "save",
            kind: Kind::Text,
            hint: "=path",
            help: "Directory in which to save the journals, for 'swim-sim replay'.",
        },
    ],
    arguments: Arguments::Words,
    prefix: "",
    run,
};

struct Fetched {
    member: String,
    journal: &'static [u8],
}

impl Source for Fetched {
    fn name(&self) -> String {
        self.member.clone()
    }

    fn journal(&self) -> &'static [u8] {
        self.journal
    }
}

fn run(parsed: &Parsed) -> Result<ExitCode, Failure> {
    let name = match parsed.rest.as_slice() {
        [] => "",
        [name] => name,
        _ => return Err(Failure::Usage("At most one member may be specified.")),
    };
    let json = wants_json(parsed)?;
    let mut client = connect(parsed)?;
    let not_fetched = Failure::of_request("fetching the journals");
    let Collection { failed, journals, unasked, mut down } = client.collect_journals(name).map_err(not_fetched)?;
    if !name.is_empty() && failed.is_empty() {
        let members = client.members_filtered(&BTreeMap::new(), "", "").map_err(not_fetched)?;
        if members.iter().all(|member| member.name != name) {
            return Err(Failure::Message(format!("No member is called {}. 'swim members' lists them", shown(name))));
        }
    }
    let fetched = |MemberJournal { journal, member }| Fetched { member, journal: journal.into_vec().leak() };
    let sources = Vec::from_iter(journals.into_iter().map(fetched));
    if let Some(path) = parsed.text("save") {
        save(&sources, Path::new(path))
            .map_err(|error| Failure::Message(format!("Error saving in {path}: {}", io_text(&error))))?;
    }
    let (mut failures, clock) = explain(&sources, failed).map_err(Failure::Message)?;
    failures.drain(..failures.len().saturating_sub(if name.is_empty() { LISTED_MAX } else { 1 }));
    // Only the latest failure of a member can still last.
    for failure in failures.iter_mut().rev() {
        if let Some(down) = down.remove(&failure.member) {
            failure.note_still_down(down.dialled, &down.together);
        }
    }

    let mut lines = Vec::new();
    for failure in &failures {
        lines.extend(failure.text(clock).lines().take(if name.is_empty() { 1 } else { usize::MAX }).map(str::to_owned));
    }
    if failures.is_empty() {
        lines.push(format!(
            "The journals contain no failure of {}",
            if name.is_empty() { "any member".into() } else { shown(name) }
        ));
    }
    lines.extend(unasked.iter().map(|(member, reason)| format!("Could not ask {}: {}", shown(member), shown(reason))));
    let mut result = match failures.last() {
        _ if name.is_empty() => json!({ "failures": Vec::from_iter(failures.iter().map(|it| it.json(clock))) }),
        Some(failure) => failure.json(clock),
        None => return Err(Failure::Message(lines.join("\n"))),
    };
    result["asked"] = sources.iter().map(Source::name).collect();
    result["unasked"] = json!(unasked);
    report(json, &result, &lines.join("\n"))?;
    Ok(ExitCode::SUCCESS)
}

/// The failures of these members, the latest last.
fn explain(sources: &[Fetched], members: Vec<String>) -> Result<(Vec<Explanation>, Clock), String> {
    let survey = Survey::of(sources)?;
    let members = Vec::from_iter(members.iter().map(|member| printable(member)));
    let mut inquiries = Vec::from_iter(members.iter().map(|member| Inquiry::new(member, &survey)));
    for entry in Merged::new(sources, &survey, Time::MIN)? {
        inquiries.iter_mut().for_each(|inquiry| inquiry.observe(&entry));
    }
    let mut failures = Vec::from_iter(inquiries.into_iter().flat_map(Inquiry::finish));
    // A member that is cut off lists all others as failed.
    if failures.iter().any(|failure| failure.matters_to(0)) {
        failures.retain(|failure| failure.matters_to(0));
    }
    failures.sort_by_key(|failure| failure.time);
    Ok((failures, survey.clock))
}

/// Names the files after their members, as far as that is safe. None is overwritten.
fn save(sources: &[Fetched], directory: &Path) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    for Fetched { member, journal } in sources {
        let name: String = member.chars().take(100).map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect();
        let mut files = (1_u64..).map(|n| create_private(&directory.join(format!("{name}-{n}.journal"))));
        if let Some(file) =
            files.find(|file| !file.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::AlreadyExists))
        {
            file?.write_all(journal)?;
        }
    }
    Ok(())
}
