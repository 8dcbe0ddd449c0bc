//! Output formats, matching the `sqlite3` shell (<https://sqlite.org/cli.html>).
//!
//! [`value`] formats single values, [`lines`] has the row-by-row modes, [`grid`] the aligned modes,
//! and [`plan`] prints query plans.

mod grid;
mod lines;
mod plan;
mod value;

use std::io::{self, Write};

use quorumlite::Value;
use quorumlite::driver::first_keyword;

use self::grid::Grid;
use self::lines::Lines;
use self::plan::{PLAN, Plan};
pub use self::value::{identifier, json as json_value};
use crate::mode::Mode;

/// An output mode and its settings.
#[derive(Debug, Clone)]
pub struct Style {
    pub mode: Mode,
    /// `None` unless set explicitly.
    pub headers: Option<bool>,
    pub null: String,
    pub column_separator: String,
    /// Whether the user has set the column separator, as opposed to a mode.
    pub is_separator_chosen: bool,
    pub row_separator: String,
    /// The widths of the first columns: 0 is automatic, and a negative width aligns right.
    pub widths: Vec<i16>,
    /// The table name for `insert` mode.
    pub table: String,
    /// Whether EXPLAIN output uses its own format regardless of the mode.
    pub explains: bool,
}

impl Style {
    /// A style with the default separators of `mode`.
    pub fn new(mode: Mode) -> Style {
        let mut style = Style {
            mode,
            headers: None,
            null: String::new(),
            column_separator: "|".to_string(),
            is_separator_chosen: false,
            row_separator: "\n".to_string(),
            widths: Vec::new(),
            table: "table".to_string(),
            explains: true,
        };
        style.change(mode);
        style
    }

    /// Sets the mode and any separators that it defines.
    pub fn change(&mut self, mode: Mode) {
        self.mode = mode;
        let (column, row) = match mode {
            Mode::List => ("|", "\n"),
            Mode::Csv => (",", "\r\n"),
            Mode::Quote => (",", "\n"),
            Mode::Tabs => ("\t", "\n"),
            Mode::Column | Mode::Line => (&*self.column_separator, "\n"),
            _ => return,
        };
        self.column_separator = column.to_string();
        self.is_separator_chosen &= matches!(mode, Mode::Column | Mode::Line);
        self.row_separator = row.to_string();
    }

    /// Whether to show column names in modes where they are optional.
    pub fn shows_headers(&self) -> bool {
        self.headers.unwrap_or(self.mode == Mode::Column)
    }
}

/// Prints one result in batches.
pub struct Printer<'a> {
    style: &'a Style,
    columns: &'a [String],
    shape: Shape,
}

enum Shape {
    Lines(Lines),
    Grid(Grid),
    Plan(Plan),
}

impl<'a> Printer<'a> {
    /// A printer for the result of `sql`.
    pub fn new(style: &'a Style, sql: &str, columns: &'a [String]) -> Printer<'a> {
        let explains = style.explains && first_keyword(sql).eq_ignore_ascii_case("EXPLAIN");
        let shape = match style.mode {
            _ if explains && columns == PLAN => Shape::Plan(Plan::default()),
            _ if explains => Shape::Grid(Grid::new(&Style::new(Mode::Column), columns)),
            Mode::Box | Mode::Column | Mode::Markdown | Mode::Table => {
                Shape::Grid(Grid::new(style, columns))
            }
            _ => Shape::Lines(Lines::default()),
        };
        Printer { style, columns, shape }
    }

    pub fn rows(&mut self, rows: &[Vec<Value>], out: &mut dyn Write) -> io::Result<()> {
        for row in rows {
            match &mut self.shape {
                Shape::Lines(lines) => lines.row(self.style, self.columns, row, out)?,
                Shape::Grid(grid) => grid.row(row, out)?,
                Shape::Plan(plan) => plan.row(row),
            }
        }
        Ok(())
    }

    /// Finishes the output after the last row.
    pub fn end(self, out: &mut dyn Write) -> io::Result<()> {
        match self.shape {
            Shape::Lines(lines) => lines.end(self.style, out),
            Shape::Grid(grid) => grid.end(out),
            Shape::Plan(plan) => plan.end(out),
        }
    }
}
