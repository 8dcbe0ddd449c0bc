//! The names of the tables that a statement drops, renames or fills.

use super::{after_blanks, has_keyword, inserted_table, is_one_of, starts_with, tokens, unquote};

/// The table of a DROP TABLE, without its schema and quotes.
pub fn dropped_table(sql: &str) -> Option<String> {
    let name = *words_after(sql, "DROP")?.last()?;
    Some(unquote(name).into_owned())
}

/// The table of a CREATE TABLE that is not temporary, without its schema and quotes.
pub fn created_table(sql: &str) -> Option<String> {
    let words = words_after(sql, "CREATE")?;
    let name = words.into_iter().take_while(|word| !is_one_of(word, &["(", "AS"])).last()?;
    Some(unquote(name).into_owned())
}

/// The table of an INSERT that asks neither to replace or update rows, nor to return any.
pub fn appended_table(sql: &str) -> Option<String> {
    let table = inserted_table(sql)?;
    let mut verb = tokens(sql).take_while(|token| !is_one_of(token, &["INTO"]));
    let does_more = verb.any(|token| is_one_of(token, &["REPLACE"]))
        || tokens(sql).any(|token| is_one_of(token, &["UPDATE", "RETURNING"]));
    (!does_more).then(|| table.into_owned())
}

/// The table that gets the rows of another, as in the last step of a rebuild: by a rename, or by
/// an INSERT that selects them.
pub fn refilled_table(sql: &str) -> Option<String> {
    match inserted_table(sql) {
        Some(table) => has_keyword(sql, "FROM").then(|| table.into_owned()),
        None => new_table_name(sql),
    }
}

/// The name that an ALTER TABLE gives to its table, without quotes.
pub(crate) fn new_table_name(sql: &str) -> Option<String> {
    let [.., rename, to, name] = words_after(sql, "ALTER")?[..] else { return None };
    let is_rename = is_one_of(rename, &["RENAME"]) && is_one_of(to, &["TO"]);
    is_rename.then(|| unquote(name).into_owned())
}

/// The other tokens of a statement that begins with `keyword` and TABLE.
fn words_after<'a>(sql: &'a str, keyword: &str) -> Option<Vec<&'a str>> {
    let sql = Some(after_blanks(sql)).filter(|sql| starts_with(sql, keyword))?;
    let mut words = tokens(sql).take_while(|token| *token != ";");
    let is_match = is_one_of(words.next()?, &[keyword]) && is_one_of(words.next()?, &["TABLE"]);
    is_match.then(|| words.collect())
}
