//! The modes that write each row as it comes.

use std::borrow::Cow;
use std::io::{self, Write};

use quorumlite::Value;

use super::value::{csv, identifier, json, literal, shown};
use super::{Mode, Style};

/// Prints rows without buffering.
#[derive(Default)]
pub struct Lines {
    /// How many rows were written.
    count: u64,
}

impl Lines {
    pub fn row(
        &mut self,
        style: &Style,
        columns: &[String],
        row: &[Value],
        out: &mut dyn Write,
    ) -> io::Result<()> {
        let is_first = self.count == 0;
        self.count += 1;
        match style.mode {
            Mode::Json => return write_object(columns, row, is_first, out),
            Mode::Insert => return write_insert(style, columns, row, out),
            Mode::Line => return write_fields(style, columns, row, is_first, out),
            Mode::Html => return write_markup(style, columns, row, is_first, out),
            _ => {}
        }
        if is_first && style.shows_headers() {
            let names = columns.iter().map(|name| match style.mode {
                Mode::Quote => literal(&Value::from(name)).into(),
                Mode::Csv => csv(name, &style.column_separator),
                _ => Cow::from(name),
            });
            write_joined(style, names, out)?;
        }
        let values = row.iter().map(|value| match (style.mode, value) {
            (Mode::Quote, value) => literal(value).into(),
            (Mode::Csv, value) if !value.is_null() => match shown(value, "") {
                Cow::Borrowed(text) => csv(text, &style.column_separator),
                Cow::Owned(text) => csv(&text, &style.column_separator).into_owned().into(),
            },
            _ => shown(value, &style.null),
        });
        write_joined(style, values, out)
    }

    pub fn end(self, style: &Style, out: &mut dyn Write) -> io::Result<()> {
        if style.mode == Mode::Json && self.count > 0 { writeln!(out, "]") } else { Ok(()) }
    }
}

fn write_joined<'a>(
    style: &Style,
    fields: impl Iterator<Item = Cow<'a, str>>,
    out: &mut dyn Write,
) -> io::Result<()> {
    for (i, field) in fields.enumerate() {
        if i > 0 {
            out.write_all(style.column_separator.as_bytes())?;
        }
        out.write_all(field.as_bytes())?;
    }
    out.write_all(style.row_separator.as_bytes())
}

fn write_markup(
    style: &Style,
    columns: &[String],
    row: &[Value],
    is_first: bool,
    out: &mut dyn Write,
) -> io::Result<()> {
    const ENTITIES: [(char, &str); 5] =
        [('&', "&amp;"), ('<', "&lt;"), ('>', "&gt;"), ('"', "&quot;"), ('\'', "&#39;")];
    let mut write_row = |tag: &str, cells: Vec<String>| {
        out.write_all(b"<TR>")?;
        for cell in cells {
            let cell =
                ENTITIES.iter().fold(cell, |cell, (sign, entity)| cell.replace(*sign, entity));
            writeln!(out, "<{tag}>{cell}</{tag}>")?;
        }
        writeln!(out, "</TR>")
    };
    if is_first && style.shows_headers() {
        write_row("TH", columns.to_vec())?;
    }
    write_row("TD", row.iter().map(|value| shown(value, &style.null).into_owned()).collect())
}

fn write_object(
    columns: &[String],
    row: &[Value],
    is_first: bool,
    out: &mut dyn Write,
) -> io::Result<()> {
    out.write_all(if is_first { b"[{" } else { b",\n{" })?;
    for (i, (name, value)) in columns.iter().zip(row).enumerate() {
        let comma = if i > 0 { "," } else { "" };
        write!(out, "{comma}{}:{}", json(&Value::from(name)), json(value))?;
    }
    out.write_all(b"}")
}

fn write_insert(
    style: &Style,
    columns: &[String],
    row: &[Value],
    out: &mut dyn Write,
) -> io::Result<()> {
    write!(out, "INSERT INTO {}", identifier(&style.table))?;
    if style.shows_headers() {
        let names: Vec<_> = columns.iter().map(|name| identifier(name)).collect();
        write!(out, "({})", names.join(","))?;
    }
    let values: Vec<String> = row.iter().map(literal).collect();
    writeln!(out, " VALUES({});", values.join(","))
}

fn write_fields(
    style: &Style,
    columns: &[String],
    row: &[Value],
    is_first: bool,
    out: &mut dyn Write,
) -> io::Result<()> {
    const NARROWEST: usize = 5;
    let widest = columns.iter().map(|name| name.chars().count()).max().unwrap_or(0);
    let width = widest.max(NARROWEST);
    if !is_first {
        out.write_all(style.row_separator.as_bytes())?;
    }
    for (name, value) in columns.iter().zip(row) {
        // Pad by hand, because `format!` limits the width.
        let blanks = " ".repeat(width - name.chars().count());
        write!(out, "{blanks}{name} = {}{}", shown(value, &style.null), style.row_separator)?;
    }
    Ok(())
}
