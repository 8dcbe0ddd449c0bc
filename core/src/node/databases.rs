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
            match self.backend.route() {
                Route::Local(node) => {
                    self.backend.catch_up_at(None).await?;
                    let others = node
                        .core()?
                        .consensus
                        .store()
                        .catalog()
                        .into_iter()
                        .map(|(name, _)| name)
                        .filter(|name| name != MAIN);
                    Ok([MAIN.to_owned()].into_iter().chain(others).collect())
                }
                Route::Remote(node) => match node.look_up(Call::Databases(Empty {})).await? {
                    Some(reply::Body::Names(list)) => Ok(list.names),
                    _ => Err(unexpected()),
                },
            }
        })
    }

    /// The same handle on another of the node's [databases](Node::databases). Closing either closes both.
    ///
    /// # Errors
    /// `Config` (`CONFIG_DATABASE_UNKNOWN`) if there is none of this name; as [`Node::query`].
    pub async fn database(&self, name: &str) -> Result<Node> {
        if name == MAIN || self.databases().await?.iter().any(|known| known == name) {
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
