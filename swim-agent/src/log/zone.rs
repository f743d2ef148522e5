//! The local time of log lines and metrics.

use std::sync::{Mutex, PoisonError};
use std::{env, fs};

use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};

/// Follows a change of the system's zone within a minute.
pub(crate) fn local_time(time: Timestamp) -> ZonedDateTime {
    static ZONE: Mutex<Option<(i64, TimeZone)>> = Mutex::new(None);
    let minute = time.as_second() / 60;
    let mut zone = ZONE.lock().unwrap_or_else(PoisonError::into_inner);
    zone.take_if(|(read, _)| *read != minute);
    time.to_zoned_datetime(zone.get_or_insert_with(|| (minute, read_zone())).1.clone())
}

/// `TimeZone::system` first lists the names of all zones, which takes almost as long as the rest of an agent's start.
/// Only `TZ` needs a name.
fn read_zone() -> TimeZone {
    if cfg!(unix)
        && env::var_os("TZ").is_none()
        && let Ok(bytes) = fs::read("/etc/localtime")
        && let Ok(zone) = TimeZone::tzif("Local", &bytes)
    {
        return zone;
    }
    TimeZone::system()
}
