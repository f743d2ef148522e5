//! Runs a script with `cmd /C`, as Serf does (`invoke.go`).

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::io;
use std::process::{ExitStatus, Stdio};

use process_wrap::tokio::{ChildWrapper, CommandWrap, JobObject};
use tokio::net::windows::named_pipe::{NamedPipeServer, ServerOptions};
use tokio::process::ChildStdin;

/// A script that has not been started yet.
pub(crate) struct Shell(CommandWrap);

impl Shell {
    /// `variables` are added to the agent's environment. [`Process::kill`] reaches the processes that the script starts
    /// only if `killable` is set.
    pub(crate) fn new(script: &str, variables: Vec<(String, OsString)>, killable: bool) -> Self {
        let mut command = CommandWrap::with_new("cmd.exe", |command| {
            *command = crate::platform::command("cmd.exe").into();
            crate::platform::NOT_INHERITED.iter().for_each(|name| _ = command.env_remove(name));
            // `cmd` does not understand the usual quoting of arguments. With `/S`, it removes the outer quotes and
            // takes the rest as if it had been typed. `/D` turns off the commands that the registry has it run first,
            // whose output would become part of answers.
            command.raw_arg(format!("/D /S /C \"{script}\"")).envs(variables).stdin(Stdio::piped());
        });
        if killable {
            // The job contains all processes that the script starts.
            command.wrap(JobObject);
        }
        Self(command)
    }

    pub(crate) async fn start(mut self) -> io::Result<(Process, Pipes)> {
        let (output, writer) = pipe().await?;
        self.0.command_mut().stdout(writer.try_clone()?).stderr(writer);
        let mut child = self.0.spawn()?;
        let stdin = child.stdin().take();
        Ok((Process(child), Pipes { stdin, stdout: Some(output), stderr: None, open: OpenOutputs }))
    }
}

/// `stdout` carries both outputs of the script.
pub(crate) struct Pipes {
    pub(crate) stdin: Option<ChildStdin>,
    pub(crate) stdout: Option<NamedPipeServer>,
    pub(crate) stderr: Option<NamedPipeServer>,
    pub(crate) open: OpenOutputs,
}

/// Windows has no SIGPIPE, so a script outlives the reader of its output.
pub(crate) struct OpenOutputs;

pub(crate) const fn hand_over_outputs() {}

/// A running script. It goes on if this value is dropped.
pub(crate) struct Process(Box<dyn ChildWrapper>);

impl Process {
    /// Waits until the shell itself has ended. Cancel-safe.
    pub(crate) async fn ended(&mut self) -> io::Result<ExitStatus> {
        // Skip the job, which would also wait for the processes that the script leaves in the background.
        self.0.inner_mut().wait().await
    }

    /// Kills the script and the processes that it has started.
    pub(crate) fn kill(&mut self) {
        // An error only means that the script has already ended.
        let _ = self.0.start_kill();
    }
}

/// Returns the reading and the writing end of a new pipe. Tokio reads an anonymous pipe in a thread that cannot be
/// interrupted, so each process that a script leaves behind would occupy a thread of the runtime.
async fn pipe() -> io::Result<(NamedPipeServer, File)> {
    let name = format!(r"\\.\pipe\swim-{}-{:016x}", std::process::id(), getrandom::u64().map_err(io::Error::other)?);
    // The pipe takes one client. If another process connected first, opening it fails.
    let reader =
        ServerOptions::new().first_pipe_instance(true).max_instances(1).access_outbound(false).create(&name)?;
    let writer = OpenOptions::new().write(true).open(&name)?;
    reader.connect().await?;
    Ok((reader, writer))
}

/// Quotes `text` for `cmd` if necessary.
pub(crate) fn quoted(text: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || r"-_./\:+@".contains(c);
    if text.chars().all(is_plain) { text.to_owned() } else { format!("\"{}\"", text.replace('"', "\"\"")) }
}

/// Converts bytes to the value of an environment variable. Bytes that are not UTF-8 become U+FFFD.
pub(crate) fn os_string(bytes: Vec<u8>) -> OsString {
    String::from_utf8_lossy_owned(bytes).into()
}

/// Describes the failure that an exit status reports, in the words of Go. `None` if the script succeeded.
pub(crate) fn fault(status: ExitStatus) -> Option<String> {
    match status.code().map(i32::cast_unsigned) {
        Some(0) => None,
        Some(code @ ..=0xffff) => Some(format!("exit status {code}")),
        // These are the system's own codes, such as that of a crash.
        Some(code) => Some(format!("exit status {code:#x}")),
        None => Some(status.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use tokio::io::AsyncReadExt as _;
    use tokio::time::timeout;

    use super::*;

    async fn rest_of(pipes: Pipes) -> String {
        let mut text = String::new();
        timeout(PATIENCE, pipes.stdout.unwrap().read_to_string(&mut text)).await.unwrap().unwrap();
        text
    }

    #[tokio::test]
    async fn a_script_is_taken_as_typed() {
        #[rustfmt::skip]
        let table = [
            // script                          output                   fault
            (r#"echo "a  b" "c&d" e\"#,        r#""a  b" "c&d" e\"#,    None),
            (r#""cmd.exe" /C "echo a""#,       "a",                     None),
            ("echo %SERF_EVENT%",              "user",                  None),
            ("echo a>&2&& exit 3",             "a",                     Some("exit status 3")),
        ];
        for killable in [false, true] {
            for (script, output, failure) in table {
                let variables = vec![("SERF_EVENT".to_owned(), "user".into())];
                let (mut process, pipes) = Shell::new(script, variables, killable).start().await.unwrap();
                assert_eq!(rest_of(pipes).await.trim_end(), output, "{script}");
                assert_eq!(fault(process.ended().await.unwrap()).as_deref(), failure, "{script}");
            }
        }
    }

    /// The output ends only when the inner shell, which waits for input, has been killed too.
    #[tokio::test]
    async fn a_script_is_killed_with_its_children() {
        let (mut process, mut pipes) =
            Shell::new(r#"cmd /C "echo a& set /P line=""#, Vec::new(), true).start().await.unwrap();
        let _open = pipes.stdin.take();
        assert_eq!(timeout(PATIENCE, pipes.stdout.as_mut().unwrap().read_u8()).await.unwrap().unwrap(), b'a');
        assert!(timeout(Duration::from_millis(100), process.ended()).await.is_err());
        process.kill();
        assert_eq!(rest_of(pipes).await.trim_end(), "");
    }

    const PATIENCE: Duration = Duration::from_secs(30);
}
