//! A look at every record of a store that is running, and at the copies on its drives: the same look as
//! [`object_check`] has at one that is stopped. Frames are not read here, scrubbing does that.
//!
//! A hold on collection stands while it lasts. So every copy that a record of the snapshot names is there until the
//! end, unless it was lost, although clients write and delete meanwhile. Copies that the snapshot does not name are
//! looked up once more in the records as they are then.
//!
//! After metadata was restored from a backup, what was written since then has no record, and its writer sessions are
//! not known: [`Engine::settle_strays_of`] declares them ended, after a person has seen what is at stake, and
//! collection takes those copies from then on.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use kv::Batch;
use kv::forgotten::is_forgotten;
use net::{ShardError, ShardId};
use object_check::{Copies, Counts, Problem, Unnamed};
use object_records::blob::{self, Blob};
use object_records::hold::{self, Orphans, Switch};
use object_records::{Home, Record as _};
use types::{BucketId, DriveId, Revision, SessionId, UnixMillis};

use crate::engine::Engine;
use crate::error::Failure;

/// How long the hold and the snapshot stand when nobody ends them: no audit takes longer.
const LIFE: Duration = Duration::from_secs(7 * 24 * 3600);
/// Copies in one answer of a drive.
const LIST: usize = 4096;
/// Unnamed copies that are looked up at a time. Each takes a round trip to its drive and one to the metadata.
const LOOKUPS: usize = 32;
/// The label of a session that is opened only to be ended.
const SETTLED: &str = "unknown since metadata was restored";

/// What an audit found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Audit {
    /// The revision of the records that it looked at.
    pub revision: Revision,
    /// What there is. The orphans are those of [`Audit::strays`].
    pub counts: Counts,
    /// Drives of the layout that could not be listed, or that failed afterwards: some of their copies are not counted.
    pub away: Vec<DriveId>,
    /// Copies that no record names.
    pub strays: Strays,
}

/// Copies that no record names, by what may become of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Strays {
    /// Of writer sessions that live: a request that has not committed yet, or one that failed.
    pub in_flight: Tally,
    /// Of writer sessions that have ended, or replaced by a repair: collection takes them, if it may.
    pub collectable: Tally,
    /// Copies of shards that their blob has nowhere else. Collection keeps them.
    pub usable: Tally,
    /// Written after the backup that was restored: kept until an operator has agreed.
    pub unknown: Tally,
    /// These sessions.
    pub unknown_sessions: BTreeSet<SessionId>,
}

/// So many copies, of so many bytes on the drives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Copies.
    pub shards: u64,
    /// Bytes of their frames.
    pub bytes: u64,
}

impl Tally {
    fn add(&mut self, bytes: u64) {
        self.merge(Self { shards: 1, bytes });
    }

    fn merge(&mut self, other: Self) {
        self.shards += other.shards;
        self.bytes += other.bytes;
    }
}

impl Engine {
    /// Checks every record, and the copies that they name against what the drives have. `report` is called for each
    /// problem. Memory: 35 bytes for each copy on a drive.
    ///
    /// # Errors
    /// When the records cannot be read to their end; problems found until then have been reported.
    pub async fn audit(&self, report: &mut (dyn FnMut(Problem) + Send)) -> Result<Audit, Failure> {
        let until = UnixMillis(self.now().0.saturating_add(LIFE.as_millis() as u64));
        let hold = self.put_own_hold("a verification is under way", until).await?;
        let audit = self.audit_held(report).await;
        if let Err(error) = self.remove_hold(hold).await {
            tracing::warn!(%error, "a hold on collection could not be removed; it ends by itself");
        }
        audit
    }

    async fn audit_held(&self, report: &mut (dyn FnMut(Problem) + Send)) -> Result<Audit, Failure> {
        let reader = self.inner.kv.snapshot_for(LIFE).await?;
        let (mut copies, mut away) = self.list_copies().await;
        let sessions = self.inner.kv.sessions().await?;
        let mut counts =
            Box::pin(object_check::check(&*reader, &sessions, Some(&mut copies), report)).await?;
        let revision = reader.revision();
        drop(reader);
        let strays = self.strays(&copies, &mut away).await?;
        let Strays { in_flight, usable, collectable, unknown, .. } = &strays;
        counts.orphan_shards =
            in_flight.shards + collectable.shards + unknown.shards + usable.shards;
        counts.kept_orphan_shards = unknown.shards + usable.shards;
        counts.bytes_unnamed = in_flight.bytes + collectable.bytes + unknown.bytes + usable.bytes;
        Ok(Audit { revision, counts, away, strays })
    }

    /// What all drives have, by their indexes.
    async fn list_copies(&self) -> (Copies, Vec<DriveId>) {
        let (mut copies, mut away) = (Copies::default(), Vec::new());
        for drive in &self.topology().layout.drives {
            match self.list_drive(drive.id).await {
                Ok(listed) => copies.take_in(listed),
                Err(error) => {
                    tracing::warn!(drive = %drive.id, %error, "a drive cannot be listed");
                    away.push(drive.id);
                }
            }
        }
        (copies, away)
    }

    /// Packed page by page, and by itself: of a drive that fails half way nothing is known.
    async fn list_drive(&self, drive: DriveId) -> Result<Copies, ShardError> {
        let mut copies = Copies::default();
        copies.add_drive(drive);
        let mut after = None;
        loop {
            let page = self.inner.carrier.list(drive, after, LIST).await?;
            let Some(last) = page.last() else { return Ok(copies) };
            after = Some(last.id);
            for header in &page {
                copies.add(drive, header.id, Some(header), None, true);
            }
        }
    }

    /// What the copies are that the snapshot did not name. Adds the drives that fail meanwhile to `away`.
    async fn strays(&self, copies: &Copies, away: &mut Vec<DriveId>) -> Result<Strays, Failure> {
        let mut strays = Strays::default();
        // As they are now: a session that had ended before its blob is looked up below will never commit.
        let sessions = self.inner.kv.sessions().await?;
        let ended: HashMap<SessionId, bool> =
            sessions.into_iter().map(|session| (session.id, session.ended.is_some())).collect();
        let switch = self.inner.kv.get(&hold::switch_key()).await?;
        let switch = switch.and_then(|found| Switch::decode(&found.value).ok());
        // They were open in a restored backup, so their records may be lost although they have ended.
        let restored = match switch {
            Some(Switch { orphans: Orphans::Off, adoption: Some(it), .. }) => it.writers,
            _ => BTreeSet::new(),
        };
        let mut unlisted: HashMap<SessionId, Tally> = HashMap::new();
        let (mut unnamed, mut lookups) = (copies.unnamed(), FuturesUnordered::new());
        loop {
            for Unnamed { drive, id, bytes } in unnamed.by_ref().take(LOOKUPS - lookups.len()) {
                lookups.push(async move { (id, bytes, self.is_named_now(drive, id).await) });
            }
            let Some((id, bytes, named)) = lookups.next().await else { break };
            match named? {
                None | Some(Named::Here) => {}
                Some(Named::Unreadable(drive)) if away.contains(&drive) => {}
                Some(Named::Unreadable(drive)) => away.push(drive),
                Some(Named::Usable) => strays.usable.add(bytes),
                Some(Named::NotThisCopy) => strays.collectable.add(bytes),
                Some(Named::NoRecord) => match ended.get(&id.blob.session) {
                    Some(true) if !restored.contains(&id.blob.session) => {
                        strays.collectable.add(bytes);
                    }
                    Some(false) => strays.in_flight.add(bytes),
                    _ => unlisted.entry(id.blob.session).or_default().add(bytes),
                },
            }
        }
        for (session, tally) in unlisted {
            if !restored.contains(&session) && is_forgotten(&*self.inner.kv, session).await? {
                strays.collectable.merge(tally);
            } else {
                strays.unknown.merge(tally);
                strays.unknown_sessions.insert(session);
            }
        }
        Ok(strays)
    }

    /// What the record of a copy's blob says of it; `None` when the copy has gone, or its header is damaged.
    async fn is_named_now(&self, drive: DriveId, id: ShardId) -> Result<Option<Named>, Failure> {
        let header = match self.inner.carrier.header(drive, id).await {
            Ok(header) => header,
            Err(ShardError::NotFound(_) | ShardError::Corrupt { .. }) => return Ok(None),
            Err(_) => return Ok(Some(Named::Unreadable(drive))),
        };
        let home = Home::of(BucketId::new(header.home));
        let Some(found) = self.inner.kv.get(&blob::key(home, id.blob)).await? else {
            return Ok(Some(Named::NoRecord));
        };
        let location = Blob::decode(&found.value)?.location;
        let named = location
            .copies
            .iter()
            .any(|c| (c.index, c.copy, c.drive) == (id.index, id.copy, drive));
        Ok(Some(match named {
            true => Named::Here,
            false if self.could_use(&location, &header).await => Named::Usable,
            false => Named::NotThisCopy,
        }))
    }

    /// Declares writer sessions ended that nobody knows, so that their copies without a record may be collected, and
    /// lets collection take orphans again. To be called once a person has agreed, after a restore; no process that
    /// used the former metadata may be running, and none of its batches can commit: its session is not known.
    ///
    /// # Errors
    /// [`Failure`]; some sessions may have been ended, the rest is as it was.
    #[runtime::boxed]
    pub async fn settle_strays_of(&self, sessions: &BTreeSet<SessionId>) -> Result<(), Failure> {
        // An attempt that was cut short may have left one open. It would hold back all collection.
        let known = self.inner.kv.sessions().await?;
        for info in known.iter().filter(|info| info.ended.is_none() && info.label == SETTLED) {
            self.inner.kv.end_session(info.id).await?;
        }
        for session in sessions {
            let known = self.inner.kv.sessions().await?;
            match known.iter().find(|info| info.id == *session) {
                Some(info) if info.ended.is_some() => continue,
                // It has been opened meanwhile, by whoever is settling beside us.
                Some(_) => {}
                None if is_forgotten(&*self.inner.kv, *session).await? => continue,
                None => self.inner.kv.open_session(*session, SETTLED, self.now()).await?,
            }
            self.inner.kv.end_session(*session).await?;
        }
        kv::transact(&self.inner.runtime, || self.allow_orphans()).await
    }

    async fn allow_orphans(&self) -> Result<Option<()>, Failure> {
        let key = hold::switch_key();
        let reason = "reconciled".to_owned();
        let found = self.inner.kv.get(&key).await?;
        let adoption = found.as_ref().and_then(|found| Switch::decode(&found.value).ok()?.adoption);
        let switch = Switch { v: 1, orphans: Orphans::On, reason, adoption };
        let mut batch = Batch::default();
        batch.unchanged(key.clone(), found.map(|found| found.revision));
        batch.put(key, switch.encode());
        Ok(self.commit_once(batch).await?.is_committed().then_some(()))
    }
}

/// What the record of a blob says of a copy.
enum Named {
    Here,
    NotThisCopy,
    Usable,
    NoRecord,
    /// The drive has failed, so the record is not known.
    Unreadable(DriveId),
}
