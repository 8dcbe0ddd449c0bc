//! [`Layout`]: fits the rows of a file to the columns of a table, or says why they do not fit.

use super::separated::Row;

/// The separators that a file may have instead of the one in use.
const USUAL_SEPARATORS: [char; 4] = [';', '\t', ',', '|'];

pub struct Layout {
    separator: char,
    pub columns: usize,
    /// The number of values in the first row.
    width: Option<usize>,
    /// The first line with too few values, and the number of such rows.
    pub short: Option<(u64, u64)>,
}

impl Layout {
    /// For a table that exists.
    pub fn new(separator: char, columns: usize) -> Layout {
        Layout { separator, columns, width: None, short: None }
    }

    /// For a new table. Returns the names of its columns too.
    pub fn from_header(separator: char, header: Row) -> Result<(Layout, Vec<String>), String> {
        let mut layout = Layout::new(separator, header.values.len());
        if let Some(other) = layout.other_separator(&header) {
            return Err(layout.wrong_separator(&header, other));
        }
        let mut names = header.values;
        layout.width = Some(names.len());
        // Some programs end each line with a separator.
        while names.len() > 1 && names.pop_if(|name| name.is_empty()).is_some() {}
        layout.columns = names.len();
        Ok((layout, names))
    }

    /// Only a `skipped` header can show that `Tea;1,50` is not `Tea;1` and `50`.
    pub fn check_skipped(&self, skipped: &Row, first: &Row) -> Result<(), String> {
        match self.other_separator(skipped) {
            Some(other) if self.fits(skipped, other) && self.fits(first, other) => {
                Err(self.wrong_separator(skipped, other))
            }
            _ => Ok(()),
        }
    }

    /// The values of `row`, at most one for each column, or `None` if it is only a blank line.
    pub fn fit(&mut self, mut row: Row) -> Result<Option<Vec<String>>, String> {
        let count = row.values.len();
        let columns = self.columns;
        // With one column, that is how an empty value is written.
        if row.is_blank_line() && columns > 1 {
            return Ok(None);
        }
        let width = *self.width.get_or_insert(count);
        if count < columns {
            if let Some(other) = self.other_separator(&row) {
                return Err(self.wrong_separator(&row, other));
            }
            self.short.get_or_insert((row.line, 0)).1 += 1;
        } else if count > columns {
            // In a row that is wider than the first, a stray separator may have shifted the values.
            if count > width || row.values[columns..].iter().any(|value| !value.is_empty()) {
                return Err(format!(
                    "line {} has {count} values, but the table takes {columns}: put a value that \
                     contains {:?} in quotes, set the file's separator with .separator, or leave \
                     out a title with --skip",
                    row.line, self.separator
                ));
            }
            row.values.truncate(columns);
        }
        Ok(Some(row.values))
    }

    /// A separator that splits a `row` which ours does not split, or splits it into the columns.
    fn other_separator(&self, row: &Row) -> Option<char> {
        let others = USUAL_SEPARATORS.into_iter().filter(|other| *other != self.separator);
        others.filter(|_| !row.has_quotes).find(|other| match &row.values[..] {
            [only] => only.contains(*other),
            values => values.len() < self.columns && self.fits(row, *other),
        })
    }

    fn fits(&self, row: &Row, other: char) -> bool {
        let count: usize = row.values.iter().map(|value| value.matches(other).count()).sum();
        count + 1 == self.columns
    }

    fn wrong_separator(&self, row: &Row, other: char) -> String {
        format!(
            "line {} seems to be separated by {other:?}, and not by {:?}: run .separator {:?} and \
             import it without --csv, or else put the value in quotes",
            row.line,
            self.separator,
            other.to_string()
        )
    }
}
