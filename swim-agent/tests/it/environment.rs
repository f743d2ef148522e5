//! `SWIM_KEYS` and `SWIM_CONFIG`.

use crate::support::{Agent, Directory, Running, command, run};

const FIRST: &str = "T9jncgl9mbLus+baTTa7q7nPSUrXwbDi2dhbtqir37s=";
const SECOND: &str = "5K9OtfP7efFrNKe5WCQvXvnaXJ5cWP0SvXiwe0kkjM4=";

fn agent(variables: &[(&str, &str)], name: &str, flags: &[&str]) -> Agent {
    Agent::start_with(|command| _ = command.envs(variables.iter().copied()), "127.0.0.1", name, flags)
}

#[test]
fn the_first_key_is_the_primary_and_a_rotation_refuses() {
    let a = agent(&[("SWIM_KEYS", &format!("{FIRST},{SECOND}"))], "a", &[]);
    let _b = Agent::start("b", &[&format!("-encrypt={FIRST}"), &format!("-join={}", a.bind)]);
    let keys = a.swim("keys", &["-list"]).stdout;
    assert!(keys.contains(FIRST) && keys.contains(SECOND), "{keys}");
    let said = a.swim("keys", &["-rotate"]);
    assert!(said.code == Some(1) && said.stdout.contains("do not store their keys"), "{said:?}");
}

#[test]
fn the_settings_rank_between_files_and_flags_and_survive_a_reload() {
    let directory = Directory::new("environment");
    let file = directory.write("a.json", r#"{"tags": {"x": "file", "y": "file", "z": "file"}}"#);
    let config = ("SWIM_CONFIG", r#"{"tags": {"y": "variable", "z": "variable"}}"#);
    let a = agent(&[config], "a", &[&format!("-config-file={file}"), "-tag", "z=flag"]);
    a.members_until(|members| members.contains("x=file,y=variable,z=flag"));
    directory.write("a.json", r#"{"tags": {"x": "new", "y": "new"}}"#);
    a.signal("HUP");
    a.members_until(|members| members.contains("x=new,y=variable,z=flag"));
}

#[test]
fn validate_reads_both_and_quotes_neither() {
    for (name, value, flag, part) in [
        ("SWIM_KEYS", FIRST, &*format!("-encrypt={SECOND}"), "cannot be combined"),
        ("SWIM_KEYS", "", "-node=a", "is set, but empty"),
        ("SWIM_KEYS", "T9jn!", "-node=a", "key 1 in SWIM_KEYS"),
        ("SWIM_CONFIG", r#"{"tags": "T9jn"}"#, "-node=a", "Error decoding SWIM_CONFIG"),
    ] {
        let mut validate = command(&["validate", "-bind=127.0.0.1", flag]);
        validate.env(name, value);
        let said = run(validate);
        let text = format!("{}{}", said.stdout, said.stderr);
        assert!(said.code == Some(1) && text.contains(part) && !text.contains("T9jn"), "{said:?}");
    }
}

#[test]
fn no_child_inherits_them() {
    let variables = [("SWIM_KEYS", FIRST), ("SWIM_CONFIG", "{}")];
    let script = r#"echo "has [$SWIM_KEYS$SWIM_CONFIG]""#;
    let a = agent(&variables, "a", &["-dev", &format!("-event-handler=query={script}")]);
    assert!(a.swim("query", &["-until-answered", "env"]).stdout.contains("has []"));
    let rpc = format!("-rpc-addr={}", a.rpc);
    for words in [&["watch", &rpc][..], &["lead", &rpc, "job:1"]] {
        let mut command = command(&[words, &["--", "sh", "-c", script]].concat());
        command.envs(variables);
        Running::spawn(command).wait_for("has []");
    }
}
