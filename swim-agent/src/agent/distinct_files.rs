//! Checks that no two settings name the same file. The content cannot show this while the file is missing or empty, and
//! a configuration file may read like a tags file.

use swim_driver::internal::files::replace::{followed, suffixed};

use crate::agent::plan::Launch;
use crate::config::table::{Field, Meaning, SETTINGS};
use crate::config::{Settings, file};
use crate::rpc::listener::unix_path;

/// The error text is ready to print.
pub(super) fn check(launch: &Launch, settings: &Settings) -> Result<(), String> {
    // Each flag with its file and, if the agent writes that, the endings of the files that it creates beside it.
    let mut named = Vec::new();
    let mut settings = settings.clone();
    for setting in SETTINGS {
        let (Some(flag), Field::Text(text)) = (setting.flag, (setting.field)(&mut settings)) else { continue };
        let (path, endings) = match setting.meaning {
            Some(Meaning::Read) => (&**text, None),
            Some(Meaning::Written(endings)) => (&**text, Some(endings)),
            Some(Meaning::Socket) => (unix_path(text).unwrap_or_default(), Some(&[][..])),
            Some(Meaning::OneOf(_)) | None => continue,
        };
        if !path.is_empty() {
            named.push((format!("-{flag}"), followed(path.as_ref()), endings));
        }
    }

    for source in &launch.sources {
        named.extend(file::files(source)?.iter().map(|path| ("the configuration".to_owned(), followed(path), None)));
    }
    for (flag, path, endings) in &named {
        let Some(endings) = endings else { continue };
        for used in [""].iter().chain(*endings).map(|ending| suffixed(path, ending)) {
            if let Some((other, ..)) = named.iter().find(|(other, path, _)| other != flag && *path == used) {
                return Err(format!("{flag} and {other} would both use {}: give each its own file", used.display()));
            }
        }
    }
    Ok(())
}
