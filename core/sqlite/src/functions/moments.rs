//! [`Moment`] and [`Span`]: dates, times and the time between them as Django keeps them, and as Python writes
//! them.

use std::fmt;

use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, Time};

const DAY: i64 = 86_400_000_000;

/// What a column of dates or times holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Moment {
    Day(Date),
    At(DateTime),
}

/// Microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Span(pub(super) i64);

impl Moment {
    /// Reads `2006-01-02`, or `2006-01-02 15:04:05.678901`; an offset that follows is disregarded.
    pub(super) fn parse(text: &str) -> Option<Moment> {
        if !text.contains(' ') {
            let mut numbers = text.split('-').map(number);
            let date = date(&mut numbers)?;
            return numbers.next().is_none().then_some(Moment::Day(date));
        }
        let mut words = text.split_whitespace();
        let (Some(day), Some(clock), None) = (words.next(), words.next(), words.next()) else {
            return None;
        };
        let clock = clock.split_once('-').or_else(|| clock.split_once('+')).map_or(clock, |c| c.0);
        let day = date(&mut day.split('-').map(number))?;
        Some(Moment::At(day.to_datetime(time(&mut clock.split(':'))?)))
    }

    pub(super) fn date(self) -> Date {
        match self {
            Moment::Day(date) => date,
            Moment::At(at) => at.date(),
        }
    }

    /// A day has no time.
    pub(super) fn time(self) -> Option<Time> {
        match self {
            Moment::Day(_) => None,
            Moment::At(at) => Some(at.time()),
        }
    }

    /// None where one of them is a day and the other is not.
    pub(super) fn since(self, earlier: Moment) -> Option<Span> {
        let between = match (self, earlier) {
            (Moment::Day(a), Moment::Day(b)) => a.duration_since(b),
            (Moment::At(a), Moment::At(b)) => a.duration_since(b),
            _ => return None,
        };
        i64::try_from(between.as_micros()).ok().map(Span)
    }

    /// None before the year 1 and after the year 9999. A day moves by whole days.
    pub(super) fn plus(self, Span(by): Span) -> Option<Moment> {
        Some(match self {
            Moment::Day(date) => {
                let days = SignedDuration::from_hours(by.div_euclid(DAY).checked_mul(24)?);
                Moment::Day(in_range(date.checked_add(days).ok()?)?)
            }
            Moment::At(at) => {
                let at = at.checked_add(SignedDuration::from_micros(by)).ok()?;
                in_range(at.date())?;
                Moment::At(at)
            }
        })
    }

    /// As [`Moment::plus`]: the day that is so many days before.
    pub(super) fn minus(self, Span(by): Span) -> Option<Moment> {
        match self {
            Moment::Day(_) => self.plus(Span(by.div_euclid(DAY).checked_mul(-DAY)?)),
            Moment::At(_) => self.plus(Span(by.checked_neg()?)),
        }
    }
}

/// Python's dates begin with the year 1.
pub(super) fn in_range(date: Date) -> Option<Date> {
    (date.year() >= 1).then_some(date)
}

/// `15:04:05.678901`, with nothing behind it.
pub(super) fn parse_time(text: &str) -> Option<Time> {
    let mut parts = text.split(':');
    let time = time(&mut parts)?;
    parts.next().is_none().then_some(time)
}

/// The microseconds since midnight.
pub(super) fn of_day(time: Time) -> i64 {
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
    let small = |text| number(text).and_then(|n| i8::try_from(n).ok());
    let nanoseconds = i32::try_from(number(&fraction)? * 1000).ok()?;
    Time::new(small(hour)?, small(minute)?, small(second)?, nanoseconds).ok()
}

/// Python's `int()`, of decimal digits.
pub(super) fn number(text: &str) -> Option<i64> {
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
impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let date = self.date();
        write!(f, "{:04}-{:02}-{:02}", date.year(), date.month(), date.day())?;
        self.time().map_or(Ok(()), |time| write!(f, " {}", Iso(time)))
    }
}

/// `str()` of a timedelta.
impl fmt::Display for Span {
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
