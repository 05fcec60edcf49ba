//! The worker `restore`: follows the restore tasks that are due, one in each step.
//!
//! The version's record decides what a task means, so a stale or repeated task is harmless.

use std::time::Duration;

use bucket_rules::ChangeKind;
use kv::{Direction, Entry, Guard, Key};
use object_records::object::Object;
use object_records::restore::{self, Restore, RestoreTask};
use object_records::version::VersionName;
use object_records::{Home, Place, Record as _};
use placement::DriveTier;
use runtime::{Gauge, Progress, Urgency, Worker};

use super::set_restore;
use crate::engine::Engine;
use crate::error::{Failure, GetError};
use crate::metadata::ledger::Ledger;
use crate::metadata::versions::StoredObject;
use crate::transition::{BodyDestination, BodyMove};

/// The pause between two rounds over the tasks.
const INTERVAL: Duration = Duration::from_secs(1);

/// Begins and ends restores.
pub(crate) struct RestoreWorker {
    engine: Engine,
    /// The last task of this round. A task that fails waits for the next round, and does not block the others.
    last: Option<Key>,
    restored: u64,
}

impl RestoreWorker {
    pub(crate) fn new(engine: Engine) -> Self {
        Self { engine, last: None, restored: 0 }
    }

    async fn work(&mut self) -> Result<Progress, Failure> {
        let mut due = restore::due_range(self.engine.inner.runtime.clock.certain());
        if let Some(last) = self.last.take() {
            due = due.and_then(|due| due.beyond(&last, Direction::Forward));
        }
        let Some(due) = due else { return Ok(Progress::Idle(INTERVAL)) };
        let page = self.engine.inner.kv.scan(&due, 1, Direction::Forward).await?;
        let Some(entry) = page.entries.first() else { return Ok(Progress::Idle(INTERVAL)) };
        self.last = Some(entry.key.clone());
        self.restored += u64::from(Box::pin(self.follow(entry)).await?);
        Ok(Progress::More)
    }

    /// Does a task, and removes it unless its version changes meanwhile. Whether a version became readable.
    async fn follow(&self, entry: &Entry) -> Result<bool, Failure> {
        let (engine, task) = (&self.engine, RestoreTask::decode(&entry.value)?);
        let place = Place { home: Home::of(task.bucket), key: &task.key };
        let stored = match self.find(place, &task).await {
            Ok(stored) if engine.is_archive(&stored.object.class) => stored,
            Err(GetError::Failure(failure)) if !matches!(failure, Failure::NoSuchBucket) => {
                return Err(failure);
            }
            _ => return self.discard(entry).await.map(|()| false),
        };
        if stored.bucket.flags.site.mark.is_fenced() {
            return Ok(false);
        }
        match stored.object.restore {
            Some(Restore::Running { days }) => {
                let has_tiers = engine.topology().layout.has_tiers();
                let to = if has_tiers {
                    BodyDestination::Tier(DriveTier::Hot)
                } else {
                    BodyDestination::Unchanged
                };
                let finish = |object: &mut Object, ledger: &mut Ledger| {
                    remove(ledger, entry);
                    set_restore(ledger, place, object, engine.ready_for(days));
                    ledger.announce_object(place, ChangeKind::Restored, object);
                };
                BodyMove { engine, place, stored: &stored, to }.run(finish).await
            }
            // A later task ends this restore.
            Some(Restore::Ready { until }) if until > task.due_ms => {
                self.discard(entry).await.map(|()| false)
            }
            Some(Restore::Ready { .. }) | None => {
                let class = Some(stored.object.class.clone());
                let to =
                    BodyDestination::Class(engine.choose_class(place.home, class).await?.asked);
                let finish = |object: &mut Object, ledger: &mut Ledger| {
                    remove(ledger, entry);
                    if object.restore.take().is_some() {
                        ledger.announce_object(place, ChangeKind::RestoreEnded, object);
                    }
                };
                BodyMove { engine, place, stored: &stored, to }.run(finish).await.map(|_| false)
            }
        }
    }

    /// The task's version, also if only snapshots keep it.
    async fn find(&self, place: Place<'_>, task: &RestoreTask) -> Result<StoredObject, GetError> {
        let engine = &self.engine;
        // The id comes first, because the name `null` may have passed to another version.
        if let Some(id) = task.kept_as {
            let bucket = engine.read_bucket(place.home).await?;
            if let Some(stored) = engine.read_with_body(place, bucket, id).await? {
                return Ok(stored);
            }
        }
        let name = task.version.map_or(VersionName::Null, VersionName::Id);
        let found = engine.find_object(place, Some(name), Default::default()).await;
        // The id is not the name of a foreign version, and a deleted version has none.
        let needs_id = matches!(found, Err(GetError::NoSuchVersion(_)));
        let Some(id) = task.version.filter(|_| needs_id) else { return found };
        let bucket = engine.read_bucket(place.home).await?;
        engine.read_with_body(place, bucket, id).await?.ok_or(GetError::NoSuchVersion(name))
    }

    async fn discard(&self, entry: &Entry) -> Result<(), Failure> {
        let _turn = self.engine.inner.throttle.turn(Urgency::Upkeep).await;
        let mut ledger = Ledger::new(self.engine.now());
        remove(&mut ledger, entry);
        self.engine.commit_once(ledger.finish()).await.map(drop)
    }
}

/// Removes a task, unless a request has filed it again.
fn remove(ledger: &mut Ledger, task: &Entry) {
    ledger.guard(Guard::Revision(task.key.clone(), task.revision));
    ledger.delete(task.key.clone());
}

#[async_trait::async_trait]
impl Worker for RestoreWorker {
    fn name(&self) -> &'static str {
        "restore"
    }

    fn about(&self) -> &'static str {
        "Moves archived objects to the hot tier for RestoreObject, and back when their days are over."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.work().await.map_err(|failure| failure.to_string())
    }

    fn gauge(&self) -> Gauge {
        Gauge { done: self.restored, round: None, unit: "objects" }
    }
}
