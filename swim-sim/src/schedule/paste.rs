//! Prints a schedule as Rust code.

use core::fmt;
use core::time::Duration;

use super::{Schedule, Step};
use crate::ms;

/// Prints a Rust expression that constructs this schedule, with one step per line.
impl fmt::Debug for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Schedule::new({}, {})", self.seed, list(&self.steps))
    }
}

/// A `#[test]` that runs `schedule` with the function whose type has the name `type_name`.
pub(super) fn test(schedule: &Schedule, type_name: &str) -> String {
    // A closure has no name, and the arguments of a generic function may not be in scope.
    let name = type_name.trim_start_matches('&').split('<').next().and_then(|path| path.rsplit("::").next());
    let function = name.filter(|name| !name.is_empty() && !name.contains('{')).unwrap_or("your_test");
    let mut words = Vec::new();
    for step in schedule.steps.iter().filter(|step| !matches!(step, Step::Wait(_) | Step::Heal)) {
        let word: String = format!("{step:?}").chars().take_while(char::is_ascii_alphabetic).collect();
        if !words.contains(&word) {
            words.push(word);
        }
    }
    let faults = if words.is_empty() { "no_fault".to_owned() } else { words.join("_").to_lowercase() };
    let steps = list(&schedule.steps).replace('\n', "\n    ");
    // Import only what is used, so that the test compiles without warnings.
    let ms = if steps.contains("ms(") { "    use swim_sim::ms;\n" } else { "" };
    let types = if schedule.steps.is_empty() { "Schedule" } else { "{Schedule, Step}" };
    let seed = schedule.seed;
    format!(
        "#[test]\nfn {function}_after_{faults}() {{\n{ms}    use swim_sim::schedule::{types};\n    \
         let steps = {steps};\n    Schedule::new({seed}, steps).run({function});\n}}\n"
    )
}

fn list(steps: &[Step]) -> String {
    let lines: String = steps.iter().map(|step| format!("\n    Step::{},", source(step))).collect();
    if lines.is_empty() { "[]".to_owned() } else { format!("[{lines}\n]") }
}

fn source(step: &Step) -> String {
    match step {
        Step::Wait(time) => format!("Wait({})", duration(*time)),
        Step::Pause(name, time) => format!("Pause({name:?}, {})", duration(*time)),
        Step::Suspend(name, time) => format!("Suspend({name:?}, {})", duration(*time)),
        Step::Partition(group) => format!("Partition(vec!{group:?})"),
        Step::Crash(_)
        | Step::PowerOff(_)
        | Step::Restart(_)
        | Step::Cut(..)
        | Step::Deafen(_)
        | Step::Mute(_)
        | Step::Loss(_)
        | Step::Heal
        | Step::Add(_)
        | Step::Replace(..)
        | Step::Move(_)
        | Step::Settle
        | Step::Stop(_)
        | Step::Action(..) => format!("{step:?}"),
    }
}

fn duration(time: Duration) -> String {
    match time.as_millis() as u64 {
        millis if ms(millis) == time => format!("ms({millis})"),
        _ => format!("core::time::Duration::new({}, {})", time.as_secs(), time.subsec_nanos()),
    }
}
