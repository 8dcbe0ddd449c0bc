//! [`StartGate`]: decides whether the application may start on this machine.
//!
//! A machine with an [undecided file](super::decisions) waits for the user. The others wait with it
//! only if it has run the application last, no instance runs, and they have just started themselves.
//! So a stray file on a standby stops neither the application nor a failover.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::{ErrorCode, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_pages::markers;
use quorumlite_pages::store::{Store, Watch};

use super::adopter::Adopter;
use super::checks::Checker;
use super::context::Context;
use super::coverage::describe_lacking_place;
use super::decisions::Decisions;
use super::new_places::{ANSWER_TIMEOUT, NewPlaces, Obstacle};
use super::runners::Runners;
use super::sources::{Answers, highest_standing};
use crate::proto::Standing;

/// How long a machine that is down delays the restart of another.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct StartGate {
    context: Context,
    runners: Arc<Runners>,
    checker: Arc<Checker>,
    new_places: Arc<NewPlaces>,
    decisions: Decisions,
    /// The other members have had no objection since this node started.
    has_consent: AtomicBool,
    /// What each member has last asked the user. That stays open while the member is down.
    questions: Mutex<BTreeMap<String, String>>,
    /// The result of the last check.
    obstacle: Mutex<Option<Obstacle>>,
}

impl StartGate {
    pub(super) fn new(
        context: &Context,
        runners: &Arc<Runners>,
        adopter: &Arc<Adopter>,
        checker: &Arc<Checker>,
        new_places: &Arc<NewPlaces>,
    ) -> StartGate {
        StartGate {
            context: context.clone(),
            runners: runners.clone(),
            checker: checker.clone(),
            new_places: new_places.clone(),
            decisions: Decisions::new(context, adopter, checker),
            has_consent: false.into(),
            questions: Mutex::default(),
            obstacle: Mutex::default(),
        }
    }

    /// What has kept the application from starting at the last check.
    pub(super) fn obstacle(&self) -> Option<Obstacle> {
        self.obstacle.lock().clone()
    }

    /// Does this machine's part, and returns why the application must still wait, if it must. Unless
    /// it `needs_majority`, a machine that is cut off does not wait to hear from the others.
    ///
    /// # Errors
    /// As [`NewPlaces::find_obstacle`].
    pub(crate) async fn check(&self, needs_majority: bool) -> Result<Option<String>> {
        self.runners.expect_one();
        let obstacle = self.find_obstacle(needs_majority).await?;
        self.obstacle.lock().clone_from(&obstacle);
        if obstacle.is_none() {
            // This locks the files before the next regular check would.
            let lock = |store: &Store| store.watcher().find_suspects(Duration::ZERO, true);
            self.context.on_store(lock).await?;
        }
        Ok(obstacle.map(|obstacle| obstacle.reason))
    }

    /// Makes this machine's undecided files and those that the cluster lacks its databases, and
    /// returns their names.
    pub(crate) async fn adopt_files(&self) -> Result<Vec<String>> {
        self.context.refresh(self.context.deadline()).await?;
        let _adopting = self.new_places.adopting.lock().await;
        let mut names = self.decisions.accept_all().await?;
        names.extend(self.new_places.adopt_all().await?);
        Ok(names)
    }

    /// Lets the application continue without this machine's undecided files, and returns their paths.
    pub(crate) async fn reject_files(&self) -> Result<Vec<String>> {
        self.decisions.reject_all().await
    }

    async fn find_obstacle(&self, needs_majority: bool) -> Result<Option<Obstacle>> {
        self.decisions.end_watch(Watch::Return).await?;
        let question = self.decisions.question().await?;
        drop(self.new_places.adopting.lock().await);
        self.new_places.question.lock().clone_from(&question);
        let is_first = self.context.store.undecided().watch() == Some(Watch::FirstStart);
        let answers = self.survey(is_first).await?;
        if let Some(question) = question.filter(|_| !is_first) {
            if answers.is_some_and(|answers| highest_standing(&answers) == Standing::Runs) {
                let resign = |store: &Store| markers::set_ran_last(store.places().dir(), false);
                self.context.on_store(resign).await??;
            }
            return Ok(Obstacle::lasting(question));
        }
        if let Some(answers) = &answers {
            if let Some(obstacle) = self.objection(answers, is_first)? {
                return Ok(Some(obstacle));
            }
        } else if needs_majority && self.needs_consent() {
            return Ok(Obstacle::passing("waiting for a majority of the members".to_owned()));
        }
        match self.checker.check_coverage().await {
            Err(error) if error.code() == ErrorCode::ConfigDatabases => {
                return Ok(Obstacle::lasting(error.message().to_owned()));
            }
            checked => checked?,
        }
        if let Some(obstacle) = self.new_places.find_obstacle().await? {
            return Ok(Some(obstacle));
        }
        self.decisions.end_watch(Watch::FirstStart).await?;
        self.has_consent.fetch_or(answers.is_some(), SeqCst);
        Ok(self.decisions.question().await?.and_then(Obstacle::lasting))
    }

    fn needs_consent(&self) -> bool {
        let replica = &self.context.replica;
        !self.has_consent.load(SeqCst) && !replica.is_dial_out() && !replica.has_only_copy()
    }

    /// The answers of the members, unless they are not needed or there is no leader.
    async fn survey(&self, is_first: bool) -> Result<Option<Answers>> {
        if !self.needs_consent() {
            return Ok(None);
        } else if is_first {
            self.context.refresh(self.context.deadline()).await?;
            return self.new_places.survey(ANSWER_TIMEOUT).await.map(Some);
        }
        // The leader that this node remembers may be gone.
        if !self.context.replica.is_connected()
            || self.context.refresh(env::now() + SURVEY_TIMEOUT).await.is_err()
        {
            return Ok(None);
        }
        self.new_places.survey(SURVEY_TIMEOUT).await.map(Some)
    }

    /// Why the `answers` of the members keep this machine from starting, if they do.
    fn objection(&self, answers: &Answers, is_first: bool) -> Result<Option<Obstacle>> {
        let places = self.context.store.places();
        if let Some(reason) = describe_lacking_place(places, answers, is_first) {
            self.new_places.check_same_names(answers)?;
            return Ok(Obstacle::lasting(reason));
        }
        let mut questions = self.questions.lock();
        for (member, answer) in answers.iter().filter(|(_, answer)| !answer.is_checking) {
            questions.remove(member);
            questions.extend(answer.question.clone().map(|question| (member.clone(), question)));
        }
        let members = self.context.replica.consensus.membership.members();
        questions.retain(|asking, _| members.iter().any(|member| member.node_id == *asking));
        if highest_standing(answers) == Standing::Runs {
            return Ok(None);
        } else if let Some(question) = questions.values().next() {
            return Ok(Obstacle::lasting(question.clone()));
        }
        let Some((member, _)) = answers.iter().find(|(_, answer)| answer.is_checking) else {
            return Ok(None);
        };
        Ok(Obstacle::passing(format!("waiting for {member} to check its files")))
    }
}
