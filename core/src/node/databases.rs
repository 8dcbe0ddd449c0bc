//! The databases of a node.

use quorumlite_base::boxed::boxed;
use quorumlite_base::error::{Error, Result};
use quorumlite_pages::MAIN;

use super::Node;
use crate::backend::Route;
use crate::protocol::subscription_call::Call;
use crate::protocol::{Empty, reply, unexpected};

impl Node {
    /// The names of the node's databases: first `main`, on which [`Node::open`] gives a handle, and then
    /// the files that `quorumlite run` replicates, sorted. The answer is as fresh as this handle's reads.
    ///
    /// # Errors
    /// As [`Node::query`].
    pub fn databases(&self) -> impl Future<Output = Result<Vec<String>>> + Send {
        boxed(async move {
            self.backend.catch_up_at(None).await?;
            let others = self.stored_databases().await?.into_iter().filter(|name| name != MAIN);
            Ok([MAIN.to_owned()].into_iter().chain(others).collect())
        })
    }

    /// The names of the databases that this replica has now, sorted. It needs no leader, and includes
    /// `main` only after its first commit.
    #[doc(hidden)]
    pub async fn stored_databases(&self) -> Result<Vec<String>> {
        match self.backend.route() {
            Route::Local(node) => {
                let catalog = node.core()?.consensus.store().catalog();
                Ok(catalog.into_iter().map(|(name, _)| name).collect())
            }
            Route::Remote(node) => match node.look_up(Call::Databases(Empty {})).await? {
                Some(reply::Body::Names(list)) => Ok(list.names),
                _ => Err(unexpected()),
            },
        }
    }

    /// The same handle on another of the node's [databases](Node::databases). Closing either closes both.
    ///
    /// # Errors
    /// `Config` (`CONFIG_DATABASE_UNKNOWN`) if there is none of this name; as [`Node::query`].
    pub async fn database(&self, name: &str) -> Result<Node> {
        let is_in = |names: Vec<String>| names.iter().any(|known| known == name);
        // A known name must work without a leader, as reads at `none` do.
        if name == MAIN || is_in(self.stored_databases().await?) || is_in(self.databases().await?) {
            return self.backend.check_open().map(|()| self.on_database(name));
        }
        let message = format!(
            "the node has no database {name:?}: use {MAIN:?}, or a path relative to the first --database"
        );
        Err(Error::config("CONFIG_DATABASE_UNKNOWN", message))
    }

    pub(crate) fn on_database(&self, name: &str) -> Node {
        if *self.backend.sql().database == *name {
            return self.clone();
        }
        let backend = self.backend.clone().with(|sql| sql.database = name.into());
        Node { backend, dispatcher: Default::default(), ..self.clone() }
    }
}
