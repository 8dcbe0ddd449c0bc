//! [`Grid`]: output modes with aligned columns.
//!
//! The output equals that of `sqlite3`, and a result of any size is streamed. Table libraries such
//! as comfy-table need all rows first, wrap between words, and centre a heading differently.

use std::io::{self, Write};

use quorumlite::Value;
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

use super::value::shown;
use super::{Mode, Style};

/// Longer values wrap.
const MAX_WIDTH: usize = 60;
/// Bytes of rows buffered to choose the column widths. Later rows are streamed.
const MAX_BUFFERED_BYTES: usize = 16 << 20;

/// The left, middle and right border characters.
type Border = [&'static str; 3];

/// A horizontal rule: its corners and its fill character.
type Rule = (Border, &'static str);

/// The characters that a mode draws with.
struct Glyphs {
    cells: Border,
    top: Option<Rule>,
    middle: Rule,
    bottom: Option<Rule>,
    /// The row separator used if any row spans several lines.
    between: Between,
}

#[derive(PartialEq)]
enum Between {
    Nothing,
    Blank,
    Middle,
}

const BOX: Glyphs = Glyphs {
    cells: ["│ ", " │ ", " │"],
    top: Some((["┌─", "─┬─", "─┐"], "─")),
    middle: (["├─", "─┼─", "─┤"], "─"),
    bottom: Some((["└─", "─┴─", "─┘"], "─")),
    between: Between::Middle,
};
const TABLE: Glyphs = Glyphs {
    cells: ["| ", " | ", " |"],
    top: Some((["+-", "-+-", "-+"], "-")),
    middle: (["+-", "-+-", "-+"], "-"),
    bottom: Some((["+-", "-+-", "-+"], "-")),
    between: Between::Middle,
};
const MARKDOWN: Glyphs = Glyphs {
    cells: ["| ", " | ", " |"],
    top: None,
    middle: (["|-", "-|-", "-|"], "-"),
    bottom: None,
    between: Between::Nothing,
};
const COLUMN: Glyphs = Glyphs {
    cells: ["", "  ", ""],
    top: None,
    middle: (["", "  ", ""], "-"),
    bottom: None,
    between: Between::Blank,
};

/// The lines of each cell of a row.
type Cells = Vec<Vec<String>>;

/// Buffers rows to measure them, then prints them aligned.
pub struct Grid {
    glyphs: &'static Glyphs,
    null: String,
    header: Cells,
    has_header: bool,
    is_centred: bool,
    widths: Vec<usize>,
    /// Like [`Style::widths`], for each column.
    wanted: Vec<i16>,
    buffered: Vec<Cells>,
    buffered_bytes: usize,
    /// The header is written, so the widths are final.
    begun: bool,
    /// Some row takes several lines.
    is_tall: bool,
    written: u64,
}

impl Grid {
    pub fn new(style: &Style, columns: &[String]) -> Grid {
        let glyphs = match style.mode {
            Mode::Box => &BOX,
            Mode::Table => &TABLE,
            Mode::Markdown => &MARKDOWN,
            _ => &COLUMN,
        };
        let is_column = style.mode == Mode::Column;
        let has_header = !is_column || style.shows_headers();
        let mut wanted = style.widths.clone();
        wanted.resize(columns.len(), 0);
        let mut header: Cells =
            columns.iter().zip(&wanted).map(|(name, width)| wrap(name, *width)).collect();
        for (lines, _) in header.iter_mut().zip(&wanted).filter(|(_, width)| **width != 0) {
            lines.truncate(1);
        }
        let mut grid = Grid {
            glyphs,
            null: style.null.clone(),
            has_header,
            is_centred: !is_column,
            widths: wanted.iter().map(|width| width.unsigned_abs().into()).collect(),
            wanted,
            buffered: Vec::new(),
            buffered_bytes: 0,
            begun: false,
            is_tall: false,
            written: 0,
            header: Vec::new(),
        };
        grid.widen(&header);
        grid.header = header;
        grid
    }

    fn widen(&mut self, cells: &Cells) {
        for (width, lines) in self.widths.iter_mut().zip(cells) {
            *width = lines.iter().map(|line| line.width()).fold(*width, usize::max);
        }
        self.is_tall |= cells.iter().any(|lines| lines.len() > 1);
    }

    pub fn row(&mut self, row: &[Value], out: &mut dyn Write) -> io::Result<()> {
        let cell = |(value, width): (&Value, &i16)| wrap(&shown(value, &self.null), *width);
        let cells: Cells = row.iter().zip(&self.wanted).map(cell).collect();
        if self.begun {
            return self.write_row(&cells, out);
        }
        self.widen(&cells);
        self.buffered_bytes += cells.iter().flatten().map(|line| line.len() + 24).sum::<usize>();
        self.buffered.push(cells);
        if self.buffered_bytes > MAX_BUFFERED_BYTES { self.begin(out) } else { Ok(()) }
    }

    pub fn end(mut self, out: &mut dyn Write) -> io::Result<()> {
        if !self.begun && !self.buffered.is_empty() {
            self.begin(out)?;
        }
        match &self.glyphs.bottom {
            Some(rule) if self.begun => self.write_rule(rule, out),
            _ => Ok(()),
        }
    }

    /// Writes the header and the buffered rows.
    fn begin(&mut self, out: &mut dyn Write) -> io::Result<()> {
        self.begun = true;
        if let Some(rule) = &self.glyphs.top {
            self.write_rule(rule, out)?;
        }
        if self.has_header {
            self.write_cells(&self.header, self.is_centred, out)?;
            self.write_rule(&self.glyphs.middle, out)?;
        }
        for cells in std::mem::take(&mut self.buffered) {
            self.write_row(&cells, out)?;
        }
        Ok(())
    }

    fn write_row(&mut self, cells: &Cells, out: &mut dyn Write) -> io::Result<()> {
        if self.is_tall && self.written > 0 {
            match self.glyphs.between {
                Between::Nothing => {}
                Between::Blank => writeln!(out)?,
                Between::Middle => self.write_rule(&self.glyphs.middle, out)?,
            }
        }
        self.written += 1;
        self.write_cells(cells, false, out)
    }

    fn write_cells(&self, cells: &Cells, centred: bool, out: &mut dyn Write) -> io::Result<()> {
        let [left, between, right] = self.glyphs.cells;
        let height = cells.iter().map(Vec::len).max().unwrap_or(0);
        for i in 0..height {
            out.write_all(left.as_bytes())?;
            for (at, (lines, width)) in cells.iter().zip(&self.widths).enumerate() {
                if at > 0 {
                    out.write_all(between.as_bytes())?;
                }
                let line = lines.get(i).map_or("", String::as_str);
                let blanks = width.saturating_sub(line.width());
                let before = if centred {
                    blanks / 2
                } else if self.wanted[at] < 0 {
                    blanks
                } else {
                    0
                };
                let after = blanks - before;
                write!(out, "{:before$}{line}{:after$}", "", "")?;
            }
            writeln!(out, "{right}")?;
        }
        Ok(())
    }

    fn write_rule(&self, rule: &Rule, out: &mut dyn Write) -> io::Result<()> {
        let ([left, between, right], sign) = rule;
        let parts: Vec<String> = self.widths.iter().map(|width| sign.repeat(*width)).collect();
        writeln!(out, "{left}{}{right}", parts.join(between))
    }
}

/// The lines that `text` takes in a cell whose width is `wanted`; at least one.
fn wrap(text: &str, wanted: i16) -> Vec<String> {
    const TAB: usize = 8;
    let widest = if wanted == 0 { MAX_WIDTH } else { wanted.unsigned_abs().into() };
    let mut lines = vec![String::new()];
    let mut width = 0;
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        let is_end = c == '\n' || (c == '\r' && chars.next_if_eq(&'\n').is_some());
        let (taken, blanks) = match c {
            '\t' => (TAB - width % TAB, TAB - width % TAB),
            c => (c.width().unwrap_or(1), 0),
        };
        if is_end || (width > 0 && width + taken > widest) {
            lines.push(String::new());
            width = 0;
        }
        if is_end {
            continue;
        }
        let Some(line) = lines.last_mut() else { continue };
        if blanks > 0 {
            line.extend(std::iter::repeat_n(' ', blanks));
        } else {
            line.push(c);
        }
        width += taken;
    }
    lines
}
