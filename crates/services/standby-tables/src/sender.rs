//! One step of the primary: it begins a copy, or delivers the next commits and the next page of a copy.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use kv::Kv;
use standby::{CopyProgress, PartError, SendProgress, Shortfall, SiteLink};
use tables::engine::site::{Beginning, DeletingTables, Delivery, ReplicaStatus, SiteTables};
use tables::schema::site::{CopyStage, LogPosition, OwnLog, Replica};
use tenancy::TableRef;
use tenancy::site::SiteRecord;
use types::{Revision, limits};

use crate::recheck::{Finding, Recheck};
use crate::wire::{self, Reply};
use crate::{NAME, part_error};

/// A call takes so much of the log, and so much of a copy.
const CALL_BYTES: usize = 2 << 20;
// The last commit may exceed that by half a batch. Without a backlog a page follows, which one scan may exceed.
const _: () =
    assert!(2 * CALL_BYTES + limits::KV_BATCH_MAX_BYTES / 2 + (2 << 20) <= standby::BODY_BYTES_MAX);
/// The log's floor rises at most this often, since each rise is a commit.
const RELEASE_INTERVAL: Duration = Duration::from_secs(1);
/// The sender asks a standby without tables again this often, since each call costs commits.
const NO_TABLES_INTERVAL: Duration = Duration::from_secs(30);
/// It asks a standby of format 4 again this often.
const FORMAT_INTERVAL: Duration = Duration::from_secs(10);
const TABLES_COUNTED_MAX: usize = 100;

/// What one step leaves for the next. Losing it costs a call, and a scan of the tables' records.
pub(crate) struct SenderMemory {
    log: u64,
    copy: u64,
    standby: Standby,
    /// The time of the last question for the standby's status.
    asked_at: Duration,
    /// A moment whose changes the standby does not have yet.
    goal: Option<Moment>,
    released_at: Option<Duration>,
    /// The log has no commit above the start of this range and up to its end. So an idle store is not scanned.
    empty: Range<Revision>,
    /// As of the standby's position. `None` until the records were scanned.
    deleting: Option<DeletingTables>,
    recheck: Recheck,
}

/// The standby's last answer.
enum Standby {
    Unknown,
    At(ReplicaStatus),
    ServesNoTables,
}

/// Every commit that was acknowledged before `at`, on the monotonic clock, has at most this revision.
#[derive(Clone, Copy)]
struct Moment {
    at: Duration,
    revision: Revision,
}

impl SenderMemory {
    pub(crate) fn new(log: &OwnLog, site: &SiteRecord) -> Self {
        Self {
            log: log.id,
            copy: site.copy,
            standby: Standby::Unknown,
            asked_at: Duration::ZERO,
            goal: None,
            released_at: None,
            empty: Range::default(),
            deleting: None,
            recheck: Recheck::default(),
        }
    }

    /// The standby may be at any position, past commits that this sender has not read.
    pub(crate) fn forget_standby(&mut self) {
        self.standby = Standby::Unknown;
        self.goal = None;
        self.empty = Range::default();
        self.deleting = None;
    }

    pub(crate) fn is_of(&self, log: &OwnLog, site: &SiteRecord) -> bool {
        self.log == log.id && self.copy == site.copy
    }
}

pub(crate) struct Sender<'a> {
    pub(crate) tables: &'a SiteTables,
    pub(crate) kv: &'a dyn Kv,
    pub(crate) link: &'a SiteLink,
    pub(crate) log: OwnLog,
    pub(crate) copy: u64,
    /// On the monotonic clock, before any read of this step.
    pub(crate) began_at: Duration,
}

impl Sender<'_> {
    pub(crate) async fn step(&self, memory: &mut SenderMemory) -> Result<SendProgress, PartError> {
        if self.may_have_finalized(memory).await? {
            memory.standby = Standby::Unknown;
        }
        if matches!(memory.standby, Standby::Unknown) {
            memory.standby = standby_of(self.call(wire::STATUS, Bytes::new()).await?);
            memory.asked_at = self.began_at;
        }
        let Standby::At(status) = &memory.standby else { return self.without_tables(memory).await };
        let mut status = status.clone();
        // Before the revision is read, so that each moment which a step reports lies after the scan.
        let mut deleting = match memory.deleting.take() {
            Some(deleting) => deleting,
            None => self.tables.deleting_tables().await.map_err(part_error)?,
        };
        let now = Moment { at: self.began_at, revision: self.kv.revision().await? };
        let Some(position) = self.position(&status.replica) else {
            return self.begin(memory, &status).await;
        };
        if let Some(progress) = self.prepare(memory, &status, position, now.revision).await? {
            return Ok(progress);
        }
        self.release(memory, position).await?;
        let is_idle = memory.empty.start == position.through;
        let after = if is_idle { memory.empty.end } else { position.through };
        let read = self.tables.read_log(&self.log, after, now.revision, CALL_BYTES);
        let Some(log) = read.await.map_err(part_error)? else {
            tracing::warn!(
                "the standby needs changes that the tables' log lacks, and gets a fresh copy"
            );
            return self.begin(memory, &status).await;
        };
        // A deletion that commits before a fence is in the log, so no step passes the fence without reporting it.
        deleting.follow(&log).map_err(part_error)?;
        let through = log.through;
        if log.commits.is_empty() {
            memory.empty = position.through..through;
        }
        let has_backlog = through < now.revision;
        let page = match status.replica.copy.as_ref().map(|copy| &copy.stage) {
            // The log comes first, or it could outgrow its bound and end the copy.
            Some(CopyStage::Reading(cursor)) if !has_backlog => {
                let page = self.tables.read_copy_page(cursor.clone(), CALL_BYTES).await;
                Some(page.map_err(part_error)?)
            }
            _ => None,
        };
        if !log.commits.is_empty() || status.replica.copy.is_some() {
            let body = wire::encode_delivery(&Delivery { expected: status.version, log, page })?;
            match self.call(wire::APPLY, body).await? {
                Reply::Done(next) => {
                    status = next.clone();
                    memory.standby = Standby::At(next);
                }
                Reply::Diverged { status, cause } => {
                    tracing::warn!(%cause, "the standby cannot apply the tables' log, and gets a fresh copy");
                    return self.begin(memory, &status).await;
                }
                other => return Ok(unfinished(memory, other)),
            }
        }
        let mut missing = missing_deletions(&deleting);
        missing.extend(damaged(&status.replica));
        memory.deleting = Some(deleting);
        if status.replica.copy.is_some() {
            return Ok(SendProgress { copying: copying(&status.replica), missing, ..go_on() });
        }
        if self.log.standby.after(&status.replica) != self.log.standby {
            // The copy has just ended. The next step notes that.
            return Ok(SendProgress { missing, ..go_on() });
        }
        let mut has_more = has_backlog;
        if status.replica.unreadable == 0 {
            memory.recheck = Recheck::default();
        } else if !has_backlog {
            match memory.recheck.step(self.tables, self.began_at).await {
                Finding::Waiting => {}
                Finding::Reading => has_more = true,
                Finding::Sound => {
                    tracing::info!(
                        "the tables are free of damage, and the standby gets a fresh copy"
                    );
                    return self.begin(memory, &status).await;
                }
            }
        }
        Ok(SendProgress {
            complete_at: complete_at(&mut memory.goal, now, through),
            missing,
            has_more,
            ..SendProgress::default()
        })
    }

    /// Does what must precede a delivery to a standby at `position`. Gives the progress if that has taken this step.
    async fn prepare(
        &self,
        memory: &mut SenderMemory,
        status: &ReplicaStatus,
        position: LogPosition,
        newest: Revision,
    ) -> Result<Option<SendProgress>, PartError> {
        // A release would put the log's floor into the future, and vouch for changes that only the standby has.
        if position.through > newest {
            tracing::warn!(
                "the standby's tables are ahead of this site, so it sets them aside and gets a fresh copy"
            );
            return self.begin_at(newest, memory, status).await.map(Some);
        }
        if self.should_share_order(status).await? {
            tracing::info!(
                "both sites use format 5, so the standby gets a fresh copy of the tables in this site's order"
            );
            return self.begin(memory, status).await.map(Some);
        }
        // A delivery may complete a copy, and no step may report the standby as current before this is noted.
        let standby = self.log.standby.after(&status.replica);
        if standby == self.log.standby {
            return Ok(None);
        }
        self.tables.note_standby(&self.log, standby).await.map_err(part_error)?;
        Ok(Some(SendProgress { copying: copying(&status.replica), ..go_on() }))
    }

    /// Where the standby goes on in this log, if it does.
    fn position(&self, replica: &Replica) -> Option<LogPosition> {
        replica.receiving().filter(|it| it.log == self.log.id && it.copy == self.copy)
    }

    /// Whether it is time to ask if the standby's format permits a shared order by now. Idle tables cause no other call.
    async fn may_have_finalized(&self, memory: &mut SenderMemory) -> Result<bool, PartError> {
        let is_behind =
            matches!(&memory.standby, Standby::At(it) if it.possible_order.is_separate());
        if !is_behind || self.began_at < memory.asked_at + FORMAT_INTERVAL {
            return Ok(false);
        }
        memory.asked_at = self.began_at;
        Ok(!self.tables.possible_order().await.map_err(part_error)?.is_separate())
    }

    async fn should_share_order(&self, status: &ReplicaStatus) -> Result<bool, PartError> {
        if !status.replica.receiving_order().is_separate() || status.possible_order.is_separate() {
            return Ok(false);
        }
        Ok(!self.tables.possible_order().await.map_err(part_error)?.is_separate())
    }

    async fn begin(
        &self,
        memory: &mut SenderMemory,
        status: &ReplicaStatus,
    ) -> Result<SendProgress, PartError> {
        self.begin_at(self.kv.revision().await?, memory, status).await
    }

    async fn begin_at(
        &self,
        newest: Revision,
        memory: &mut SenderMemory,
        status: &ReplicaStatus,
    ) -> Result<SendProgress, PartError> {
        let order = self.tables.possible_order().await.map_err(part_error)?;
        let beginning =
            Beginning { expected: status.version, log: self.log, copy: self.copy, newest, order };
        let reply = self.call(wire::BEGIN, standby::encode(&beginning)?).await?;
        Ok(unfinished(memory, reply))
    }

    /// Lets the log be trimmed up to what the standby has stored.
    async fn release(
        &self,
        memory: &mut SenderMemory,
        position: LogPosition,
    ) -> Result<(), PartError> {
        let is_due = memory.released_at.is_none_or(|at| at + RELEASE_INTERVAL <= self.began_at);
        if is_due && position.through > self.log.floor {
            self.tables.release_log(position).await.map_err(part_error)?;
            memory.released_at = Some(self.began_at);
        }
        Ok(())
    }

    /// A standby that serves no tables lacks all of them.
    async fn without_tables(&self, memory: &mut SenderMemory) -> Result<SendProgress, PartError> {
        let count = self.tables.some_tables(TABLES_COUNTED_MAX).await.map_err(part_error)?.len();
        let mut progress =
            SendProgress { complete_at: Some(self.began_at), ..SendProgress::default() };
        if count > 0 {
            // Its operator may move it to another store.
            if memory.asked_at + NO_TABLES_INTERVAL <= self.began_at {
                memory.standby = Standby::Unknown;
            }
            progress.missing.push(Shortfall {
                what: "tables".to_owned(),
                place: "all tenants".to_owned(),
                count: Some(count as u64),
                cause: "the standby keeps its metadata in etcd, which serves no tables".to_owned(),
            });
        }
        Ok(progress)
    }

    async fn call(&self, name: &str, body: Bytes) -> Result<Reply, PartError> {
        standby::decode(&self.link.call(NAME, name, body).await?)
    }
}

fn standby_of(reply: Reply) -> Standby {
    match reply {
        Reply::Done(status) | Reply::Stale(status) | Reply::Diverged { status, .. } => {
            Standby::At(status)
        }
        Reply::NoTables => Standby::ServesNoTables,
    }
}

/// Ends a step that has only learnt where the standby is.
fn unfinished(memory: &mut SenderMemory, reply: Reply) -> SendProgress {
    memory.forget_standby();
    memory.standby = standby_of(reply);
    match &memory.standby {
        Standby::At(status) => SendProgress {
            copying: copying(&status.replica),
            missing: Vec::from_iter(damaged(&status.replica)),
            ..go_on()
        },
        Standby::Unknown | Standby::ServesNoTables => go_on(),
    }
}

fn go_on() -> SendProgress {
    SendProgress { has_more: true, ..SendProgress::default() }
}

/// The newest known moment whose changes are all at or below `through`. Under a backlog that is an earlier step's.
fn complete_at(goal: &mut Option<Moment>, now: Moment, through: Revision) -> Option<Duration> {
    if now.revision <= through {
        *goal = None;
        return Some(now.at);
    }
    let reached = goal.take_if(|goal| goal.revision <= through);
    goal.get_or_insert(now);
    reached.map(|moment| moment.at)
}

fn copying(replica: &Replica) -> Option<CopyProgress> {
    let copy = replica.copy.as_ref()?;
    Some(CopyProgress { unit: "items".to_owned(), done: copy.items, total: None })
}

fn missing_deletions(deleting: &DeletingTables) -> Vec<Shortfall> {
    let shortfall = |table: &TableRef| {
        Shortfall {
        what: "the end of the deletion".to_owned(),
        place: format!("table {} of account {}", table.name, table.owner),
        count: None,
        cause: "it follows when the table's last backup is complete. A promotion before then deletes the table, and \
                `undercroft site kept` lists it in place of that backup"
            .to_owned(),
    }
    };
    let mut missing: Vec<_> = deleting.places().map(shortfall).collect();
    missing.sort_by(|one, other| one.place.cmp(&other.place));
    missing
}

fn damaged(replica: &Replica) -> Option<Shortfall> {
    (replica.unreadable > 0).then(|| Shortfall {
        what: "items or records of tables".to_owned(),
        place: NAME.to_owned(),
        count: Some(replica.unreadable),
        cause: "they are damaged at the primary: `undercroft check` names them. Copy the other items into a new table, \
                and delete the damaged one. The primary looks again within an hour, and then copies the tables afresh"
            .to_owned(),
    })
}
