//! Lists on the command line.

use std::convert::Infallible;

/// Parses an item of a list, whose commas may have blanks around them.
pub fn item<T: for<'a> From<&'a str>>(text: &str) -> Result<T, Infallible> {
    Ok(text.trim().into())
}
