//! Checks the settings as a start would, but opens no port, takes no lock and writes no file.

use std::process::ExitCode;

use swim_driver::Runtime as _;
use swim_tokio::Tokio;

use crate::agent::plan::{Launch, Plan};
use crate::agent::{obstacles, protections};
use crate::handle::failure;
use crate::handle::values::ValuesFile;
use crate::io_text::io_text;
use crate::log::console::Console;
use crate::log::{Level, Log};

/// What depends on the host or the user only goes to `warn`, because the settings may be meant for another.
pub(crate) fn validate(launch: &Launch, warn: fn(&str)) -> ExitCode {
    let console = Console::new();
    console.release();
    let result = check(launch, &console, warn);
    match &result {
        Ok(()) => console.say("The settings are valid"),
        Err(text) => console.fail(text),
    }
    console.flush();
    if result.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn check(launch: &Launch, console: &Console, warn: fn(&str)) -> Result<(), String> {
    let mut plan = Plan::new(launch, console)?;
    Log::new(console.clone(), Level::Warn, plan.log_format, None).install();
    plan.complete()?;
    protections::check(&plan.settings, &plan.options.config.wire.keyring, warn)?;
    ValuesFile::check(&plan.settings, warn)?;
    let failed = |error| format!("Failed to start the runtime: {}", io_text(&error));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(failed)?;
    let result = runtime.block_on(async {
        let errors = plan.options.check(&Tokio::current().map_err(failed)?).await;
        for error in errors.map_err(|error| failure::start_text(&error))? {
            warn(&format!("on this host, the agent would exit with: {}", failure::start_text(&error)));
        }
        for obstacle in obstacles::find(launch, &plan).await {
            warn(&obstacle);
        }
        Ok(())
    });
    // A name lookup may still block one of its threads.
    runtime.shutdown_background();
    result
}
