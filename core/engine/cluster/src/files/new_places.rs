//! [`NewPlaces`]: adopts the files that exist when a place is new: at a cluster's first start, or
//! after the user has added a `--database`.
//!
//! Each `run` repeats [`NewPlaces::find_obstacle`] before it starts its command. All of them
//! [choose](super::sources) from the same answers, and each adopts its own share. A place stops
//! being new when nothing is left to adopt, or when any member says that it has: the files of a
//! machine that joins later are leftovers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_pages::markers;
use quorumlite_pages::store::{FILES_TARGET, Store};

use super::adopter::Adopter;
use super::checks::Checker;
use super::context::Context;
use super::offers::Offers;
use super::runners::Runners;
use super::sources::{Answers, Choice, choose, highest_standing, sources};
use crate::config::Config;
use crate::proto::{CompareFilesRequest, CompareFilesResponse, Method, OfferedFile, Standing};

/// A member that needs longer to hash its files continues, and has them ready for a later request.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct NewPlaces {
    context: Context,
    runners: Arc<Runners>,
    adopter: Arc<Adopter>,
    checker: Arc<Checker>,
    offers: Arc<Offers>,
    /// The number of members with which the cluster is meant to start.
    initial_members: usize,
    /// How often the user has named this machine as the source.
    choices: AtomicU64,
    /// What the user must decide about the files of this machine.
    pub(super) question: Mutex<Option<String>>,
    /// Is locked while this machine's files are adopted. No application must start on a part of them.
    pub(super) adopting: tokio::sync::Mutex<()>,
}

/// The members that can run the application.
#[derive(Debug, Clone, Default)]
pub struct Machines {
    /// The IDs of those that have a place, including this one.
    pub node_ids: Vec<String>,
    /// Who has not answered, and so may have one too.
    pub silent: Vec<String>,
    /// How often the user has named this machine as the source, since its node started.
    pub choices: u64,
}

/// Why the application cannot start here yet.
#[derive(Clone)]
pub(super) struct Obstacle {
    pub(super) reason: String,
    /// Waiting does not help.
    pub(super) needs_user: bool,
}

impl Obstacle {
    pub(super) fn passing(reason: String) -> Option<Obstacle> {
        Some(Obstacle { reason, needs_user: false })
    }

    pub(super) fn lasting(reason: String) -> Option<Obstacle> {
        Some(Obstacle { reason, needs_user: true })
    }
}

impl NewPlaces {
    pub(super) fn new(
        context: &Context,
        runners: &Arc<Runners>,
        adopter: &Arc<Adopter>,
        checker: &Arc<Checker>,
        config: &Config,
    ) -> NewPlaces {
        NewPlaces {
            context: context.clone(),
            runners: runners.clone(),
            adopter: adopter.clone(),
            checker: checker.clone(),
            offers: Arc::default(),
            initial_members: config.initial_members(),
            choices: AtomicU64::new(0),
            question: Mutex::default(),
            adopting: tokio::sync::Mutex::default(),
        }
    }

    pub(crate) async fn machines(&self) -> Result<Machines> {
        let (answers, silent) = self.ask_members(CompareFilesRequest::default()).await?;
        let choices = self.choices.load(Ordering::SeqCst);
        Ok(Machines { node_ids: answers.into_keys().collect(), silent, choices })
    }

    /// Adopts every file of this machine that the cluster does not have, and returns their names.
    pub(super) async fn adopt_all(&self) -> Result<Vec<String>> {
        self.context.refresh(self.context.deadline()).await?;
        // A file that was just renamed is not new.
        self.checker.check_files(Duration::ZERO, true).await?;
        let names = self.context.on_store(|store| store.watcher().find_new(store.places())).await?;
        self.announce_adoption(names.iter()).await?;
        for name in &names {
            self.adopter.adopt_new(name).await?;
        }
        self.choices.fetch_add(1, Ordering::SeqCst);
        Ok(names.into_iter().collect())
    }

    /// Does this machine's part, and returns why the application must still wait, if it must.
    ///
    /// # Errors
    /// `CONFIG_DATABASES` if the members' options give one file two names; disk and network errors.
    pub(super) async fn find_obstacle(&self) -> Result<Option<Obstacle>> {
        let mut hashed = Vec::new();
        loop {
            let places =
                self.context.on_store(|store| markers::new_places(store.places().dir())).await??;
            if places.is_empty() || self.context.replica.is_dial_out() {
                return Ok(None);
            }
            self.context.refresh(self.context.deadline()).await?;
            let request = CompareFilesRequest {
                places: places.clone(),
                hashed: hashed.clone(),
                ..Default::default()
            };
            let (mut answers, silent) = self.ask_members(request).await?;
            self.check_same_names(&answers)?;
            let is_finished = |key: &&String| {
                answers
                    .values()
                    .any(|answer| answer.places.contains(key) && !answer.new_places.contains(key))
            };
            let finished: Vec<_> = places.iter().filter(is_finished).cloned().collect();
            if !finished.is_empty() {
                self.context.refresh(self.context.deadline()).await?;
                self.answer_comparison(CompareFilesRequest { finished, ..Default::default() })
                    .await?;
                continue;
            }
            let has_places = |answer: &CompareFilesResponse| {
                places.iter().all(|key| answer.places.contains(key))
            };
            if self.choices.load(Ordering::SeqCst) > 0 {
                answers.retain(|_, answer| has_places(answer));
            } else if !silent.is_empty() && highest_standing(&answers) != Standing::Runs {
                // One of those may have run the application since any that has answered.
                return Ok(
                    self.wait_for(&answers, &format!("{} to compare files", silent.join(", ")))
                );
            }
            let is_outdated = |answer: &CompareFilesResponse| {
                // The only instance may yet create such a file. Other instances would wait for each
                // other.
                let may_get_files = answer.standing() != Standing::None && !answer.runs_everywhere;
                !has_places(answer) && (may_get_files || !answer.files.is_empty())
            };
            if let Some((member, _)) = sources(&answers).find(|(_, answer)| is_outdated(answer)) {
                return Ok(self.wait_for(
                    &answers,
                    &format!(
                        "{member} to restart with the added --database, because it has the \
                     application's files"
                    ),
                ));
            }
            match choose(&answers) {
                Choice::Compare(names) if hashed.is_empty() => hashed = names,
                Choice::Compare(_) => {
                    return Ok(self.wait_for(&answers, "the files to stop changing"));
                }
                Choice::Differs { name, members } => return Ok(self.differs(&name, &members)),
                Choice::Adopt(adopters) => {
                    return self.adopt_share(places, adopters).await;
                }
            }
        }
    }

    /// Adopts the files for which this member is among the `adopters`, and finishes the `places` if
    /// no other has any left.
    async fn adopt_share(
        &self,
        places: Vec<String>,
        adopters: BTreeMap<String, String>,
    ) -> Result<Option<Obstacle>> {
        let (own, others): (BTreeMap<_, _>, BTreeMap<_, _>) =
            adopters.into_iter().partition(|(_, member)| member == self.context.replica.node_id());
        self.announce_adoption(own.keys()).await?;
        for name in own.keys() {
            let Err(error) = self.adopter.adopt_new(name).await else { continue };
            let reason = format!("{name:?} is not replicated: {}", error.message());
            if self.context.replica.has_only_copy() {
                // No other machine could start the application without this file.
                tracing::warn!(target: FILES_TARGET, "{reason}");
            } else if error.retryable() {
                return Ok(Obstacle::passing(reason));
            } else {
                return Ok(Obstacle::lasting(format!(
                    "{reason}. Correct that, or move the file away"
                )));
            }
        }
        if let Some(member) = others.values().next() {
            return Ok(Obstacle::passing(format!("waiting for {member} to copy its files")));
        }
        self.context.refresh(self.context.deadline()).await?;
        self.ask_members(CompareFilesRequest { finished: places, ..Default::default() }).await?;
        Ok(None)
    }

    /// Tells the other members about those of the files `names` that were compared.
    async fn announce_adoption(&self, names: impl Iterator<Item = &String>) -> Result<()> {
        let names: Vec<_> = names.cloned().collect();
        let offers = self.offers.clone();
        let describe = move |store: &Store| -> Vec<_> {
            let offer = |name: String| {
                let hash = offers.known_hash(&name, &store.places().paths(&name).database)?;
                Some(OfferedFile { name, hash: Some(hash) })
            };
            names.into_iter().filter_map(offer).collect()
        };
        let adopted = self.context.on_store(describe).await?;
        if !adopted.is_empty() {
            self.ask_members(CompareFilesRequest { adopted, ..Default::default() }).await?;
        }
        Ok(())
    }

    fn wait_for(&self, answers: &Answers, event: &str) -> Option<Obstacle> {
        let own = answers.get(self.context.replica.node_id());
        let alternative = if own.is_some_and(|own| !own.files.is_empty()) {
            "To start with this machine's files instead"
        } else {
            "This machine has no files to add. If the application should start without those of \
             the missing machines, and so perhaps with empty databases"
        };
        let command = self.context.store.places().adopt_command();
        Obstacle::passing(format!("waiting for {event}. {alternative}, run: {command}"))
    }

    fn differs(&self, name: &str, members: &[String]) -> Option<Obstacle> {
        let places = self.context.store.places();
        Obstacle::lasting(format!(
            "the copies of {} on {} differ, so the application does not start until you choose \
             one. The others will be set aside. On the machine that has the right files, run: {}",
            places.paths(name).database.display(),
            members.join(" and "),
            places.adopt_command()
        ))
    }

    pub(super) fn check_same_names(&self, answers: &Answers) -> Result<()> {
        let places = self.context.store.places();
        for (member, answer) in answers {
            if let Some(file) =
                places.file_with_two_names(answer.main_file.as_deref(), &answer.places)
            {
                let message = format!(
                    "the first --database of {member} differs from this machine's, so {file} would \
                     be two databases. Remove {}, and give all machines the same first --database. \
                     You can add others after it",
                    places.dir().display()
                );
                return Err(Error::new(ErrorCode::ConfigDatabases, message));
            }
        }
        Ok(())
    }

    /// The places and the standing of each member that answers within `timeout`.
    pub(super) async fn survey(&self, timeout: Duration) -> Result<Answers> {
        Ok(self.ask_within(CompareFilesRequest::default(), timeout).await?.0)
    }

    async fn ask_members(&self, request: CompareFilesRequest) -> Result<(Answers, Vec<String>)> {
        self.ask_within(request, ANSWER_TIMEOUT).await
    }

    /// Returns the answers, including this member's, and who has not answered.
    async fn ask_within(
        &self,
        request: CompareFilesRequest,
        timeout: Duration,
    ) -> Result<(Answers, Vec<String>)> {
        let membership = &self.context.replica.consensus.membership;
        let others: Vec<_> = membership.others().collect();
        let ask = |member| self.context.ask_member(member, Method::CompareFiles, &request, timeout);
        let calls: Vec<_> = others.iter().map(ask).collect();
        let calls = join_all(calls);
        let own =
            self.answer_comparison(CompareFilesRequest { adopted: Vec::new(), ..request.clone() });
        let (own, responses) = tokio::join!(own, calls);
        let mut answers = Answers::from([(self.context.replica.node_id().to_owned(), own?)]);
        let mut silent = Vec::new();
        for (member, response) in others.iter().zip(responses) {
            match response {
                Some(answer) => _ = answers.insert(member.node_id.clone(), answer),
                None => silent.push(member.node_id.clone()),
            }
        }
        if others.len() + 1 < self.initial_members {
            silent.push("the peers that have not joined".to_owned());
        }
        answers.retain(|_, answer| !answer.places.is_empty());
        for answer in answers.values_mut() {
            // That member may be behind this one.
            answer.files.retain(|file| !self.context.store.state(&file.name).exists());
        }
        Ok((answers, silent))
    }

    /// Answers any member, including this one.
    pub(crate) async fn answer_comparison(
        &self,
        request: CompareFilesRequest,
    ) -> Result<CompareFilesResponse> {
        let offers = self.offers.clone();
        let runners = self.runners.all().clone();
        let answer = move |store: &Store| -> Result<_> {
            // In this order, no file is missed while the watch ends.
            let undecided = store.undecided();
            let is_unsure = undecided.watch().is_some() || !undecided.list().is_empty();
            Ok((offers.answer(store, &request, &runners)?, is_unsure))
        };
        let (mut answer, is_unsure) = self.context.on_store(answer).await??;
        let is_unsure = is_unsure || self.adopting.try_lock().is_err();
        // Under `serve`, nobody would finish the check.
        let is_supervised = self.runners.has_application() || !self.runners.is_complete();
        if is_unsure && is_supervised && answer.standing() == Standing::RanLast {
            answer.question = self.question.lock().clone();
            answer.is_checking = answer.question.is_none();
        }
        Ok(answer)
    }
}
