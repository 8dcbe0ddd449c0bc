//! [`DatabaseArg`]: which of a node's databases a command uses.

use clap::Args;
use quorumlite::ErrorCode;
use quorumlite::driver::MAIN;
use quorumlite::{Database, Node};

use crate::failure::Failure;

/// How many names an error lists.
const MAX_NAMES: usize = 10;

#[derive(Debug, Clone, Args)]
pub struct DatabaseArg {
    /// One of the node's databases, as `quorumlite databases` lists them. The default is `main`.
    #[arg(long = "database", value_name = "NAME", id = "database")]
    pub name: Option<String>,
}

impl DatabaseArg {
    /// The chosen database of `node`.
    ///
    /// # Errors
    /// `CONFIG_DATABASE_UNKNOWN`, also if none was chosen and the node has only others than `main`.
    pub async fn open(&self, node: &Node) -> Result<Database, Failure> {
        match &self.name {
            Some(name) => Ok(node.database(name).await?),
            None => require_main(node).await.map(|()| node.clone().into()).map_err(Into::into),
        }
    }
}

/// Keeps a command from using an empty `main` by accident, on a node that has other databases.
pub async fn require_main(node: &Node) -> quorumlite::Result<()> {
    let mut names = node.stored_databases().await?;
    if names.is_empty() || names.iter().any(|name| name == MAIN) {
        return Ok(());
    }
    if names.len() > MAX_NAMES {
        names.splice(MAX_NAMES.., ["...".to_owned()]);
    }
    let message = format!(
        "this node has no database called main: choose one of {} with --database, or with .use in \
         the shell",
        names.join(", ")
    );
    Err(quorumlite::Error::new(ErrorCode::ConfigDatabaseUnknown, message))
}
