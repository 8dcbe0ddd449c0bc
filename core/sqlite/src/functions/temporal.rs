//! [`Temporal`] and [`Timedelta`]: Django's stored dates and durations, formatted as in Python.

use std::fmt;

use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, Time};

const DAY: i64 = 86_400_000_000;

/// A date or a datetime.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Temporal {
    Date(Date),
    DateTime(DateTime),
}

/// Microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Timedelta(pub(super) i64);

impl Temporal {
    /// Reads `2006-01-02`, or `2006-01-02 15:04:05.678901`; an offset that follows is disregarded.
    pub(super) fn parse(text: &str) -> Option<Temporal> {
        if !text.contains(' ') {
            let mut numbers = text.split('-').map(parse_int);
            let date = date(&mut numbers)?;
            return numbers.next().is_none().then_some(Temporal::Date(date));
        }
        let mut words = text.split_whitespace();
        let (Some(day), Some(clock), None) = (words.next(), words.next(), words.next()) else {
            return None;
        };
        let clock = clock.split_once('-').or_else(|| clock.split_once('+')).map_or(clock, |c| c.0);
        let day = date(&mut day.split('-').map(parse_int))?;
        Some(Temporal::DateTime(day.to_datetime(time(&mut clock.split(':'))?)))
    }

    pub(super) fn date(self) -> Date {
        match self {
            Temporal::Date(date) => date,
            Temporal::DateTime(at) => at.date(),
        }
    }

    /// `None` for a date.
    pub(super) fn time(self) -> Option<Time> {
        match self {
            Temporal::Date(_) => None,
            Temporal::DateTime(at) => Some(at.time()),
        }
    }

    /// `None` if one is a date and the other a datetime.
    pub(super) fn since(self, earlier: Temporal) -> Option<Timedelta> {
        let between = match (self, earlier) {
            (Temporal::Date(a), Temporal::Date(b)) => a.duration_since(b),
            (Temporal::DateTime(a), Temporal::DateTime(b)) => a.duration_since(b),
            _ => return None,
        };
        i64::try_from(between.as_micros()).ok().map(Timedelta)
    }

    /// Adds a duration; a date moves by whole days. `None` outside the years 1 to 9999.
    pub(super) fn plus(self, Timedelta(by): Timedelta) -> Option<Temporal> {
        Some(match self {
            Temporal::Date(date) => {
                let days = SignedDuration::from_hours(by.div_euclid(DAY).checked_mul(24)?);
                Temporal::Date(in_range(date.checked_add(days).ok()?)?)
            }
            Temporal::DateTime(at) => {
                let at = at.checked_add(SignedDuration::from_micros(by)).ok()?;
                in_range(at.date())?;
                Temporal::DateTime(at)
            }
        })
    }

    /// The inverse of [`Temporal::plus`].
    pub(super) fn minus(self, Timedelta(by): Timedelta) -> Option<Temporal> {
        match self {
            Temporal::Date(_) => self.plus(Timedelta(by.div_euclid(DAY).checked_mul(-DAY)?)),
            Temporal::DateTime(_) => self.plus(Timedelta(by.checked_neg()?)),
        }
    }
}

/// Python's dates begin with the year 1.
pub(super) fn in_range(date: Date) -> Option<Date> {
    (date.year() >= 1).then_some(date)
}

/// Parses `15:04:05.678901`, without a suffix.
pub(super) fn parse_time(text: &str) -> Option<Time> {
    let mut parts = text.split(':');
    let time = time(&mut parts)?;
    parts.next().is_none().then_some(time)
}

/// The microseconds since midnight.
pub(super) fn micros_since_midnight(time: Time) -> i64 {
    let seconds =
        i64::from(time.hour()) * 3600 + i64::from(time.minute()) * 60 + i64::from(time.second());
    seconds * 1_000_000 + i64::from(microsecond(time))
}

pub(super) fn microsecond(time: Time) -> i32 {
    time.subsec_nanosecond() / 1000
}

fn date(numbers: &mut impl Iterator<Item = Option<i64>>) -> Option<Date> {
    let mut next = || numbers.next().flatten();
    let (year, month, day) = (next()?, next()?, next()?);
    in_range(Date::new(year.try_into().ok()?, month.try_into().ok()?, day.try_into().ok()?).ok()?)
}

fn time<'a>(parts: &mut impl Iterator<Item = &'a str>) -> Option<Time> {
    let (hour, minute, seconds) = (parts.next()?, parts.next()?, parts.next()?);
    let (second, fraction) = seconds.split_once('.').unwrap_or((seconds, "0"));
    let fraction: String = fraction.chars().chain("000000".chars()).take(6).collect();
    let small = |text| parse_int(text).and_then(|n| i8::try_from(n).ok());
    let nanoseconds = i32::try_from(parse_int(&fraction)? * 1000).ok()?;
    Time::new(small(hour)?, small(minute)?, small(second)?, nanoseconds).ok()
}

/// Python's `int()`, of decimal digits.
pub(super) fn parse_int(text: &str) -> Option<i64> {
    let text = text.trim();
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    if is_number { text.parse().ok() } else { None }
}

/// The time of day as `isoformat()` writes it.
pub(super) struct Iso(pub(super) Time);

impl fmt::Display for Iso {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Iso(time) = self;
        write!(f, "{:02}:{:02}:{:02}", time.hour(), time.minute(), time.second())?;
        match microsecond(*time) {
            0 => Ok(()),
            fraction => write!(f, ".{fraction:06}"),
        }
    }
}

/// `str()` of a date or a datetime.
impl fmt::Display for Temporal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let date = self.date();
        write!(f, "{:04}-{:02}-{:02}", date.year(), date.month(), date.day())?;
        self.time().map_or(Ok(()), |time| write!(f, " {}", Iso(time)))
    }
}

/// `str()` of a timedelta.
impl fmt::Display for Timedelta {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (days, rest) = (self.0.div_euclid(DAY), self.0.rem_euclid(DAY));
        match days {
            0 => {}
            1 | -1 => write!(f, "{days} day, ")?,
            _ => write!(f, "{days} days, ")?,
        }
        let (seconds, fraction) = (rest / 1_000_000, rest % 1_000_000);
        write!(f, "{}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60)?;
        if fraction == 0 { Ok(()) } else { write!(f, ".{fraction:06}") }
    }
}
