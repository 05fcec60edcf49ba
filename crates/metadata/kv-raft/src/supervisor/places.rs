//! The supervisor's work at places without an open replica: it creates fresh replicas, sets lost ones aside and opens the
//! others. Every call to a disk has a timeout.

use std::sync::Arc;
use std::time::Duration;

use ::types::DriveId;
use tokio::task::JoinHandle;

use super::super::identity::{self, Found, Identity, Refusal};
use super::super::ids::ReplicaId;
use super::super::lone_start::Occasion;
use super::super::options::Place;
use super::super::replica::{self, NotOpened, Replica, Setup};
use super::{Supervisor, text};

/// Timeout for creating a replica or setting one aside.
const DO_PATIENCE: Duration = Duration::from_secs(10);
/// How long a turn waits for a replica to open. A longer recovery continues in the background.
const OPEN_PATIENCE: Duration = Duration::from_secs(5);
const HANGS: &str = "its disk does not answer";

/// The result of the last look at a place.
#[derive(Clone)]
pub(super) struct Sight {
    pub(super) found: Found,
    /// Incarnations that were set aside from there.
    pub(super) aside: Vec<u64>,
    /// Whether the drive was there after the look.
    pub(super) is_mounted: bool,
}

impl Sight {
    /// Looks at a place. Blocks.
    fn of(setup: &Setup, place: &Place) -> Self {
        let first = setup.found_at(place);
        let is_mounted = (setup.options.is_mounted)(place);
        // What lies in a bare mount point says nothing about the drive.
        let aside = if is_mounted { identity::set_aside_from(place) } else { Vec::new() };
        // An empty place on a drive that is there proves a loss, and the drive may have returned since the first reading.
        let found = if first == Found::Nothing { setup.found_at(place) } else { first };
        Self { found, aside, is_mounted }
    }
}

/// A replica that is being opened.
pub(super) struct Opening {
    id: ReplicaId,
    task: JoinHandle<Result<Arc<Replica>, NotOpened>>,
}

const UNMOUNTED: &str = "its drive is not mounted";

impl Supervisor {
    /// Looks at all places without an open replica. A place whose disk hangs gets no [`Sight`].
    pub(super) async fn look_at_places(&mut self) {
        let open = self.shared.open_replicas();
        let is_idle = |place: &Place| {
            open.iter().all(|replica| replica.id.drive != place.drive)
                && !self.opening.contains_key(&place.drive)
        };
        let look = |place: Place| {
            let (drive, setup) = (place.drive, self.shared.setup.clone());
            (drive, move || Sight::of(&setup, &place))
        };
        let places: Vec<_> = self.places().into_iter().filter(is_idle).map(look).collect();
        let seen = self.finds.all(places, self.shared.setup.options.election).await;
        self.sights.retain(|drive, _| self.opening.contains_key(drive));
        self.sights.extend(seen);
    }

    /// What was found at a place; `None` when that is not known.
    pub(super) fn found_at(&self, drive: DriveId) -> Option<&Found> {
        self.sights.get(&drive).map(|sight| &sight.found)
    }

    /// Whether a place surely does not hold this replica any more: what is forgotten there would be opened again, and
    /// would vote.
    pub(super) fn is_gone(&self, id: ReplicaId) -> bool {
        if self.shared.open_replicas().iter().any(|one| one.id.drive == id.drive && one.id != id) {
            return true;
        }
        self.sights.get(&id.drive).is_some_and(|sight| match &sight.found {
            Found::Nothing => sight.is_mounted,
            Found::Replica(found) => found.id != id,
            Found::Refused(_) => false,
        })
    }

    /// Makes a fresh replica at an empty place; the next look opens it, and the one behind that adds it.
    pub(super) async fn make(&mut self, drive: DriveId) -> Result<(), String> {
        let Some(place) = self.places().into_iter().find(|place| place.drive == drive) else {
            return Ok(());
        };
        let setup = self.shared.setup.clone();
        let make = move || {
            (setup.options.is_mounted)(&place).then_some(()).ok_or(UNMOUNTED)?;
            replica::make(&setup, &place)
        };
        let made = self.errands.one(drive, DO_PATIENCE, make).await;
        let made = made.unwrap_or_else(|| Err(HANGS.to_owned()))?;
        self.shared.placement.lock().granted.remove(&drive);
        let sight = Sight { found: Found::Replica(made), aside: Vec::new(), is_mounted: true };
        self.sights.insert(drive, sight);
        self.shared.bell.notify_one();
        Ok(())
    }

    pub(super) async fn set_aside(&mut self, place: &Place, id: ReplicaId, why: &str) {
        let (there, is_mounted) = (place.clone(), self.shared.setup.options.is_mounted);
        let set_aside = move || {
            is_mounted(&there).then_some(()).ok_or(UNMOUNTED)?;
            // It may not have stopped yet.
            let _lock = identity::lock(&*there.disk, &there.dir).map_err(text)?;
            identity::set_aside(&*there.disk, &there.dir, id).map_err(text)
        };
        let done = self.errands.one(place.drive, DO_PATIENCE, set_aside).await;
        match done.unwrap_or_else(|| Err(HANGS.to_owned())) {
            Ok(aside) => {
                tracing::warn!(replica = %id, why, aside = %aside.display(), "a lost metadata replica was set aside");
                self.shared.troubles.lock().insert(place.drive, why.to_owned());
                let aside = vec![id.incarnation];
                let sight = Sight { found: Found::Nothing, aside, is_mounted: true };
                self.sights.insert(place.drive, sight);
            }
            Err(error) => {
                self.trouble(place.drive, format!("{why}; it cannot be set aside: {error}"));
            }
        }
    }

    /// Opens what is there and not open.
    pub(super) async fn open_again(&mut self, now: Duration) {
        for place in self.places() {
            let drive = place.drive;
            let is_open = self.shared.replicas.read().keys().any(|id| id.drive == drive);
            let waits = self.retries.get(&drive).is_some_and(|retry| retry.at > now);
            if self.opening.contains_key(&drive) {
                self.await_opened(&place, Duration::ZERO).await;
                continue;
            }
            if is_open || waits {
                continue;
            }
            match self.found_at(drive).cloned() {
                None if self.finds.is_busy(drive) => self.trouble(drive, HANGS.to_owned()),
                None | Some(Found::Nothing) => {}
                Some(Found::Refused(refusal @ Refusal::OtherHistory { id, .. }))
                    if self.may_fill(&place) || self.shared.is_history_in_use() =>
                {
                    self.set_aside(&place, id, &refusal.to_string()).await;
                }
                Some(Found::Refused(refusal)) => self.trouble(drive, refusal.to_string()),
                Some(Found::Replica(found)) if self.shared.setup.fence.is_lost(found.id) => {
                    self.set_aside(&place, found.id, "it is lost").await;
                }
                Some(Found::Replica(found)) => self.open(&place, found).await,
            }
        }
    }

    async fn open(&mut self, place: &Place, found: Identity) {
        let id = found.id;
        let task =
            tokio::spawn(Replica::begin_open(self.shared.setup.clone(), place.clone(), found));
        self.opening.insert(place.drive, Opening { id, task });
        self.await_opened(place, OPEN_PATIENCE).await;
    }

    /// Takes in what has come of opening a replica, if anything has within `patience`.
    async fn await_opened(&mut self, place: &Place, patience: Duration) {
        let Some(Opening { id, task }) = self.opening.get_mut(&place.drive) else { return };
        let id = *id;
        let Some(opened) = self.shared.within(patience, task).await else { return };
        self.opening.remove(&place.drive);
        match opened {
            Ok(Ok(replica)) => {
                // It must never be among the open ones: it would lead, and answer reads with its old records.
                if let Some(why) = self.shared.refute_sole_voter(&replica).await {
                    self.shared.setup.fence.report(id, why.clone());
                    self.stop(&replica).await;
                    return self.set_aside(place, id, &why).await;
                }
                tracing::info!(replica = %id, "a metadata replica is open");
                let is_first = self.shared.open_replicas().is_empty();
                self.shared.take_in(replica.clone());
                if is_first {
                    self.shared.check_lone_start(Occasion::ReturnedDrive).await;
                }
                replica.may_lead(!self.shared.setup.fence.is_lost(id));
            }
            Ok(Err(NotOpened::Refused(why))) => self.trouble(place.drive, why),
            Ok(Err(NotOpened::Stopped { failure, applied })) => self.stopped(id, applied, failure),
            Ok(Err(NotOpened::Lost(why))) => {
                self.shared.setup.fence.report(id, why.clone());
                self.set_aside(place, id, &why).await;
            }
            // It has panicked, as the panic hook says.
            Err(error) => self.trouble(place.drive, error.to_string()),
        }
    }

    /// Replicas that are being opened when the store closes are stopped as soon as they are open.
    pub(super) async fn end_opening(&mut self) {
        for (_, Opening { mut task, .. }) in std::mem::take(&mut self.opening) {
            match self.shared.within(OPEN_PATIENCE, &mut task).await {
                Some(Ok(Ok(replica))) => self.shared.take_in(replica),
                Some(_) => {}
                None => {
                    tokio::spawn(async move {
                        if let Ok(Ok(replica)) = task.await {
                            replica.stop().await;
                        }
                    });
                }
            }
        }
    }
}
