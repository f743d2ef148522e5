//! Runs the commands in docs/start.md, as a new user would type them.
#![cfg(unix)]

use core::time::Duration;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Instant;

use crate::support::{Directory, PATIENCE, Running, reserved, run};

/// A command, and the output that it should print.
struct Step {
    command: String,
    prints: String,
}

/// The commands of a page in docs: each `sh` block as a whole, and the commands of `console` blocks with their output.
fn steps(page: &str) -> Vec<Step> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(page);
    let text = std::fs::read_to_string(path).unwrap();
    let mut steps: Vec<Step> = Vec::new();
    for block in text.split("```").skip(1).step_by(2) {
        if let Some(script) = block.strip_prefix("sh\n") {
            steps.push(Step { command: script.to_owned(), prints: String::new() });
        }
        for line in block.strip_prefix("console\n").unwrap_or_default().replace("\\\n", "").lines() {
            match line.strip_prefix("$ ") {
                Some(command) => steps.push(Step { command: command.to_owned(), prints: String::new() }),
                None => steps.last_mut().unwrap().prints += &format!("{line}\n"),
            }
        }
    }
    steps
}

/// The lines of `text` in sorted order, without empty lines, and with a single space between the columns.
fn comparable(text: &str) -> Vec<String> {
    let lines = text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
    let mut lines: Vec<_> = lines.filter(|line| !line.is_empty()).collect();
    lines.sort();
    lines
}

/// Whether a command has printed what the page shows. After its first words, `swim why` prints what depends on timing.
fn is_as_shown(command: &str, printed: &str, shown: &str) -> bool {
    if command.starts_with("swim why") {
        return printed.starts_with(shown.split_inclusive(" at ").next().unwrap());
    }
    comparable(printed) == comparable(shown)
}

#[test]
fn getting_started() {
    follow("start.md", 20);
}

/// Runs the commands of a page, and checks that there are at least `least` of them.
fn follow(page: &str, least: usize) {
    let directory = Directory::new("tour");
    // The usual ports may be in use.
    let addresses = [7373, 7374, 7946, 7947, 7980].map(|port| (format!("127.0.0.1:{port}"), reserved().to_string()));
    let swap = |text: &str| addresses.iter().fold(text.to_owned(), |text, (usual, ours)| text.replace(usual, ours));
    let program = Path::new(env!("CARGO_BIN_EXE_swim")).parent().unwrap();
    let shell = |script: &str| {
        let mut command = Command::new("bash");
        let path = format!("{}:{}", program.display(), std::env::var("PATH").unwrap_or_default());
        command.args(["-c", script]).current_dir(directory.path()).env("PATH", path);
        command.env("SERF_RPC_ADDR", swap("127.0.0.1:7373")).env_remove("SERF_RPC_AUTH");
        command
    };
    let (mut agents, steps) = (Vec::new(), steps(page));
    assert!(steps.len() >= least, "{page} has only {} commands", steps.len());
    for Step { command, prints } in steps {
        let script = swap(&command);
        if let Some(agent) = script.strip_suffix(" &") {
            let agent = agent.replace("swim agent -node=one", &swap("swim agent -rpc-addr=127.0.0.1:7373 -node=one"));
            agents.push(Running::spawn(shell(&format!("exec {agent}"))));
            continue;
        }
        if script == "kill -9 $!" {
            // This kills the process.
            drop(agents.pop());
            continue;
        }
        let deadline = Instant::now() + PATIENCE;
        loop {
            let finished = run(shell(&script));
            let found = finished.stdout;
            if is_as_shown(&script, &found, &swap(&prints)) && finished.stderr.is_empty() {
                break;
            }
            // Try again, because the agent may still be starting: unlike a user, this test does not need time to type
            // the next command. But do not repeat a command that sends an event, because each event must be sent only
            // once.
            let again = !script.starts_with("swim event") && Instant::now() < deadline;
            assert!(again, "$ {command}\nshould print\n{prints}but printed\n{found}{}", finished.stderr);
            thread::sleep(Duration::from_millis(100));
        }
    }
    for mut agent in agents {
        assert_eq!(agent.ended(), Some(0), "an agent that has left");
    }
}
