//! Migrations: numbered schema changes, each applied once in the cluster.
//!
//! [`load`] takes each [`definition`] from a list or a [`folder`], [`history`] finds the pending ones,
//! [`text`] splits their SQL, [`sections`] leaves out its down sections, [`directives`] refuses
//! other tools' conditions, and [`run`] applies them. [`databases`] does that for many databases,
//! and [`migrator`] for the functions of other languages.

mod databases;
mod definition;
mod directives;
mod folder;
mod history;
mod load;
mod migrator;
mod run;
mod sections;
mod text;

pub use definition::{Migration, Migrations};
pub use history::MigrationReport;
pub use migrator::{MigrationStep, Migrator};
pub use run::MigrateOptions;
