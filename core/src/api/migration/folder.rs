//! Reads a folder of migrations, which may have been written for another tool.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use quorumlite_base::error::{Error, Result};

use super::definition::{Migration, invalid_migration};

/// The endings of other tools' migrations that are code or changelogs, and of misnamed SQL. Notes
/// and data, such as `.md` and `.csv`, may have a number too.
const OTHER_KINDS: &str = ".js .mjs .cjs .ts .mts .cts .py .go .rb .php .java .kt .groovy .scala \
                           .rs .swift .cs .exs .sh .xml .yaml .yml .ddl .psql .pgsql .sql.txt";
const DOWN_WORDS: [&str; 4] = ["down", "rollback", "undo", "revert"];

/// Reads all `.sql` files except hidden ones and other tools' down migrations. Blocks.
///
/// # Errors
/// `Config` if a file is unreadable or has no version, or a migration is in a subfolder or is not
/// SQL: skipping it would hide a mistake.
pub(super) fn read_folder(folder: &Path) -> Result<Vec<Migration>> {
    let mut all = Vec::new();
    let mut others = BTreeMap::new();
    for entry in std::fs::read_dir(folder).map_err(|e| failed(folder, e))? {
        let entry = entry.map_err(|e| failed(folder, e))?;
        let path = entry.path();
        let file = entry.file_name();
        let file = file.to_string_lossy();
        if path.is_dir() {
            refuse_nested(&path, false)?;
        } else if let Some(stem) = stem(&file) {
            let (version, name) = numbered(stem).ok_or_else(|| misnamed(&path, stem))?;
            let sql = std::fs::read_to_string(&path).map_err(|e| failed(&path, e))?;
            all.push(Migration::sql(version, name, sql));
        } else if let Some(version) = version_of_other_kind(&file) {
            others.insert(version, path);
        }
    }
    // A file that shares its version with a migration belongs to that, as its generator does.
    for migration in &all {
        others.remove(&migration.version);
    }
    if let Some(path) = others.values().next() {
        return Err(invalid_migration(format!(
            "{} is numbered like a migration, but only .sql files are applied. Write it in SQL, \
             or pass a list with a function. If it is no migration, or the database has its \
             change already, put _ before its name",
            path.display()
        )));
    }
    Ok(without_down_twins(all))
}

/// Leaves out `2_a_down` beside `2_a` or `2_a_up`. Without a twin, such a name is ordinary, as in
/// `3_add_thumbs_down`. With a twin of a lower version, only its statements can tell.
fn without_down_twins(mut all: Vec<Migration>) -> Vec<Migration> {
    let mut ups = BTreeMap::<String, BTreeSet<u64>>::new();
    for migration in &all {
        let name = &migration.name;
        let subject = before_last_word(name, &["up"]).unwrap_or_else(|| name.to_lowercase());
        ups.entry(subject).or_default().insert(migration.version);
    }
    all.retain_mut(|migration| {
        let subject = before_last_word(&migration.name, &DOWN_WORDS);
        let twins = subject.and_then(|subject| ups.get(&subject));
        let twin = twins.and_then(|twins| twins.range(..=migration.version).next_back());
        migration.may_undo = twin.copied();
        migration.may_undo != Some(migration.version)
    });
    all
}

/// The rest of `name` in lower case, if its last word is one of `words`.
fn before_last_word(name: &str, words: &[&str]) -> Option<String> {
    let name = name.to_lowercase();
    let (subject, last) = name.rsplit_once(['_', '-', '.', ' ']).unwrap_or(("", &name));
    words.contains(&last).then(|| subject.trim_end_matches(['_', '-']).to_owned())
}

fn version_of_other_kind(file: &str) -> Option<u64> {
    let file = file.to_ascii_lowercase();
    let stem = OTHER_KINDS.split(' ').find_map(|ending| file.strip_suffix(ending))?;
    stem.split(['_', '-', '.']).next()?.parse().ok()
}

fn misnamed(path: &Path, stem: &str) -> Error {
    let flyway = stem.split_once("__").and_then(|(start, _)| start.split_at_checked(1));
    let is_version = |text: &str| text.starts_with(|c: char| c.is_ascii_digit());
    let advice = match flyway {
        Some(("V" | "B", version)) if is_version(version) => {
            "has a name of Flyway, whose versions and history are not read: begin it with a whole \
             number instead, like 0001_people.sql"
        }
        Some(("U", version)) if is_version(version) => {
            "is an undo migration of Flyway, which must not run: move it out of the folder"
        }
        Some(("R", "")) => {
            "is a repeatable migration of Flyway, but each migration runs once: name it like \
             0001_people.sql, and add a new file for each change"
        }
        _ => "has no version, which is a whole number before _ or -: name it like 0001_people.sql",
    };
    invalid_migration(format!("{} {advice}", path.display()))
}

/// Refuses a migration in the subfolder `folder`. It is not applied, because 0.4 skipped it, and
/// its change may have been made in another way since. Other SQL, such as `seeds/people.sql`, is
/// no migration unless a folder on the way to it has a version.
fn refuse_nested(folder: &Path, has_version: bool) -> Result<()> {
    let starts_with_digit = |name: &str| name.starts_with(|c: char| c.is_ascii_digit());
    let name = folder.file_name().unwrap_or_default().to_string_lossy();
    // Only root can read the `lost+found` of a volume.
    if name.starts_with(['.', '_']) || name == "lost+found" {
        return Ok(());
    }
    let has_version = has_version || starts_with_digit(&name);
    for entry in std::fs::read_dir(folder).map_err(|e| failed(folder, e))? {
        let entry = entry.map_err(|e| failed(folder, e))?;
        let path = entry.path();
        // Links are not followed here, as they may form a cycle.
        if entry.file_type().map_err(|e| failed(&path, e))?.is_dir() {
            refuse_nested(&path, has_version)?;
        } else if let Some(stem) = stem(&entry.file_name().to_string_lossy().to_lowercase())
            && stem != "down"
            && (has_version || starts_with_digit(stem) || matches!(stem, "migration" | "up"))
        {
            return Err(invalid_migration(format!(
                "{} is in a subfolder, where migrations are not read. To apply it, move it into \
                 the folder itself under a name like 0002_pets.sql, with a higher version than \
                 any that is applied. If the database has this change already, or should not get \
                 it, put _ before the subfolder's name",
                path.display()
            )));
        }
    }
    Ok(())
}

fn failed(path: &Path, e: std::io::Error) -> Error {
    invalid_migration(format!("migrations cannot be read from {}: {e}", path.display()))
        .with_source(e)
}

/// The file name without extensions, if the file is a migration.
fn stem(file: &str) -> Option<&str> {
    let (stem, ending) = file.rsplit_once('.')?;
    let is_down = stem.to_ascii_lowercase().ends_with(".down");
    let counts = ending.eq_ignore_ascii_case("sql") && !file.starts_with('.') && !is_down;
    counts.then(|| stem.strip_suffix(".up").unwrap_or(stem))
}

fn numbered(stem: &str) -> Option<(u64, &str)> {
    let (digits, name) = stem.split_once(['_', '-']).unwrap_or((stem, ""));
    Some((digits.parse().ok()?, name))
}
