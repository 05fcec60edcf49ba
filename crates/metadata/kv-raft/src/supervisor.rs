//! The task that keeps replicas as they should be: notices those that stopped or are lost, opens what can be
//! opened again, and carries out what `members.rs` plans, one change at a time. What it decides is there; this only
//! looks and does. Each wait for a disk or another process is bounded: when one hangs, it is what the others need.
//!
//! A fresh incarnation replaces a replica that has diverged, stops for damage, or stops three times before the same entry.
//! This requires that a majority of *all* voters agrees and has passed that entry. A smaller group could not continue
//! without the replica, and an entry that stops every replica is evidence against the entry, not against a disk.

mod asking;
mod cramped;
mod places;
mod roll_call;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ::types::DriveId;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::{ChangeMembers, Instant as _};
use runtime::Backoff;

use super::aside;
use super::census::{FRESH, Holds, Running, Spot};
use super::compare;
use super::disks::DiskCalls;
use super::identity::{self, Found, Peers, Refusal};
use super::ids::{ReplicaId, ReplicaNode};
use super::machine::{Cause, Failure};
use super::members::{Picture, Step};
use super::options::{Place, Site};
use super::replica::Replica;
use super::shared::Shared;
use asking::Asker;
use places::{Opening, Sight};

/// How often it looks when nobody wakes it.
const TICK: Duration = Duration::from_secs(1);
/// How often what is known of the others is stored, and what replicas take up is measured.
const SAVE_EVERY: Duration = Duration::from_secs(10);
/// How long it waits before it tries a place again, at first and at most: when a majority waits, so do all who write.
const RETRY: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(10));
/// How long a change may take before it is looked at anew.
const PATIENCE: Duration = Duration::from_secs(30);
/// How long a replica that stops is waited for. One whose disk hangs goes on stopping by itself.
const STOP_PATIENCE: Duration = Duration::from_secs(5);
/// How long what is known of the others is stored at the end.
const LAST_PATIENCE: Duration = Duration::from_secs(3);
/// A learner that lacks fewer entries than this has caught up.
const CAUGHT_UP_ENTRIES: u64 = 256;
/// How long a voter on a faster drive must be fit to lead before the leader hands over. It outlasts the shutdown of a
/// process that has just given the lead away, and bounds the pauses that a failing handover causes.
const HANDOVER_AFTER: Duration = Duration::from_secs(30);

/// A replica that stops so often in a row, always before the same entry, has something that it cannot read or write
/// for good.
const STOPS_MAX: u32 = 3;

/// When a place is tried again, and what was found there. It stands until the replica is past that.
struct Retry {
    at: Duration,
    wait: Duration,
    stop: Option<Stop>,
}

/// A replica that has stopped by itself.
struct Stop {
    id: ReplicaId,
    /// What it had applied.
    applied: Option<u64>,
    /// How often in a row without getting any further, and since when.
    times: u32,
    since: Duration,
    /// Whether something of what it holds does not verify.
    is_damaged: bool,
    why: String,
}

impl Stop {
    fn new(
        (id, applied): (ReplicaId, Option<u64>),
        failure: &Failure,
        before: Option<Self>,
        now: Duration,
    ) -> Self {
        let before = before.filter(|stop| stop.id == id && applied <= stop.applied);
        let since = before.as_ref().map_or(now, |stop| stop.since);
        let (times, was_damaged) = before.map_or((0, false), |stop| (stop.times, stop.is_damaged));
        // A full disk has lost nothing, and nobody knows of one that is not there.
        let counts = !matches!(failure.cause, Cause::Full | Cause::Away);
        Self {
            id,
            applied,
            times: times + u32::from(counts),
            since,
            is_damaged: was_damaged || failure.cause == Cause::Damaged,
            why: failure.why.clone(),
        }
    }

    fn is_hopeless(&self) -> bool {
        self.is_damaged || self.times >= STOPS_MAX
    }
}

/// The task's own state.
pub(super) struct Supervisor {
    shared: Arc<Shared>,
    saves: DiskCalls,
    /// Looks at places without an open replica, and what is done there.
    finds: DiskCalls,
    errands: DiskCalls,
    sights: BTreeMap<DriveId, Sight>,
    opening: BTreeMap<DriveId, Opening>,
    retries: BTreeMap<DriveId, Retry>,
    saved: Peers,
    save_at: Duration,
    compare_at: Duration,
    comparing: Option<tokio::task::JoinHandle<()>>,
    began: Duration,
    asker: Arc<Asker>,
    /// Where other processes are to make a replica.
    ordered: BTreeSet<DriveId>,
    /// Members, and since when this process knows them as that.
    members: BTreeMap<ReplicaId, Duration>,
    /// Since when a voter on a faster drive has been fit to replace the leader in this process.
    outpaced_since: Option<Duration>,
    cramped: cramped::CrampedDrives,
}

impl Supervisor {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        let clock = &shared.setup.runtime.clock;
        let now = clock.monotonic();
        Self {
            saves: DiskCalls::new(clock.clone()),
            finds: DiskCalls::new(clock.clone()),
            errands: DiskCalls::new(clock.clone()),
            sights: BTreeMap::new(),
            opening: BTreeMap::new(),
            retries: BTreeMap::new(),
            saved: Peers::new(),
            save_at: now,
            compare_at: now + shared.setup.options.compare_every,
            comparing: None,
            began: now,
            asker: Arc::new(Asker::new(shared.clone())),
            ordered: BTreeSet::new(),
            members: BTreeMap::new(),
            outpaced_since: None,
            cramped: cramped::CrampedDrives::default(),
            shared,
        }
    }

    /// Runs until the store is closed.
    pub(super) async fn run(mut self) {
        let shared = self.shared.clone();
        let mut closed = shared.closed.subscribe();
        let asker = self.asker.clone();
        while !shared.is_closed() {
            tokio::select! {
                biased;
                () = self.turn() => {}
                () = asker.keep_asking() => {}
            }
            tokio::select! {
                () = shared.bell.notified() => {}
                () = shared.setup.runtime.clock.sleep(TICK) => {}
                _ = runtime::until(&mut closed, |closed| *closed) => {}
            }
        }
        self.end_opening().await;
        self.save_peers(LAST_PATIENCE).await;
        if let Some(comparing) = self.comparing.take() {
            // It ends by itself; a panic was reported by the panic hook.
            let _ = shared.within(LAST_PATIENCE, comparing).await;
        }
    }

    async fn turn(&mut self) {
        let now = self.shared.setup.runtime.clock.monotonic();
        for replica in self.shared.open_replicas() {
            replica.machine.expire_snapshots();
        }
        let patience = self.shared.setup.options.election;
        self.shared.measure_room().await;
        for replica in self.shared.open_replicas() {
            let _ = self.shared.within(patience, replica.shorten_log()).await;
        }
        self.stop_failed().await;
        self.condemn(now);
        self.forgive();
        self.look_at_places().await;
        self.look_for_lost();
        self.remove_lost().await;
        self.open_again(now).await;
        self.make_ordered().await;
        self.ask_others(now);
        if now >= self.save_at {
            self.save_at = now + SAVE_EVERY;
            self.save_peers(patience).await;
            // What is done to a tree of files takes a while; it is known a little later.
            self.saves.each(&self.shared.open_replicas(), patience, Replica::measure).await;
            self.tidy(patience).await;
        }
        if let Some(mut picture) = self.timed_picture(now)
            && let Some(step) = self.confirmed_step(&mut picture).await
        {
            self.carry_out(step, &picture).await;
            if self.ordered.is_empty() {
                // There may be more to do.
                self.shared.bell.notify_one();
            }
        }
        self.forget_removed().await;
        if now >= self.compare_at {
            self.compare_at = now + self.shared.setup.options.compare_every;
            self.compare();
        }
    }

    /// Begins a comparison beside what goes on, unless one is under way.
    fn compare(&mut self) {
        if self.comparing.as_ref().is_some_and(|task| !task.is_finished()) {
            return;
        }
        let shared = self.shared.clone();
        self.comparing = Some(tokio::spawn(async move {
            let mut closed = shared.closed.subscribe();
            tokio::select! {
                compared = compare::run(&shared) => match compared {
                    Ok(compared) => tracing::info!(at = compared.at, "the metadata replicas were compared"),
                    Err(error) => {
                        tracing::warn!(%error, "the metadata replicas could not be compared");
                    }
                },
                _ = runtime::until(&mut closed, |closed| *closed) => {}
            }
        }));
    }

    /// A replica that has failed is let go; the others go on.
    async fn stop_failed(&mut self) {
        for replica in self.shared.open_replicas() {
            let Some(failure) = replica.failure() else { continue };
            let why = &failure.why;
            tracing::error!(replica = %replica.id, why, "a metadata replica has stopped; the others go on");
            self.shared.let_go(replica.id);
            self.stop(&replica).await;
            self.stopped(replica.id, replica.applied(), failure);
        }
    }

    /// Remembers that a replica has stopped by itself, and tries it again later.
    fn stopped(&mut self, id: ReplicaId, applied: Option<u64>, failure: Failure) {
        let before = self.retries.get_mut(&id.drive).and_then(|retry| retry.stop.take());
        let now = self.shared.setup.runtime.clock.monotonic();
        let stop = Stop::new((id, applied), &failure, before, now);
        self.trouble(id.drive, failure.why);
        if let Some(retry) = self.retries.get_mut(&id.drive) {
            retry.stop = Some(stop);
        }
    }

    /// A replica that does not get past an entry which a majority of the others has passed is lost.
    fn condemn(&mut self, now: Duration) {
        // Two that stop together, in two processes, must have heard that of each other.
        let patience = match self.shared.setup.options.peers {
            Some(_) => 2 * FRESH,
            None => Duration::ZERO,
        };
        for retry in self.retries.values_mut() {
            let goes_on = |stop: &mut Stop| {
                now >= stop.since + patience && self.shared.goes_on_without(stop.id, stop.applied)
            };
            if let Some(stop) = retry.stop.take_if(|stop| stop.is_hopeless() && goes_on(stop)) {
                self.shared.setup.fence.report(stop.id, stop.why);
                retry.at = now;
            }
        }
    }

    /// A replica that has got past where it stopped is a replica like any other.
    fn forgive(&mut self) {
        for replica in self.shared.open_replicas() {
            let is_past = |retry: &Retry| match &retry.stop {
                Some(stop) => stop.id != replica.id || replica.applied() > stop.applied,
                None => true,
            };
            if self.retries.get(&replica.place.drive).is_some_and(is_past) {
                self.retries.remove(&replica.place.drive);
            }
        }
    }

    /// Stops a replica. If it takes long it goes on by itself, and whoever would open it again finds it locked.
    async fn stop(&self, replica: &Arc<Replica>) {
        let replica = replica.clone();
        let stopping = tokio::spawn(async move { replica.stop().await });
        let _ = self.shared.within(STOP_PATIENCE, stopping).await;
    }

    fn trouble(&mut self, drive: DriveId, why: String) {
        let now = self.shared.setup.runtime.clock.monotonic();
        let last_wait = self.retries.get(&drive).map_or(Duration::ZERO, |retry| retry.wait);
        let wait = RETRY.pause_after(last_wait);
        let stop = self.retries.remove(&drive).and_then(|retry| retry.stop);
        self.retries.insert(drive, Retry { at: now + wait, wait, stop });
        self.shared.troubles.lock().insert(drive, why);
    }

    fn places(&self) -> Vec<Place> {
        self.shared.placement.lock().places.clone()
    }

    /// Members whose place is empty, or holds another incarnation, are lost.
    fn look_for_lost(&mut self) {
        let Some(membership) = self.shared.membership() else { return };
        // Not the start of the turn: questions have been sent since, perhaps before a member came.
        let now = self.shared.setup.runtime.clock.monotonic();
        let members: BTreeSet<ReplicaId> = membership.nodes().map(|(id, _)| *id).collect();
        self.members.retain(|id, _| members.contains(id));
        for id in &members {
            self.members.entry(*id).or_insert(now);
        }
        let own = self.spots(now).into_iter().map(|spot| (now, spot));
        for (asked, spot) in self.shared.census.answers(now).into_iter().chain(own) {
            let member = self.members.iter().find(|(id, _)| id.drive == spot.drive);
            // An answer to what was asked before says nothing of one that has come since.
            let Some((id, _)) = member.filter(|(_, since)| **since <= asked) else { continue };
            let has_moved = self.shared.setup.options.peers.is_some()
                && matches!(spot.holds, Holds::Nothing { .. })
                && membership.nodes().any(|(it, at)| it == id && at.node != spot.node.node);
            let moved = has_moved.then(|| "its drive has joined another machine".to_owned());
            if let Some(why) = spot.misses(*id).or(moved) {
                self.shared.setup.fence.report(*id, why);
            }
        }
    }

    /// What is at the places of this process.
    fn spots(&self, now: Duration) -> Vec<Spot> {
        let spot = |place: &Place| Spot {
            drive: place.drive,
            node: node_of(place),
            holds: self.held_at(place, now),
        };
        self.places().iter().map(spot).collect()
    }

    fn held_at(&self, place: &Place, now: Duration) -> Holds {
        let open = self.shared.open_replicas();
        if let Some(replica) = open.iter().find(|replica| replica.id.drive == place.drive) {
            return Holds::Open(replica.running());
        }
        let Some(Sight { found, aside, is_mounted }) = self.sights.get(&place.drive) else {
            return Holds::Unclear;
        };
        match found {
            Found::Replica(found) => Holds::Closed(found.id),
            Found::Refused(Refusal::OtherHistory { .. }) => Holds::Foreign,
            Found::Refused(_) => Holds::Unclear,
            Found::Nothing => Holds::Nothing {
                may_fill: *is_mounted && self.may_fill(place),
                is_ready: self.retries.get(&place.drive).is_none_or(|retry| retry.at <= now),
                aside: aside.clone(),
            },
        }
    }

    /// Tells the other processes what this turn has found and ordered.
    fn ask_others(&mut self, now: Duration) {
        if self.shared.setup.lines.is_some() {
            *self.shared.spots.lock() = self.spots(now);
            self.asker.ask(std::mem::take(&mut self.ordered).into_iter().collect());
        }
    }

    /// Makes the replicas that the leader's process has asked for.
    async fn make_ordered(&mut self) {
        let ordered = std::mem::take(&mut self.shared.placement.lock().ordered);
        for drive in ordered {
            let is_open = self.shared.open_replicas().iter().any(|one| one.id.drive == drive);
            if is_open || self.found_at(drive) != Some(&Found::Nothing) {
                continue;
            }
            if let Err(why) = self.make(drive).await {
                self.trouble(drive, why);
            }
        }
    }

    /// Whether an empty place that had a replica may be given another.
    fn may_fill(&self, place: &Place) -> bool {
        self.shared.setup.options.heals
            || self.shared.placement.lock().granted.contains(&place.drive)
    }

    /// Lost replicas of this process are stopped and set aside.
    async fn remove_lost(&mut self) {
        let lost = self.shared.setup.fence.lost().borrow().clone();
        for (id, why) in lost {
            let Some(replica) = self.shared.let_go(id) else { continue };
            self.stop(&replica).await;
            self.set_aside(&replica.place, id, &why).await;
        }
    }

    /// Removes replicas that were set aside and need not be kept, once all that there are to be are well.
    async fn tidy(&mut self, patience: Duration) {
        if !self.shared.is_whole() {
            return;
        }
        let Some(membership) = self.shared.membership() else { return };
        let members: BTreeSet<ReplicaId> = membership.nodes().map(|(id, _)| *id).collect();
        let (setup, open) = (&self.shared.setup, self.shared.open_replicas());
        let tidy = |place: Place| {
            let drive = place.drive;
            let here = members.iter().filter(|id| id.drive == drive);
            let rules = aside::Rules {
                now: setup.runtime.clock.certain(),
                kept: setup.options.keep_aside,
                is_short: open.iter().any(|one| one.id.drive == drive && one.is_short()),
                members: here.map(|id| id.incarnation).collect(),
            };
            (drive, move || aside::tidy(&place, &rules))
        };
        let calls: Vec<_> = self.places().into_iter().map(tidy).collect();
        for (drive, tidied) in self.saves.all(calls, patience).await {
            if let Err(error) = tidied {
                tracing::warn!(%error, %drive, "a replica that was set aside is not removed");
            }
        }
    }

    /// Stores what is known of the others beside each replica.
    async fn save_peers(&mut self, patience: Duration) {
        self.shared.note_own_logs();
        let peers = self.shared.setup.fence.peers();
        if peers == self.saved {
            return;
        }
        self.saved.clone_from(&peers);
        let write = move |replica: &Replica| {
            let place = &replica.place;
            if let Err(error) = identity::write_peers(&*place.disk, &place.dir, &peers) {
                tracing::debug!(%error, replica = %replica.id, "what is known of the others is not stored");
            }
        };
        self.saves.each(&self.shared.open_replicas(), patience, write).await;
    }

    /// [`Self::picture`], which also says whether the leader is to hand over to a faster drive now.
    fn timed_picture(&mut self, now: Duration) -> Option<Picture> {
        let since = self.outpaced_since.take().unwrap_or(now);
        let mut picture = self.picture(now)?;
        self.note_cramped(now);
        self.cramped.demote(&mut picture.sites, now);
        if picture.has_faster_successor() {
            picture.is_handover_due = now >= since + HANDOVER_AFTER;
            // After an attempt the wait begins again.
            self.outpaced_since = (!picture.is_handover_due).then_some(since);
        }
        Some(picture)
    }

    /// Twice the reserve lets a replica leave before writes are refused.
    fn note_cramped(&mut self, now: Duration) {
        let least = self.shared.setup.options.reserve_bytes.saturating_mul(2);
        let here = self.shared.open_replicas().into_iter().map(|one| (one.id, one.room()));
        let elsewhere = self.shared.running_elsewhere().into_iter().map(|one| (one.id, one.room));
        for (id, room) in here.chain(elsewhere) {
            if room.is_some_and(|room| room < least) {
                self.cramped.note(id.drive, now);
            }
        }
    }

    /// What there is, if the leader is in this process.
    fn picture(&self, now: Duration) -> Option<Picture> {
        let shared = &self.shared;
        // Among other processes, the places here say nothing of where else replicas may be.
        let knows_sites =
            shared.setup.options.peers.is_none() || shared.placement.lock().sites.is_some();
        if !shared.supervises.load(Ordering::Relaxed) || !knows_sites {
            return None;
        }
        let leading = shared.own_leader()?;
        let leader = leading.id;
        let metrics = leading.library.metrics();
        let metrics = metrics.borrow_watched().clone();
        let membership = metrics.membership_config.membership();
        let configs = membership.get_joint_config();
        let mut picture = Picture {
            voters: configs.last()?.clone(),
            learners: membership.non_write_voter_ids().collect(),
            is_joint: configs.len() > 1,
            leader: Some(leader),
            lost: shared.setup.fence.lost().borrow().keys().copied().collect(),
            ..Picture::default()
        };
        let last = metrics.last_log_index.unwrap_or(0);
        let (replication, heartbeat) =
            (metrics.replication.unwrap_or_default(), metrics.heartbeat.unwrap_or_default());
        let elsewhere = shared.running_elsewhere();
        for (id, _) in membership.nodes() {
            let heard = heartbeat.get(id).copied().flatten();
            let is_heard = heard.is_some_and(|at| at.elapsed() < 4 * shared.setup.options.election);
            // One that was added just now has not been sent anything yet.
            let runs = |one: &Running| one.id == *id && one.is_well;
            let is_here = shared.replica(*id).is_some() || elsewhere.iter().any(runs);
            if (is_here || is_heard) && !shared.is_known_to_hang(*id) {
                picture.up.insert(*id);
            }
            let matched = replication.get(id).cloned().flatten().map(|at| at.index);
            if *id == leader || matched.is_some_and(|at| at + CAUGHT_UP_ENTRIES >= last) {
                picture.caught_up.insert(*id);
            }
        }
        let members: BTreeSet<DriveId> = membership.nodes().map(|(id, _)| id.drive).collect();
        for Spot { drive, holds, .. } in
            self.shared.census.fresh(now).into_iter().chain(self.spots(now))
        {
            match holds {
                // A learner that hangs is dropped, and would be added again at once, without end.
                Holds::Open(running) if !self.shared.is_known_to_hang(running.id) => {
                    picture.open.insert(drive, running.id);
                }
                Holds::Nothing { may_fill, is_ready: true, .. }
                    if may_fill || !members.contains(&drive) =>
                {
                    picture.empty.insert(drive);
                }
                _ => {}
            }
        }
        self.place(&mut picture, now);
        Some(picture)
    }

    /// Adds where replicas may be, and what is only away.
    fn place(&self, picture: &mut Picture, now: Duration) {
        let placement = self.shared.placement.lock();
        picture.wanted = placement.wanted;
        picture.away = placement.away.clone();
        let own: BTreeSet<DriveId> = placement.places.iter().map(|place| place.drive).collect();
        let Some(sites) = &placement.sites else {
            picture.sites = placement.places.iter().map(Site::of).collect();
            return;
        };
        let replace_after = self.shared.setup.options.replace_after;
        for site in sites {
            let heard = self.shared.census.last_heard(site.drive).unwrap_or_default();
            if own.contains(&site.drive) || now < heard.max(self.began) + replace_after {
                picture.sites.push(site.clone());
            } else {
                picture.away.insert(site.drive);
            }
        }
        picture.sites.retain(|site| !picture.away.contains(&site.drive));
    }

    async fn carry_out(&mut self, step: Step, picture: &Picture) {
        tracing::info!("the metadata replicas change: {step}");
        if let Step::Make(drive) = step
            && self.places().iter().all(|place| place.drive != drive)
        {
            self.ordered.insert(drive);
            return;
        }
        if let Step::Make(drive) = step {
            if let Err(why) = self.make(drive).await {
                tracing::warn!(%drive, why, "no metadata replica can be made there");
                self.trouble(drive, why);
            }
            return;
        }
        let Some(leading) = picture.leader.and_then(|id| self.shared.replica(id)) else { return };
        let library = &leading.library;
        let change = async {
            match &step {
                Step::SetVoters(voters) => {
                    library.change_membership(voters.clone(), false).await.map(drop).map_err(text)
                }
                Step::Forget(id) => {
                    let gone = ChangeMembers::RemoveNodes(BTreeSet::from([*id]));
                    library.change_membership(gone, false).await.map(drop).map_err(text)
                }
                Step::Add(id) => {
                    let Some(node) = self.node_with(*id) else { return Ok(()) };
                    library.add_learner(*id, node, false).await.map(drop).map_err(text)
                }
                Step::Relieve(_) => {
                    let Some(other) = picture.successor() else { return Ok(()) };
                    library.trigger().transfer_leader(other).await.map_err(text)
                }
                // It is done above.
                Step::Make(_) => Ok(()),
            }
        };
        let mut closed = self.shared.closed.subscribe();
        let done = tokio::select! {
            done = self.shared.within(PATIENCE, change) => done,
            _ = runtime::until(&mut closed, |closed| *closed) => return,
        };
        let failed = match done {
            Some(Ok(())) => None,
            Some(Err(why)) => Some(why),
            None => Some("it takes too long".to_owned()),
        };
        if let Some(why) = failed {
            tracing::warn!(
                %step,
                why,
                "a change of the metadata replicas failed, and is tried again"
            );
            self.shared.setup.runtime.clock.sleep(TICK).await;
        } else if matches!(step, Step::Relieve(_)) {
            // Somebody else is elected meanwhile.
            self.shared.setup.runtime.clock.sleep(TICK / 10).await;
        }
    }

    /// Where a replica is that runs, in this process or another.
    fn node_with(&self, id: ReplicaId) -> Option<ReplicaNode> {
        if let Some(replica) = self.shared.replica(id) {
            return Some(node_of(&replica.place));
        }
        let now = self.shared.setup.runtime.clock.monotonic();
        let heard = self.shared.census.fresh(now);
        heard.into_iter().find(|spot| spot.has(id)).map(|spot| spot.node)
    }

    /// Replicas that are no members any more, on drives that have left, are stopped; of lost ones that are no members
    /// nothing has to be known.
    async fn forget_removed(&self) {
        let Some(membership) = self.shared.membership() else { return };
        let members: BTreeSet<ReplicaId> = membership.nodes().map(|(id, _)| *id).collect();
        let lost = self.shared.setup.fence.lost().borrow().clone();
        let places = self.places();
        for id in lost.keys().filter(|id| !members.contains(id)) {
            let is_here = places.iter().any(|place| place.drive == id.drive);
            if self.shared.replica(*id).is_none()
                && !self.shared.census.has(*id)
                && (!is_here || self.is_gone(*id))
            {
                self.shared.setup.fence.forget(*id);
            }
        }
        let drives: BTreeSet<DriveId> = places.iter().map(|place| place.drive).collect();
        for replica in self.shared.open_replicas() {
            if !members.contains(&replica.id) && !drives.contains(&replica.id.drive) {
                self.shared.let_go(replica.id);
                self.stop(&replica).await;
                tracing::info!(replica = %replica.id, "a metadata replica has moved away from its drive");
            }
        }
    }
}

/// What the membership says of a replica at a place.
pub(super) fn node_of(place: &Place) -> ReplicaNode {
    ReplicaNode { node: place.node, place: place.dir.display().to_string() }
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}
