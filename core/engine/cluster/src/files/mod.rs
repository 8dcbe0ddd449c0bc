//! Keeps the application's files and the log in agreement, whatever other programs do to them.
//!
//! A connection that opens a file ([`opener`]), or one of the regular [`checks`], finds that it
//! differs from the log. [`reconcile`] then asks the [`rules`], and either has the change committed
//! ([`adopter`]) or the file restored ([`repair`]), which is also how damage is repaired. The
//! answer depends on whether the application is running on this machine ([`runners`]).
//!
//! [`permissions`] does the same for the modes and owners of the files.
//!
//! A **place** is a file, folder or pattern in which the application keeps databases. To **adopt**
//! a file is to commit its content as a database. [`new_places`] adopts the files with which a
//! cluster starts. [`disputes`] makes all members refuse a dropped database's name if another file
//! has taken it, and the [`scrub`] looks for damage in pages that nobody reads. [`folders`] makes
//! commits wait for the application's other files.
//!
//! [`start`] keeps the application from starting on the wrong data: while this machine would not
//! replicate a database ([`coverage`]), or while the user must choose between its file and the
//! cluster's version ([`decisions`], [`beginning`]).

mod adopter;
mod beginning;
mod checks;
mod context;
mod coverage;
mod decisions;
mod disputes;
mod folders;
mod new_places;
mod offers;
mod opener;
mod permissions;
mod reconcile;
mod repair;
mod rules;
mod runners;
mod scrub;
mod sources;
mod start;
mod status;

use std::sync::Arc;

use self::adopter::Adopter;
use self::checks::Checker;
use self::context::Context;
use self::disputes::DisputeExchange;
pub use self::folders::{Barrier, FolderReplicator, Folders};
pub use self::new_places::Machines;
use self::new_places::NewPlaces;
use self::opener::Opener;
use self::permissions::PermissionSync;
use self::reconcile::Reconciler;
use self::repair::Repairer;
pub(crate) use self::runners::Runners;
use self::scrub::Scrubber;
use self::start::StartGate;
use crate::commit::{Committer, Decider};
use crate::config::Config;
use crate::replica::Replica;
use crate::routing::reads::Reads;
use crate::write_lock::WriteLocks;

/// The parts of this module for one node.
pub(crate) struct Files {
    pub(crate) runners: Arc<Runners>,
    pub(crate) adopter: Arc<Adopter>,
    pub(crate) repairer: Arc<Repairer>,
    pub(crate) disputes: Arc<DisputeExchange>,
    pub(crate) opener: Opener,
    pub(crate) permissions: Arc<PermissionSync>,
    pub(crate) checker: Arc<Checker>,
    pub(crate) new_places: Arc<NewPlaces>,
    pub(crate) start: StartGate,
    pub(crate) scrubber: Arc<Scrubber>,
    pub(crate) folders: Folders,
    context: Context,
}

impl Files {
    pub(crate) fn new(
        replica: &Arc<Replica>,
        reads: &Arc<Reads>,
        write_locks: &WriteLocks,
        decider: &Arc<Decider>,
        committer: &Arc<Committer>,
        config: &Config,
    ) -> Arc<Files> {
        let context = Context::new(replica, reads, config);
        let may_have_supervisor = config.has_sockets() && !context.store.places().is_empty();
        let runners = Runners::new(may_have_supervisor);
        let permissions = PermissionSync::new(&context, &runners, &write_locks.acquirer, committer);
        let adopter = Adopter::new(&context, write_locks, decider, committer, &permissions);
        let repairer = Repairer::new(&context);
        let disputes = DisputeExchange::new(&context);
        let acquirer = &write_locks.acquirer;
        let reconciler =
            Reconciler::new(&context, acquirer, &runners, &adopter, &repairer, &disputes);
        let checker = Checker::new(&context, &runners, &reconciler, &permissions);
        let new_places = Arc::new(NewPlaces::new(&context, &runners, &adopter, &checker, config));
        Arc::new(Files {
            opener: Opener::new(&context, &runners, &disputes, &reconciler),
            start: StartGate::new(&context, &runners, &adopter, &checker, &new_places),
            new_places,
            scrubber: Scrubber::new(&context, reads.pool.mount(), &checker),
            folders: Folders::new(replica),
            runners,
            adopter,
            repairer,
            disputes,
            permissions,
            checker,
            context,
        })
    }
}
