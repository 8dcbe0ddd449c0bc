//! Migrations: numbered changes of the database, each applied once in the whole cluster.
//!
//! [`definition`] is what a program brings, [`folder`] reads it from files, [`history`] compares it with what the database
//! has recorded, [`text`] takes SQL apart, and [`migrator`] applies what is pending.

mod definition;
mod history;
mod migrator;
mod text;

pub use definition::{Migration, Migrations};
pub use history::MigrationReport;
pub use migrator::{MigrateOptions, MigrationStep, Migrator};
