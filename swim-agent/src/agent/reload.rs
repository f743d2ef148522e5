//! Handles SIGHUP: reads the configuration files again, and applies the settings that can change while an agent runs.

use core::mem;
use std::sync::Arc;

use tokio::task::{JoinError, JoinSet};
use tracing::warn;

use crate::agent::plan;
use crate::agent::run::Running;
use crate::config::table::SETTINGS;
use crate::config::{Settings, tls};
use crate::events::handlers::Handler;
use crate::log::Level;

/// The reload in progress, if there is one.
#[derive(Default)]
pub(super) struct Reload {
    /// Reads the configuration files. Contains at most one task.
    pub(super) reading: JoinSet<Fresh>,
    /// Whether another reload was requested while the files were being read.
    again: bool,
}

/// The event handlers and all settings, newly read from the configuration files, or an error text.
type Fresh = Result<(Vec<Arc<Handler>>, Settings), String>;

impl Running<'_> {
    /// Starts to read the configuration files. If an earlier reload is still reading them, the new reload waits for it.
    pub(super) fn start_reload(&mut self) {
        self.reload.again = !self.reload.reading.is_empty();
        if self.reload.again {
            return;
        }

        // Do not report a reload before the agent has joined: `Supervisor::ready` must follow each such report, but the
        // agent is not ready yet.
        if self.is_ready {
            self.supervisor.reloading();
        }
        self.console.say("Reloading configuration...");
        #[cfg(feature = "tls")]
        {
            let agent = Arc::clone(&self.agent);
            let console = self.console.clone();
            tokio::spawn(async move {
                if let Err(error) = agent.cluster.reload_tls().await {
                    console.fail(&format!("Failed to reload TLS, its earlier content stays in use: {error}"));
                }
            });
        }

        let launch = self.launch.clone();
        // Read the files in another thread, because a slow disk must not delay probes.
        self.reload.reading.spawn_blocking(move || {
            let fresh = plan::load(&launch)?;
            Ok((Handler::parse_all(&fresh.event_handlers)?, fresh))
        });
    }

    /// Must be called with the result when the configuration files have been read.
    pub(super) fn end_reload(&mut self, fresh: Result<Fresh, JoinError>) {
        self.apply(fresh.unwrap_or_else(|error| Err(error.to_string())));
        if self.is_ready {
            self.supervisor.ready();
        }
        if mem::take(&mut self.reload.again) {
            self.start_reload();
        }
    }

    /// Applies changes to the log level, the event handlers, the tags, and the settings that decide whether a signal
    /// makes the agent leave the cluster. A new list of members to join
    /// applies as well. If the configuration cannot be read or has an invalid event handler, nothing changes. An
    /// unknown log level is reported, and the other settings still apply.
    fn apply(&mut self, fresh: Fresh) {
        let Self { settings: current, console, log, agent, handlers, retry_join, .. } = self;
        let (list, mut fresh) = match fresh {
            Ok(fresh) => fresh,
            Err(error) => {
                console.fail(&error);
                console.fail("Failed to reload configs");
                // Unlike the console, the log also reaches syslog and `monitor`.
                warn!(target: "agent", "failed to reload the settings, so the earlier ones stay in use: {error}");
                return;
            }
        };
        plan::correct(&mut fresh, |warning| console.say(warning));
        plan::warn_of_oddities(&fresh);
        handlers.replace(list, agent.cluster.members());
        match Level::from_name(&fresh.log_level) {
            Ok(level) => log.set_level(level),
            Err(error) => console.fail(&error.to_string()),
        }
        if tls::fixed(&fresh) != tls::fixed(current) {
            console.say("Warning: changed tls_* settings apply only after a restart");
        }

        for key in needing_restart(current, &mut fresh) {
            console.say(&format!("Warning: the changed setting {key} applies only after a restart"));
        }
        current.leave_on_terminate = fresh.leave_on_terminate;
        current.skip_leave_on_interrupt = fresh.skip_leave_on_interrupt;
        match retry_join {
            Some(retry_join) => retry_join.change(agent, &fresh),
            None => {
                current.retry_join.clone_from(&fresh.retry_join);
                current.seeds_file.clone_from(&fresh.seeds_file);
                current.seeds_command.clone_from(&fresh.seeds_command);
                agent.seeds.replace(current, &agent.services, &agent.cluster);
                current.retry_interval = fresh.retry_interval;
                current.retry_max_attempts = fresh.retry_max_attempts;
            }
        }

        // With a tags file, a reload does not change the tags. If the setting `tags_file` was removed since the start,
        // the file stays in use until the next start. If `tags_file` was added, the new configuration has no tags,
        // because both together are an error. So applying it would only delete the current tags.
        if !current.tags_file.is_empty() || !fresh.tags_file.is_empty() {
            // Serf would now overwrite the tags file with the configured tags. We keep the file, because it has the
            // current tags, and report the configured tags as an error.
            if !fresh.tags.is_empty() {
                console.fail(plan::TAGS_TWICE);
            }
            return;
        }

        // As in Serf, this replaces all tags, including those set over RPC. `set_tags` waits until the change has
        // spread, so call it in a task: the agent must handle further signals meanwhile.
        let agent = Arc::clone(agent);
        let console = console.clone();
        let tags = fresh.tags;
        tokio::spawn(async move {
            if let Err(error) = agent.set_tags(tags.into_iter().collect()).await {
                // Report the error twice: the console shows it at every log level, and the log also reaches syslog and
                // `monitor`.
                console.fail(&format!("Failed to update tags: {error}"));
                warn!(target: "agent", "failed to update tags: {error}");
            }
        });
    }
}

/// The keys of the changed settings that a reload does not apply. Changes neither argument.
fn needing_restart(current: &mut Settings, fresh: &mut Settings) -> Vec<&'static str> {
    let fixed = SETTINGS.iter().filter(|setting| !RELOADED.contains(&setting.key));
    fixed.filter(|setting| (setting.field)(current) != (setting.field)(fresh)).map(|setting| setting.key).collect()
}

const RELOADED: [&str; 11] = [
    "event_handlers",
    "leave_on_terminate",
    "log_level",
    "retry_interval",
    "retry_join",
    "retry_max_attempts",
    "role",
    "seeds_command",
    "seeds_file",
    "skip_leave_on_interrupt",
    "tags",
];
