//! What the status says about the application's files.

use quorumlite_pages::FILES_DATABASE;

use super::Files;

/// A list in the status has at most this many files.
const MAX_LISTED: usize = 100;

impl Files {
    /// See `ProblemCode::DatabaseUnusable`.
    pub(crate) fn error(&self) -> Option<String> {
        let obstacle = self.start.obstacle();
        let obstacle = obstacle.filter(|obstacle| obstacle.needs_user);
        let uncovered = || self.checker.uncovered.lock().clone();
        obstacle.map(|obstacle| obstacle.reason).or_else(uncovered).or_else(|| self.refusal())
    }

    /// See `ProblemCode::DatabaseAttention`.
    pub(crate) fn warnings(&self) -> [Option<String>; 5] {
        let obstacle = self.start.obstacle();
        let shared_damage =
            self.context.replica.file_faults.findings.borrow().shared_damage.clone();
        [
            obstacle.map(|obstacle| obstacle.reason),
            self.refusal().or_else(|| self.describe_problem()),
            shared_damage,
            self.describe_kept(),
            self.describe_unplaced(),
        ]
    }

    /// See `Status::kept_files`.
    pub(crate) fn kept_files(&self) -> Vec<String> {
        let kept = self.context.store.kept().list().into_iter();
        kept.map(|(path, _)| path.display().to_string()).collect()
    }

    /// See `Status::unreplicated_files`.
    pub(crate) fn unreplicated_files(&self) -> Vec<String> {
        let names = self.checker.unreplicated.lock();
        let unknown = names.iter().filter(|name| !self.context.store.state(name).exists());
        unknown.take(MAX_LISTED).cloned().collect()
    }

    fn refusal(&self) -> Option<String> {
        let dispute = || {
            self.context
                .store
                .undo()
                .disputes()
                .iter()
                .find_map(|(name, _)| self.disputes.describe(name))
        };
        self.context.replica.file_faults.refusal().or_else(dispute)
    }

    fn describe_problem(&self) -> Option<String> {
        let problems = self.context.store.problems();
        let (_, error) = problems.first()?;
        let full = self
            .context
            .store
            .places()
            .full_folder()
            .map_or("", |_| " Its disk is full: free some space.");
        let others = if problems.len() > 1 { " Other databases have problems too" } else { "" };
        Some(format!("{}.{full}{others}", error.message()))
    }

    fn describe_kept(&self) -> Option<String> {
        let (path, name) = self.context.store.kept().list().pop()?;
        Some(self.context.store.kept().describe(&path, &name))
    }

    fn describe_unplaced(&self) -> Option<String> {
        let places = Some(self.context.store.places()).filter(|places| !places.is_empty())?;
        let name =
            self.context.store.find(|name| name != FILES_DATABASE && !places.has_place(name))?;
        Some(format!(
            "the cluster has the database {name:?}, which no --database of this machine covers, so \
             the application cannot find it here. Give all machines the same --database options, \
             in the same order"
        ))
    }
}
