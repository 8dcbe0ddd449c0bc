//! Checks that this machine replicates every file that is meant to be replicated. Otherwise its
//! application would commit to a plain file, which the next machine lacks.

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_pages::Places;
use quorumlite_pages::store::Store;

use super::context::Context;
use super::sources::Answers;

/// Checks the places against their arguments, and against the cluster's databases.
///
/// # Errors
/// `CONFIG_DATABASES`, with the way out.
pub(super) async fn check(context: &Context) -> Result<()> {
    if context.store.places().is_empty() {
        return Ok(());
    }
    let permissions = context.replica.consensus.system_database().watch_permissions();
    let is_device = context.replica.is_dial_out();
    let check = move |store: &Store| {
        let places = store.places();
        places.check_arguments()?;
        // Only a database that has been in a place on some machine has permissions.
        let placed: Vec<_> = permissions.borrow().keys().cloned().collect();
        let is_lacking = |name: &&String| !places.has_place(name) && store.state(name).exists();
        let Some(name) = placed.iter().find(is_lacking).filter(|_| !is_device) else {
            return Ok(());
        };
        let message = format!(
            "the cluster has the database {name:?}, which no --database of this machine covers, so \
             the application would commit to another file here. Give all machines the same \
             --database options, in the same order. If no application needs that database, run: {}",
            places.drop_command(name)
        );
        Err(Error::new(ErrorCode::ConfigDatabases, message))
    };
    context.on_store(check).await?
}

/// Describes a place that another member replicates and `own` lacks, if there is one. It need not
/// have a database yet. A place that is being added counts only if this `is_first` start, because the
/// machines get it one by one.
pub(super) fn describe_lacking_place(
    own: &Places,
    answers: &Answers,
    is_first: bool,
) -> Option<String> {
    answers.iter().find_map(|(member, answer)| {
        // `serve` derives such a place from the name of its directory.
        let is_only_main = answer.main_file.is_some() && answer.places.len() == 1;
        let counts = |key: &&String| is_first && !is_only_main || !answer.new_places.contains(key);
        let lacking = answer.places.iter().filter(counts).find(|key| !own.covers_key(key))?;
        let place = own.describe_key(lacking);
        Some(format!(
            "{member} replicates {place}, which no --database of this machine covers, so the \
             application does not run here. Give all machines the same --database options, in the \
             same order"
        ))
    })
}
