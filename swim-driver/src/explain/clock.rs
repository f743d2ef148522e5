//! Writes and reads the times of a timeline.

use core::str::FromStr;
use core::time::Duration;

use jiff::Timestamp;
use jiff::tz::TimeZone;

/// In microseconds. A moment counts from 1970, or from the start of a recording that lacks the time of day.
pub type Time = i64;

pub const SECOND: Time = 1_000_000;
const DAY: Time = 86_400 * SECOND;

/// Limits the result to 2000 years, so that sums cannot overflow, whatever a damaged file contains.
pub fn micros(duration: Duration) -> Time {
    duration.as_micros().min(1 << 56) as Time
}

/// A length of time, with about three digits.
pub fn length(time: Time) -> String {
    match time.abs() {
        ..10_000 => format!("{:.2} ms", time as f64 / 1e3),
        10_000..SECOND => format!("{} ms", time / 1000),
        _ => format!("{:.2} s", time as f64 / 1e6),
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// When the first recording begins.
    pub start: Time,
    pub has_time_of_day: bool,
}

impl Clock {
    pub fn seconds(self, time: Time) -> f64 {
        (time - self.start) as f64 / 1e6
    }

    /// `None` if the time of day is unknown.
    pub fn timestamp(self, time: Time) -> Option<Timestamp> {
        if self.has_time_of_day { Timestamp::from_microsecond(time).ok() } else { None }
    }

    /// The time of day in UTC, or the seconds since the start.
    pub fn show(self, time: Time) -> String {
        match self.timestamp(time) {
            Some(timestamp) => timestamp.strftime("%H:%M:%S%.6f").to_string(),
            None => format!("{:.6}", self.seconds(time)),
        }
    }

    pub fn date(self, time: Time) -> Option<String> {
        Some(format!("{}, UTC", TimeZone::UTC.to_datetime(self.timestamp(time)?).date()))
    }

    pub fn resolve(self, moment: Moment) -> Result<Time, &'static str> {
        match moment {
            Moment::Since(time) => Ok(self.start + time),
            _ if !self.has_time_of_day => Err("these recordings lack the time of day: use seconds since their start"),
            Moment::At(time) => Ok(time),
            Moment::OfDay(time) => {
                // A time shortly before the start is meant as that, and not as one of the next day.
                let earliest = self.start - DAY / 24;
                Ok(earliest + (time - earliest).rem_euclid(DAY))
            }
        }
    }
}

/// A time on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    Since(Time),
    OfDay(Time),
    At(Time),
}

impl FromStr for Moment {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let since = || Duration::try_from_secs_f64(text.parse().ok()?).ok().map(|since| Self::Since(micros(since)));
        let at = || text.parse::<Timestamp>().ok().map(|timestamp| Self::At(timestamp.as_microsecond()));
        // The parser would also take a date or an offset, and ignore them.
        let is_plain = text.contains(':') && text.bytes().all(|byte| byte.is_ascii_digit() || b":.".contains(&byte));
        let of_day = || {
            if !is_plain {
                return None;
            }
            let time: jiff::civil::Time = text.parse().ok()?;
            Some(Self::OfDay(time.duration_since(jiff::civil::Time::MIN).as_micros() as Time))
        };
        (since().or_else(at).or_else(of_day))
            .ok_or("expected seconds since the start, a time in UTC such as 14:05:09.5, or 2026-12-26T15:05:09+01:00")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_on_the_command_line() {
        let start = "2026-12-26T23:30:00Z".parse::<Timestamp>().unwrap().as_microsecond();
        let clock = Clock { start, has_time_of_day: true };
        for (text, seconds) in [
            ("90.5", 90.5),
            ("23:30:09.25", 9.25),
            ("23:29", -60.0),
            ("00:30:00", 3600.0),
            ("2026-12-27T00:31:00+01:00", 60.0),
        ] {
            assert_eq!(clock.resolve(text.parse().unwrap()).map(|time| clock.seconds(time)), Ok(seconds), "{text}");
        }
        for text in ["", "-1", "NaN", "inf", "25:00", "noon", "23:30+01:00", "2026-12-27T00:31:00"] {
            assert!(text.parse::<Moment>().is_err(), "{text}");
        }
        assert_eq!(clock.show(start + 1500), "23:30:00.001500");
        let without = Clock { has_time_of_day: false, ..clock };
        assert_eq!(without.show(start + 1500), "0.001500");
        assert!(without.resolve("23:30".parse().unwrap()).is_err());
    }
}
