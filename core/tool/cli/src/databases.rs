//! `quorumlite databases`: lists, creates, drops and migrates the databases of a node.

use std::io::Write;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorumlite::{MigrationProgress, MigrationStep, Migrations, Node};
use serde_json::json;

use crate::connect::NodeConnection;
use crate::failure::Failure;
use crate::node_options::NodeOptions;
use crate::output::Output;

#[derive(Debug, Args)]
pub struct DatabasesArgs {
    /// The data directory.
    dir: PathBuf,
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    node: NodeOptions,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Create a database on all nodes.
    Create {
        /// The database's name, such as users/ann.
        name: String,
        /// Start with the migrations in this folder, which has files such as 0001_people.sql.
        #[arg(long, value_name = "FOLDER")]
        migrations: Option<PathBuf>,
    },
    /// Delete a database on all nodes and devices, with its feeds.
    Drop {
        /// The database's name.
        name: String,
    },
    /// Apply the pending migrations to many databases. After an interruption, run it again.
    Migrate {
        /// The databases, such as 'users/*'. A * stands for any text, and never matches main.
        pattern: String,
        /// The folder of migrations, with files such as 0001_people.sql.
        migrations: PathBuf,
    },
}

/// Runs the action. Without one, it lists the databases.
pub fn databases(args: DatabasesArgs, json: bool) -> Result<(), Failure> {
    let DatabasesArgs { dir, action, node } = args;
    NodeConnection::existing(&dir, &node)?.once(async move |node| {
        match action {
            Some(Action::Create { name, migrations }) => {
                node.create_database(&name, migrations.map(Migrations::Folder)).await?;
            }
            Some(Action::Drop { name }) => node.drop_database(&name).await?,
            Some(Action::Migrate { pattern, migrations }) => {
                migrate(node, &pattern, migrations, json).await?;
            }
            None if json => print(&json!(node.databases().await?).to_string())?,
            None => print(&node.databases().await?.join("\n"))?,
        }
        Ok(())
    })
}

/// Prints a line for each database, and then how many had pending migrations.
async fn migrate(node: &Node, pattern: &str, folder: PathBuf, json: bool) -> Result<(), Failure> {
    let migrator = node.databases_migrator(pattern, Migrations::Folder(folder));
    let mut last = MigrationProgress::default();
    while let MigrationStep::Progress(progress) = migrator.next().await? {
        if !json {
            let outcome = if progress.failed > last.failed { " failed" } else { "" };
            print(&format!(
                "[{}/{}] {}{outcome}",
                progress.done, progress.total, progress.database
            ))?;
        }
        last = progress;
    }
    let MigrationProgress { migrated, total, .. } = last;
    if json {
        print(&json!({ "migrated": migrated, "total": total }).to_string())
    } else {
        print(&format!("{migrated} of {total} databases had pending migrations"))
    }
}

fn print(text: &str) -> Result<(), Failure> {
    let mut out = Output::standard();
    writeln!(out, "{text}")?;
    Ok(out.flush()?)
}
