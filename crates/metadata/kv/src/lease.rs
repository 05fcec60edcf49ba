//! Leases: a duty that one process at a time has, such as planning repairs for the whole cluster.
//!
//! No two clocks are compared. Whoever has a lease changes its *beat* again and again, and whoever would like to have
//! it takes it when neither record has changed for the lease's term on the clock of the one who looks. A process that
//! was stopped for longer may still think that it has the lease when it wakes: that does no harm, for what it commits
//! bears [`Held::guard`], which does not hold any more.
//!
//! Each beat is a synced commit, so a holder may *rest*: it deletes the beat, and from then on only reads. No rival takes
//! a resting lease. One that doubts the holder *challenges* it by writing the beat, and takes the lease if that beat stays
//! for the term. A holder that has read no beat counts its term from before that read, so its term ends first.
//!
//! | key | value |
//! |---|---|
//! | `/leases/NAME/holder` | who has it: `{"v":1,"session":"…","label":"…","taken_at_ms":…}`; changes only when somebody else takes it, so that guards on it bear renewals |
//! | `/leases/NAME/beat` | empty; only its revision counts. Absent while the holder rests |

use std::sync::Arc;
use std::time::Duration;

use runtime::Clock;
use serde::{Deserialize, Serialize};
use types::{BatchId, Revision, SessionId, UnixMillis};

use crate::{Batch, Guard, InvalidKey, Key, Kv, KvError, Versioned, Write, control};

/// All leases are below this path.
const PATH: &str = "/leases/";
/// A lease is to be tended so many times within its term.
const TENDED_PER_TERM: u32 = 4;

/// Who writes: gives a fresh id for a batch of the process's writer session.
pub type BatchIds = Arc<dyn Fn() -> BatchId + Send + Sync>;

/// Who has a lease, as it is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    v: u32,
    /// The writer session of the process: no two have the same.
    pub session: SessionId,
    /// Who it is, for people.
    pub label: String,
    /// When it took the lease, by its own clock; for people.
    #[serde(rename = "taken_at_ms")]
    pub taken_at: UnixMillis,
}

/// Proof that a lease was had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    key: Key,
    revision: Revision,
    /// On the holder's monotonic clock.
    until: Duration,
}

impl Held {
    /// A batch with this guard commits only as long as nobody else has taken the lease. All that the duty commits is to
    /// bear it.
    pub fn guard(&self) -> Guard {
        Guard::Revision(self.key.clone(), self.revision)
    }

    /// The commit by which the lease was taken: rises with each holder.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Whether it still counts at `now`, on the monotonic clock of the process that holds it. Work that is no commit is
    /// to end with it.
    pub fn is_valid(&self, now: Duration) -> bool {
        now < self.until
    }
}

/// What was found at one look.
struct Seen {
    revisions: [Option<Revision>; 2],
    /// On the monotonic clock: when they were first seen so.
    since: Duration,
}

/// A process that would like to have a lease, or has it.
pub struct Lease {
    kv: Arc<dyn Kv>,
    clock: Arc<dyn Clock>,
    writer: BatchIds,
    label: String,
    term: Duration,
    keys: [Key; 2],
    seen: Option<Seen>,
}

impl Lease {
    /// The lease `name` (a part of a path, without `/`) for the process that `label` names to people. `term` is how long
    /// a holder may be silent before somebody else takes over; the same for all.
    ///
    /// # Errors
    /// [`InvalidKey`] when the name makes no key.
    pub fn new(
        kv: Arc<dyn Kv>,
        clock: Arc<dyn Clock>,
        writer: BatchIds,
        name: &str,
        label: &str,
        term: Duration,
    ) -> Result<Self, InvalidKey> {
        let keys = [control::LEASE_HOLDER.key(&[&name])?, control::LEASE_BEAT.key(&[&name])?];
        Ok(Self { kv, clock, writer, label: label.to_owned(), term, keys, seen: None })
    }

    /// The store that keeps the lease.
    pub fn store(&self) -> &dyn Kv {
        &*self.kv
    }

    /// How long to wait between two calls of [`Self::tend`].
    pub fn pause(&self) -> Duration {
        self.term / TENDED_PER_TERM
    }

    /// Renews the lease if this process has it, and takes it if it is free or its holder has been silent for the term.
    /// `None` while somebody else has it.
    ///
    /// # Errors
    /// When the store does not answer, or nobody can say what became of the renewal. What was held before counts until
    /// it ends.
    pub async fn tend(&mut self) -> Result<Option<Held>, KvError> {
        self.tend_quietly(false, |_| std::future::ready(false)).await
    }

    /// As [`Self::tend`], without commits while the holder works.
    ///
    /// `may_rest` promises that every rival knows of resting; those of format 2 take a resting lease. `is_working` says
    /// whether another process still uses its resting lease. A wrong answer costs two commits or delays a takeover.
    ///
    /// # Errors
    /// As [`Self::tend`].
    pub async fn tend_quietly<F: Future<Output = bool>>(
        &mut self,
        may_rest: bool,
        is_working: impl FnOnce(Holder) -> F,
    ) -> Result<Option<Held>, KvError> {
        // Before the beat is read or changed, so that the lease ends here before it can be taken elsewhere.
        let until = self.clock.monotonic() + self.term;
        let [holder, beat] = self.read().await?;
        let id = (self.writer)();
        let held_by = holder.as_ref().map(|found| parse(&self.keys[0], found)).transpose()?;
        let revisions = [&holder, &beat].map(|found| found.as_ref().map(|found| found.revision));
        let [key, beat_key] = self.keys.clone();
        let mut batch = Batch::default();
        batch.unchanged(key.clone(), revisions[0]);
        match held_by.zip(revisions[0]) {
            Some((holder, revision)) if holder.session == id.session => {
                match (may_rest, beat) {
                    (true, None) => return Ok(Some(Held { key, revision, until })),
                    (true, Some(_)) => batch.write(Write::Delete(beat_key)),
                    (false, _) => batch.put(beat_key, Vec::new()),
                };
                let renewed = crate::commit_known(&*self.kv, id, batch).await?;
                Ok(renewed.map(|_| Held { key, revision, until }))
            }
            Some((holder, revision)) if beat.is_none() => {
                if !is_working(holder).await {
                    batch.unchanged(beat_key.clone(), None).put(beat_key, Vec::new());
                    let challenge = crate::commit_known(&*self.kv, id, batch).await?;
                    let revisions = [Some(revision), challenge];
                    self.seen = Some(Seen { revisions, since: self.clock.monotonic() });
                }
                Ok(None)
            }
            Some(_) if !self.is_silent(revisions) => Ok(None),
            _ => {
                let holder = Holder {
                    v: control::FORMAT_VERSION,
                    session: id.session,
                    label: self.label.clone(),
                    taken_at: self.clock.now(),
                };
                // It may have been renewed since it was read.
                batch.unchanged(beat_key.clone(), revisions[1]);
                batch.put(key.clone(), control::encode(&holder)?).put(beat_key, Vec::new());
                let taken = crate::commit_known(&*self.kv, id, batch).await?;
                Ok(taken.map(|revision| Held { key, revision, until }))
            }
        }
    }

    /// Gives the lease back, so that the next one need not wait.
    ///
    /// # Errors
    /// When the store does not answer: then the next one waits for the term.
    pub async fn release(self, held: Held) -> Result<(), KvError> {
        let mut batch = Batch::default();
        batch.guard(held.guard());
        for key in self.keys.clone() {
            batch.write(Write::Delete(key));
        }
        crate::commit_known(&*self.kv, (self.writer)(), batch).await.map(drop)
    }

    /// Who has the lease, for people. It may have been silent for long.
    ///
    /// # Errors
    /// When the store does not answer, or the record is damaged or newer than this program.
    pub async fn holder(&self) -> Result<Option<Holder>, KvError> {
        let [holder, _] = self.read().await?;
        holder.as_ref().map(|found| parse(&self.keys[0], found)).transpose()
    }

    async fn read(&self) -> Result<[Option<Versioned>; 2], KvError> {
        let found = self.kv.multi_get(&self.keys).await?;
        found.try_into().map_err(|_| KvError::Corrupt("an answer to something else".to_owned()))
    }

    /// Whether nothing has changed for the term since it was first seen so.
    fn is_silent(&mut self, revisions: [Option<Revision>; 2]) -> bool {
        // After the answer: it may be older than the change that it shows, never younger.
        let now = self.clock.monotonic();
        match &self.seen {
            Some(seen) if seen.revisions == revisions => now - seen.since >= self.term,
            _ => {
                self.seen = Some(Seen { revisions, since: now });
                false
            }
        }
    }
}

/// Whether a batch does nothing but take or renew a lease. Stores take it also when they are nearly full: the worker that collects
/// garbage needs one.
pub(crate) fn is_renewal(batch: &Batch) -> bool {
    let is_of_lease = |write: &Write| match write {
        Write::Put(key, _) | Write::Delete(key) => key.as_bytes().starts_with(PATH.as_bytes()),
        _ => false,
    };
    !batch.writes.is_empty() && batch.writes.iter().all(is_of_lease)
}

fn parse(key: &Key, found: &Versioned) -> Result<Holder, KvError> {
    // The newer holder may release the lease, so a retry can succeed.
    if let Some(v) = control::newer_version(&found.value) {
        return Err(KvError::Unavailable(format!(
            "a newer program holds the lease (version {v} of its record)"
        )));
    }
    control::decode(key, &found.value)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

    use runtime::{Entropy, SimClock, SimEntropy};

    use super::*;
    use crate::Outcome;
    use crate::interpose::{Interposed, Interposer};
    use crate::memory::Memory;

    const TERM: Duration = Duration::from_secs(10);

    struct Bed {
        kv: Arc<dyn Kv>,
        clock: Arc<SimClock>,
    }

    impl Bed {
        fn new() -> Self {
            let clock = Arc::new(SimClock::default());
            Self { kv: Memory::with_clock(clock.clone(), Duration::from_secs(60)), clock }
        }

        async fn writer(&self, session: u64) -> BatchIds {
            let session = SessionId::new(session);
            self.kv.open_session(session, "test", UnixMillis(0)).await.expect("opens");
            let sequence = AtomicU64::new(0);
            Arc::new(move || BatchId {
                session,
                sequence: sequence.fetch_add(1, Ordering::Relaxed) + 1,
            })
        }

        async fn lease(&self, session: u64) -> Lease {
            let (kv, clock, writer) =
                (self.kv.clone(), self.clock.clone(), self.writer(session).await);
            Lease::new(kv, clock, writer, "repair", &format!("node {session}"), TERM).expect("one")
        }
    }

    async fn tend(lease: &mut Lease) -> Option<Held> {
        lease.tend().await.expect("answers")
    }

    async fn tend_quietly(lease: &mut Lease, may_rest: bool, is_working: bool) -> Option<Held> {
        lease.tend_quietly(may_rest, |_| std::future::ready(is_working)).await.expect("answers")
    }

    /// Whether a batch with this guard commits.
    async fn write(bed: &Bed, writer: &BatchIds, guard: Guard) -> bool {
        let mut batch = Batch::default();
        batch.guard(guard).put(Key::control("/plan").expect("a key"), "x");
        let outcome = bed.kv.commit(writer(), batch).await.expect("answers");
        matches!(outcome, Outcome::Committed(_))
    }

    #[tokio::test]
    async fn who_is_silent_loses_it_and_commits_nothing_more() {
        let bed = Bed::new();
        let (mut first, mut second) = (bed.lease(1).await, bed.lease(2).await);
        let held = tend(&mut first).await.expect("it is free");
        assert_eq!(tend(&mut second).await, None);
        bed.clock.advance(TERM - Duration::from_millis(1));
        assert_eq!(tend(&mut second).await, None, "not yet");
        let renewed = tend(&mut first).await.expect("still has it");
        assert_eq!(renewed.revision(), held.revision());
        assert!(write(&bed, &first.writer, held.guard()).await, "guards bear renewals");
        bed.clock.advance(Duration::from_millis(2));
        assert_eq!(tend(&mut second).await, None, "it was renewed");
        bed.clock.advance(TERM);
        assert!(!renewed.is_valid(bed.clock.monotonic()));
        let taken = tend(&mut second).await.expect("nobody was heard of");
        assert!(taken.revision() > held.revision());
        assert!(!write(&bed, &first.writer, renewed.guard()).await);
        assert!(write(&bed, &second.writer, taken.guard()).await);
        assert_eq!(tend(&mut first).await, None, "it is somebody else's now");
        let holder = first.holder().await.expect("answers").expect("there is one");
        assert_eq!((holder.session, &*holder.label), (SessionId::new(2), "node 2"));
    }

    #[tokio::test]
    async fn a_resting_holder_commits_nothing_and_is_replaced_a_term_after_a_challenge() {
        let bed = Bed::new();
        let (mut first, mut second) = (bed.lease(1).await, bed.lease(2).await);
        tend_quietly(&mut first, true, true).await.expect("it is free");
        let held = tend_quietly(&mut first, true, true).await.expect("it begins to rest");
        let resting = bed.kv.revision().await.expect("answers");
        while bed.clock.monotonic() < Duration::from_secs(3600) {
            bed.clock.advance(first.pause());
            assert_eq!(tend_quietly(&mut second, true, true).await, None);
            let held = tend_quietly(&mut first, true, true).await.expect("it rests");
            assert!(held.is_valid(bed.clock.monotonic() + first.pause()));
        }
        assert_eq!(bed.kv.revision().await.expect("answers"), resting);

        assert_eq!(tend(&mut second).await, None, "a challenge takes nothing");
        assert!(tend_quietly(&mut first, true, true).await.is_some());
        bed.clock.advance(TERM);
        assert_eq!(tend(&mut second).await, None, "the first challenge was answered");
        bed.clock.advance(TERM - Duration::from_millis(1));
        assert_eq!(tend(&mut second).await, None, "not yet");
        bed.clock.advance(Duration::from_millis(1));
        assert!(tend(&mut second).await.is_some(), "the second was not");
        assert!(!write(&bed, &first.writer, held.guard()).await);
    }

    #[tokio::test]
    async fn what_is_given_back_is_free_at_once() {
        let bed = Bed::new();
        let (mut first, mut second) = (bed.lease(1).await, bed.lease(2).await);
        let held = tend(&mut first).await.expect("it is free");
        first.release(held.clone()).await.expect("answers");
        let taken = tend(&mut second).await.expect("it is free again");
        assert!(taken.revision() > held.revision());
    }

    /// Carries out what it is asked, and says that it does not know.
    struct Doubtful(AtomicBool);

    #[async_trait::async_trait]
    impl Interposer for Doubtful {
        async fn commit(
            &self,
            inner: &dyn Kv,
            id: BatchId,
            batch: Batch,
        ) -> Result<Outcome, KvError> {
            let outcome = inner.commit(id, batch).await;
            if self.0.load(Ordering::Relaxed) { Ok(Outcome::Unknown) } else { outcome }
        }
    }

    #[tokio::test]
    async fn a_lease_that_was_taken_in_doubt_is_known_again() {
        let mut bed = Bed::new();
        let doubt = Arc::new(Doubtful(AtomicBool::new(true)));
        bed.kv = Interposed::new(bed.kv, doubt.clone());
        let mut lease = bed.lease(1).await;
        assert!(matches!(lease.tend().await, Err(KvError::Unavailable(_))));
        let taken = bed.kv.revision().await.expect("answers");
        doubt.0.store(false, Ordering::Relaxed);
        assert_eq!(tend(&mut lease).await.map(|held| held.revision()), Some(taken));
    }

    #[tokio::test]
    async fn no_two_have_it_at_once_on_clocks_that_run_alike() {
        let bed = Bed::new();
        let dice = SimEntropy::new(7);
        let mut leases = Vec::new();
        for session in 1..=4 {
            leases.push((bed.lease(session).await, None::<Held>));
        }
        let mut holders = std::collections::BTreeSet::new();
        for step in 0..4000 {
            // One of them sleeps for a while.
            let asleep = step / 50 % leases.len();
            let awake = (asleep + 1 + dice.nonzero_u64() as usize % 3) % leases.len();
            let (lease, held) = &mut leases[awake];
            // Holders begin and cease to rest, and rivals doubt them at random.
            let (may_rest, is_working) =
                (step / 400 % 2 == 1, dice.nonzero_u64().is_multiple_of(3));
            *held = tend_quietly(lease, may_rest, is_working).await;
            holders.extend(held.as_ref().map(Held::revision));
            let now = bed.clock.monotonic();
            let valid = leases
                .iter()
                .filter(|(_, held)| held.as_ref().is_some_and(|held| held.is_valid(now)));
            assert!(valid.count() <= 1, "step {step}");
            bed.clock.advance(Duration::from_millis(dice.nonzero_u64() % 900));
        }
        assert!(holders.len() > 10, "it changes hands: {}", holders.len());
    }

    #[test]
    fn the_stored_form_is_golden() {
        let holder = Holder {
            v: 1,
            session: SessionId::new(0xab),
            label: "node 3".to_owned(),
            taken_at: UnixMillis(5),
        };
        let text = r#"{"v":1,"session":"00000000000000ab","label":"node 3","taken_at_ms":5}"#;
        assert_eq!(serde_json::to_string(&holder).expect("JSON"), text);
        let found = |value: &str| Versioned {
            value: value.as_bytes().to_vec().into(),
            revision: Revision(1),
        };
        let key = control::LEASE_HOLDER.key(&[&"repair"]).expect("a key");
        assert_eq!(parse(&key, &found(text)).expect("parses"), holder);
        let newer = text.replace("\"v\":1", "\"v\":2");
        assert!(matches!(parse(&key, &found(&newer)), Err(KvError::Unavailable(_))));
        assert!(matches!(parse(&key, &found("{}")), Err(KvError::Corrupt(_))));
    }

    #[tokio::test]
    async fn a_name_is_one_part_of_a_path() {
        let bed = Bed::new();
        let writer = bed.writer(1).await;
        for name in ["", "a/b"] {
            let (kv, clock) = (bed.kv.clone(), bed.clock.clone());
            assert!(Lease::new(kv, clock, writer.clone(), name, "x", TERM).is_err());
        }
    }
}
