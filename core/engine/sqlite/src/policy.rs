//! [`Policy`]: the rules under which a connection compiles statements.

/// The authorizer derives from it what a statement may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Policy {
    pub(crate) scope: Scope,
    pub(crate) origin: Origin,
}

/// Who has sent the SQL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Origin {
    #[default]
    Application,
    /// It has an allow-list, cannot reach other files or the raw pages, and its memory is limited.
    Http,
    /// As [`Origin::Http`], and it can change only the rows of the application's tables.
    Device,
}

/// What the connection is used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Scope {
    /// Reads on a shared connection.
    Query,
    /// Reads and writes on a shared connection, within a transaction that its user controls.
    Write,
    /// As [`Scope::Write`], on the leader, which holds back all results until its commit.
    Batch,
    /// As [`Scope::Batch`], with savepoints.
    Replay,
    /// Anything, on a connection with one user.
    #[default]
    Session,
    /// As [`Scope::Session`]. Even SQL from the network may write the schema directly, as dumps do.
    Script,
}

impl Policy {
    /// Whether other callers use the connection too.
    pub(crate) fn is_shared(self) -> bool {
        !matches!(self.scope, Scope::Session | Scope::Script)
    }

    /// Whether the SQL comes from the network.
    pub(crate) fn is_remote(self) -> bool {
        self.origin != Origin::Application
    }

    /// The strictest policy that treats a query as this one does. The application's queries follow
    /// the same rules within a transaction and outside.
    pub(crate) fn for_queries(self) -> Policy {
        match self {
            Policy { scope: Scope::Write, origin: Origin::Application } => {
                Policy { scope: Scope::Query, ..self }
            }
            _ => self,
        }
    }

    /// Whether SQL is kept from writing the schema and shadow tables directly.
    pub(crate) fn is_defensive(self) -> bool {
        self.is_shared() || (self.is_remote() && self.scope != Scope::Script)
    }
}
