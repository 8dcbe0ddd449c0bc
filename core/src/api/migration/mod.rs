//! Migrations: numbered schema changes, each applied once in the cluster.
//!
//! [`definition`] loads them, [`history`] finds the pending ones, [`text`] splits their SQL, and
//! [`migrator`] applies them. [`databases`] does that for many databases.

mod databases;
mod definition;
mod history;
mod migrator;
mod text;

pub use databases::DatabasesMigrator;

pub use definition::{Migration, Migrations};
pub use history::MigrationReport;
pub use migrator::{MigrateOptions, MigrationStep, Migrator};
