//! Checks the settings as a start would, but opens no port, takes no lock and writes no file.

use std::process::ExitCode;

use crate::agent::plan::{Launch, Plan};
use crate::handle::failure;
use crate::handle::values::ValuesFile;
use crate::log::console::Console;
use crate::log::{Level, Log};

pub(crate) fn validate(launch: &Launch) -> ExitCode {
    let console = Console::new();
    console.release();
    let result = check(launch, &console);
    match &result {
        Ok(()) => console.say("The settings are valid"),
        Err(text) => console.fail(text),
    }
    console.flush();
    if result.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn check(launch: &Launch, console: &Console) -> Result<(), String> {
    let mut plan = Plan::new(launch, console)?;
    Log::new(console.clone(), Level::Warn, plan.log_format, None).install();
    plan.complete()?;
    ValuesFile::check(&plan.settings.values_file)?;
    plan.options.check().map_err(|error| failure::start_text(&error))
}
