//! The date, time and duration functions that Django's SQLite backend calls. Results match
//! `django.db.backends.sqlite3._functions`; an unparsable value gives NULL.

use jiff::SignedDuration;
use jiff::civil::Date;
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Result};

use super::calls::{Call, charge, define, invalid_argument};
use super::temporal::{
    Iso, Temporal, Timedelta, in_range, micros_since_midnight, microsecond, parse_int, parse_time,
};
use super::zones;

/// The approximate cost of a conversion, in budget steps.
const STEPS: u64 = 16;

pub(super) fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    define(conn, "django_date_extract", 2, datetime_extract)?;
    define(conn, "django_date_trunc", 4, date_trunc)?;
    define(conn, "django_datetime_cast_date", 3, datetime_cast_date)?;
    define(conn, "django_datetime_cast_time", 3, datetime_cast_time)?;
    define(conn, "django_datetime_extract", 4, datetime_extract)?;
    define(conn, "django_datetime_trunc", 4, datetime_trunc)?;
    define(conn, "django_time_extract", 2, time_extract)?;
    define(conn, "django_time_trunc", 4, time_trunc)?;
    define(conn, "django_time_diff", 2, time_diff)?;
    define(conn, "django_timestamp_diff", 2, timestamp_diff)?;
    define(conn, "django_format_dtdelta", 3, format_dtdelta)
}

/// The argument, if it is valid text.
fn text<'a>(call: &'a Call<'_>, i: usize) -> Option<&'a str> {
    match call.value(i) {
        ValueRef::Text(bytes) => std::str::from_utf8(bytes).ok(),
        _ => None,
    }
}

fn temporal(call: &Call<'_>, i: usize) -> Option<Temporal> {
    text(call, i).and_then(Temporal::parse)
}

/// Converts argument `i` from the zone in argument `i + 2` to the zone in `i + 1`, if the function
/// has those arguments.
fn local(call: &Call<'_>, i: usize) -> Result<Option<Temporal>> {
    charge(STEPS)?;
    let stored = temporal(call, i);
    let has_zones = call.0.len() > i + 2;
    let zone = |i| if has_zones { text(call, i) } else { None };
    let (wanted, from) = (zone(i + 1), zone(i + 2).filter(|name| !name.is_empty()));
    let Some(stored) = stored else { return Ok(None) };
    let Some(from) = from else {
        return match wanted {
            Some(name) if zone(i + 2).is_none() => Err(invalid_argument(format!(
                "{name}: the time zone of the stored value is missing"
            ))),
            _ => Ok(Some(stored)),
        };
    };
    let Temporal::DateTime(mut at) = stored else { return Ok(None) };
    let known = |name: &str| {
        zones::named(name)
            .ok_or_else(|| invalid_argument(format!("there is no time zone named {name}")))
    };
    let stored_in = known(from)?;
    let Some(wanted) = wanted.filter(|name| *name != from) else { return Ok(Some(stored)) };
    let (name, offset) = name_and_offset(wanted);
    let Ok(moved) = at.checked_add(offset) else { return Ok(None) };
    at = moved;
    if !name.is_empty() && name != from {
        let wanted = known(name)?;
        // An ambiguous local time resolves to the earlier instant, as in Python.
        let Ok(instant) = stored_in.to_ambiguous_timestamp(at).compatible() else {
            return Ok(None);
        };
        at = wanted.to_datetime(instant);
    }
    Ok(in_range(at.date()).map(|_| Temporal::DateTime(at)))
}

/// Splits a name such as `UTC+05:30`. The offset must be a valid time: `America/Port-au-Prince` has
/// none.
fn name_and_offset(zone: &str) -> (&str, SignedDuration) {
    for (sign, by) in [('+', 1), ('-', -1)] {
        let Some((name, offset)) = zone.rsplit_once(sign) else { continue };
        let (hours, minutes) = offset.split_once(':').unwrap_or((offset, "00"));
        let is_whole = offset.contains(':') || hours.len() == 2;
        let part = |text: &str, most: i64| {
            let is_digits = text.bytes().all(|byte| byte.is_ascii_digit());
            parse_int(text).filter(|n| is_digits && *n <= most)
        };
        if let (true, Some(hours), Some(minutes)) = (is_whole, part(hours, 23), part(minutes, 59)) {
            return (name, SignedDuration::from_mins(by * (hours * 60 + minutes)));
        }
    }
    (zone, SignedDuration::ZERO)
}

fn lookup<'a>(call: &'a Call<'_>) -> &'a str {
    text(call, 0).unwrap_or_default()
}

fn unsupported(call: &Call<'_>) -> rusqlite::Error {
    invalid_argument(format!("Unsupported lookup type: '{}'", lookup(call)))
}

/// `extract(lookup, moment)`, or with two time zones.
fn datetime_extract(call: &Call<'_>) -> Result<Value> {
    let Some(temporal) = local(call, 1)? else { return Ok(Value::Null) };
    let date = temporal.date();
    let weekday = date.weekday().to_monday_one_offset();
    let part = match lookup(call) {
        "year" => date.year().into(),
        "month" => date.month().into(),
        "day" => date.day().into(),
        "week_day" => i64::from(weekday) % 7 + 1,
        "iso_week_day" => weekday.into(),
        "week" => date.iso_week_date().week().into(),
        "iso_year" => date.iso_week_date().year().into(),
        "quarter" => (i64::from(date.month()) + 2) / 3,
        _ => return extract_from_time(call, temporal.time()),
    };
    Ok(Value::Integer(part))
}

fn time_extract(call: &Call<'_>) -> Result<Value> {
    charge(STEPS)?;
    let Some(time) = text(call, 1).and_then(parse_time) else { return Ok(Value::Null) };
    extract_from_time(call, Some(time))
}

fn extract_from_time(call: &Call<'_>, time: Option<jiff::civil::Time>) -> Result<Value> {
    let time = time.ok_or_else(|| unsupported(call))?;
    Ok(Value::Integer(match lookup(call) {
        "hour" => time.hour().into(),
        "minute" => time.minute().into(),
        "second" => time.second().into(),
        "microsecond" => microsecond(time).into(),
        _ => return Err(unsupported(call)),
    }))
}

/// The first day of the period named by the lookup; `None` for an unknown lookup.
fn first_day(call: &Call<'_>, date: Date) -> Option<Option<Date>> {
    let (year, month) = (date.year(), date.month());
    let first = match lookup(call) {
        "year" => Date::new(year, 1, 1),
        "quarter" => Date::new(year, month - (month - 1) % 3, 1),
        "month" => Date::new(year, month, 1),
        "week" => {
            let days = date.weekday().to_monday_zero_offset();
            date.checked_sub(SignedDuration::from_hours(i64::from(days) * 24))
        }
        "day" => Ok(date),
        _ => return None,
    };
    Some(first.ok().and_then(in_range))
}

fn date_trunc(call: &Call<'_>) -> Result<Value> {
    let Some(temporal) = local(call, 1)? else { return Ok(Value::Null) };
    let first = first_day(call, temporal.date()).ok_or_else(|| unsupported(call))?;
    Ok(first.map(|date| Temporal::Date(date).to_string()).into())
}

/// Truncates the time to the hour, minute or second that the lookup names.
fn truncate_time(call: &Call<'_>, time: Option<jiff::civil::Time>) -> Result<String> {
    let time = time.ok_or_else(|| unsupported(call))?;
    let (hour, minute, second) = (time.hour(), time.minute(), time.second());
    match lookup(call) {
        "hour" => Ok(format!("{hour:02}:00:00")),
        "minute" => Ok(format!("{hour:02}:{minute:02}:00")),
        "second" => Ok(format!("{hour:02}:{minute:02}:{second:02}")),
        _ => Err(unsupported(call)),
    }
}

fn datetime_trunc(call: &Call<'_>) -> Result<Value> {
    let Some(temporal) = local(call, 1)? else { return Ok(Value::Null) };
    let date = temporal.date();
    if let Some(first) = first_day(call, date) {
        return Ok(first.map(|date| format!("{} 00:00:00", Temporal::Date(date))).into());
    }
    Ok(format!("{} {}", Temporal::Date(date), truncate_time(call, temporal.time())?).into())
}

/// Accepts a time or a datetime.
fn time_trunc(call: &Call<'_>) -> Result<Value> {
    let time = match local(call, 1)? {
        Some(temporal) => temporal.time(),
        None => match text(call, 1).and_then(parse_time) {
            None => return Ok(Value::Null),
            time => time,
        },
    };
    truncate_time(call, time).map(Value::Text)
}

fn datetime_cast_date(call: &Call<'_>) -> Result<Value> {
    Ok(local(call, 0)?.map(|temporal| Temporal::Date(temporal.date()).to_string()).into())
}

fn datetime_cast_time(call: &Call<'_>) -> Result<Value> {
    Ok(local(call, 0)?.and_then(Temporal::time).map(|time| Iso(time).to_string()).into())
}

/// In microseconds.
fn time_diff(call: &Call<'_>) -> Result<Value> {
    charge(STEPS)?;
    let time = |i| text(call, i).and_then(parse_time);
    let (Some(a), Some(b)) = (time(0), time(1)) else { return Ok(Value::Null) };
    Ok((micros_since_midnight(a) - micros_since_midnight(b)).into())
}

/// In microseconds.
fn timestamp_diff(call: &Call<'_>) -> Result<Value> {
    charge(STEPS)?;
    let (Some(a), Some(b)) = (temporal(call, 0), temporal(call, 1)) else { return Ok(Value::Null) };
    Ok(a.since(b).map(|Timedelta(between)| between).into())
}

/// `format_dtdelta(operator, a, b)`: arithmetic on dates, datetimes and durations in microseconds.
/// Sums and differences are formatted as in Python.
fn format_dtdelta(call: &Call<'_>) -> Result<Value> {
    charge(STEPS)?;
    if (0..3).any(|i| matches!(call.value(i), ValueRef::Null)) {
        return Ok(Value::Null);
    }
    let operator = text(call, 0).unwrap_or_default().trim();
    if !matches!(operator, "+" | "-") {
        return scaled(operator, call.value(1), call.value(2));
    }
    let operand = |i| match call.value(i) {
        ValueRef::Integer(microseconds) => Some(Operand::Timedelta(Timedelta(microseconds))),
        _ => temporal(call, i).map(Operand::Temporal),
    };
    let (Some(a), Some(b)) = (operand(1), operand(2)) else { return Ok(Value::Null) };
    let moved = |temporal: Option<Temporal>| temporal.map(|m| m.to_string());
    let span = |span: Option<Timedelta>| span.map(|s| s.to_string());
    let result = match (operator, a, b) {
        ("+", Operand::Temporal(at), Operand::Timedelta(by))
        | ("+", Operand::Timedelta(by), Operand::Temporal(at)) => moved(at.plus(by)),
        ("-", Operand::Temporal(at), Operand::Timedelta(by)) => moved(at.minus(by)),
        ("-", Operand::Temporal(a), Operand::Temporal(b)) => span(a.since(b)),
        ("+", Operand::Timedelta(Timedelta(a)), Operand::Timedelta(Timedelta(b))) => {
            span(a.checked_add(b).map(Timedelta))
        }
        ("-", Operand::Timedelta(Timedelta(a)), Operand::Timedelta(Timedelta(b))) => {
            span(a.checked_sub(b).map(Timedelta))
        }
        _ => None,
    };
    Ok(result.into())
}

enum Operand {
    Temporal(Temporal),
    Timedelta(Timedelta),
}

/// Multiplies or divides a duration. Division by zero gives NULL.
fn scaled(operator: &str, a: ValueRef<'_>, b: ValueRef<'_>) -> Result<Value> {
    let float = |value| match value {
        ValueRef::Integer(i) => Some(i as f64),
        ValueRef::Real(x) => Some(x),
        _ => None,
    };
    let (Some(x), Some(y)) = (float(a), float(b)) else { return Ok(Value::Null) };
    Ok(match (operator, a, b) {
        ("*", ValueRef::Integer(a), ValueRef::Integer(b)) => a.checked_mul(b).into(),
        ("*", ..) => Value::Real(x * y),
        ("/", ..) if y != 0.0 => Value::Real(x / y),
        ("/", ..) => Value::Null,
        _ => {
            return Err(invalid_argument(format!(
                "django_format_dtdelta() does not know '{operator}'"
            )));
        }
    })
}
