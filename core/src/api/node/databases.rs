//! Listing, using and dropping the databases of a node. See `docs/guides/databases.md`.

use quorumlite_base::boxed::boxed;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::{ErrorCode, Result};
use quorumlite_pages::{MAIN, names};

use super::Node;
use crate::api::database::Database;
use crate::ipc::protocol::admin_command::Command;
use crate::ipc::protocol::subscription_call::Call;
use crate::ipc::protocol::{DropDatabase, body_of};

impl Node {
    /// The names of the node's databases: first `main`, and then the others, sorted. A device has
    /// only those of its token. The answer is as fresh as this handle's reads.
    ///
    /// # Errors
    /// As [`Database::query`].
    pub fn databases(&self) -> impl Future<Output = Result<Vec<String>>> + Send {
        boxed(async move {
            self.backend.catch_up_at(None).await?;
            let mut all = self.stored_databases().await?;
            let has_main = all.extract_if(.., |name| name == MAIN).count() > 0;
            if has_main || !self.backend.sql().has_token {
                all.insert(0, MAIN.to_owned());
            }
            Ok(all)
        })
    }

    /// Whether [`Node::databases`] would include `name`, which is not a pattern. The answer is as
    /// fresh as that list, but takes no longer on a node with many databases.
    ///
    /// # Errors
    /// As [`Database::query`].
    pub fn has_database(&self, name: &str) -> impl Future<Output = Result<bool>> + Send {
        let name = name.to_owned();
        boxed(async move {
            self.backend.catch_up_at(None).await?;
            if name == MAIN && !self.backend.sql().has_token {
                return Ok(true);
            }
            self.is_stored(&name).await
        })
    }

    /// Whether this replica has the database `name` now. It needs no leader.
    async fn is_stored(&self, name: &str) -> Result<bool> {
        let answer = self.backend.ask(Call::HasDatabase(name.to_owned()).into()).await?;
        Ok(body_of!(Number, answer)? != 0)
    }

    /// The names of the databases that this replica has now, sorted. It needs no leader, and
    /// includes `main` only after its first commit.
    #[doc(hidden)]
    pub async fn stored_databases(&self) -> Result<Vec<String>> {
        self.backend.find_databases(vec![MAIN.to_owned(), "*".to_owned()]).await
    }

    pub(crate) async fn select_databases(&self, pattern: &str) -> Result<Vec<String>> {
        self.backend.find_databases(vec![pattern.to_owned()]).await
    }

    /// The database `name`, which works until this handle is closed.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// # let node = Node::open(Config::new(":memory:")).await?;
    /// node.create_database("users/ann", None).await?;
    /// let ann = node.database("users/ann").await?;
    /// ann.execute("CREATE TABLE note(text TEXT)", ()).await?;
    /// assert_eq!(node.databases().await?, ["main", "users/ann"]);
    /// # node.close().await }
    /// ```
    ///
    /// # Errors
    /// `Config` (`CONFIG_DATABASE_UNKNOWN`) if there is none of this name; as [`Database::query`].
    pub fn database(&self, name: &str) -> impl Future<Output = Result<Database>> + Send {
        let name = name.to_owned();
        boxed(async move { self.check_exists(&name).await.map(|()| self.sibling(&name)) })
    }

    pub(crate) async fn check_exists(&self, name: &str) -> Result<()> {
        self.backend.check_open()?;
        // A known name must work without a leader, as reads at `none` do.
        if name == MAIN && self.can_open_main().await || self.is_stored(name).await? {
            return Ok(());
        }
        // Another node may have created it a moment ago.
        match self.backend.catch_up_at(Some(Consistency::Acknowledged)).await {
            Err(error)
                if matches!(error.code(), ErrorCode::Offline | ErrorCode::Suspended)
                    && self.backend.is_dial_out() => {}
            caught_up => caught_up?,
        }
        let unknown = || {
            if self.backend.sql().has_token {
                names::unknown(name).with_advice("a device has only those that its token names")
            } else {
                names::unknown(name)
            }
        };
        self.is_stored(name).await?.then_some(()).ok_or_else(unknown)
    }

    /// `main` needs no commit to exist, unless the node's token does not cover it.
    async fn can_open_main(&self) -> bool {
        !self.backend.sql().has_token
            || self.sibling(MAIN).backend.inspect(|_, _| Ok(())).await.is_ok()
    }

    /// Deletes the database `name` on all nodes and devices, with its feeds and idempotency keys.
    /// Tokens that name it lose that name, so they do not cover a later database that has it.
    ///
    /// This waits for a transaction that holds its write lock. Each node keeps the file for an
    /// hour, in `databases/dropped` of its data directory.
    ///
    /// # Errors
    /// `Config` if there is no such database (`CONFIG_DATABASE_UNKNOWN`), or for `main`
    /// (`CONFIG_INVALID`); otherwise as [`Database::execute`].
    pub fn drop_database(&self, name: &str) -> impl Future<Output = Result<()>> + Send {
        self.admin(Command::DropDatabase(DropDatabase { name: name.to_owned() }), None)
    }
}
