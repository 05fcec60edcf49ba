//! The records that wait for their delivery, in batches that become one object each.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::time::Duration;

use runtime::Backoff;
use types::{AccountId, BucketId, UnixMillis};

use crate::LogSource;

/// A batch of this size is due at once: about 3,000 records.
const BATCH_BYTES: usize = 1 << 20;
/// The most that all batches hold, also while they are delivered. Half of it makes every batch due.
const HELD_MAX_BYTES: usize = 32 << 20;
/// The same for the buckets of one tenant, so that requests to them leave room for the records of others.
const OWNER_MAX_BYTES: usize = HELD_MAX_BYTES / 4;
const DAY_MILLIS: u64 = 86_400_000;
const ATTEMPTS_MAX: u32 = 8;
/// Doubles with each attempt, so the last one comes after about ten minutes.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Records of one bucket, one setting and one day.
pub(crate) struct LogBatch {
    pub(crate) source: LogSource,
    /// The midnight before the requests.
    pub(crate) day: UnixMillis,
    pub(crate) text: String,
    pub(crate) records: u64,
    /// Monotonic.
    due: Duration,
    retries: u32,
}

impl LogBatch {
    pub(crate) fn may_retry(&self) -> bool {
        self.retries + 1 < ATTEMPTS_MAX
    }
}

#[derive(Default)]
pub(crate) struct LogBatches {
    open: HashMap<(BucketId, u64), LogBatch>,
    closed: Vec<LogBatch>,
    held_bytes: usize,
    held_by_owner: HashMap<AccountId, usize>,
    held_records: u64,
    /// Records that found no room since the last round.
    dropped: u64,
}

impl LogBatches {
    /// Returns `false` when there is no room. A batch that these lines begin is `due` at that monotonic time.
    pub(crate) fn append(
        &mut self,
        source: LogSource,
        time: UnixMillis,
        lines: &str,
        due: Duration,
    ) -> bool {
        let records = lines.lines().count() as u64;
        let owner = source.bucket.owner;
        let of_owner = self.held_by_owner.get(&owner).unwrap_or(&0) + lines.len();
        if self.held_bytes + lines.len() > HELD_MAX_BYTES || of_owner > OWNER_MAX_BYTES {
            self.dropped += records;
            return false;
        }
        self.held_bytes += lines.len();
        self.held_by_owner.insert(owner, of_owner);
        self.held_records += records;
        let day = UnixMillis(time.0 - time.0 % DAY_MILLIS);
        let key = (source.bucket.id, day.0);
        if self.open.get(&key).is_some_and(|batch| batch.source.logging != source.logging) {
            self.close(key);
        }
        let empty = || LogBatch { source, day, text: String::new(), records: 0, due, retries: 0 };
        let batch = self.open.entry(key).or_insert_with(empty);
        batch.text.push_str(lines);
        batch.records += records;
        if batch.text.len() >= BATCH_BYTES {
            self.close(key);
        }
        true
    }

    fn close(&mut self, key: (BucketId, u64)) {
        if let Some(mut batch) = self.open.remove(&key) {
            batch.text.shrink_to_fit();
            self.closed.push(LogBatch { due: Duration::ZERO, ..batch });
        }
    }

    /// Makes every batch due.
    pub(crate) fn close_all(&mut self) {
        self.closed.extend(self.open.drain().map(|(_, batch)| batch));
        self.closed.iter_mut().for_each(|batch| batch.due = Duration::ZERO);
    }

    /// The batches to deliver, and the number of records dropped since the last call. The batches count as held until [`Self::release`].
    pub(crate) fn take_due(&mut self, now: Duration) -> (Vec<LogBatch>, u64) {
        let is_tight = |owner| {
            self.held_bytes > HELD_MAX_BYTES / 2
                || self.held_by_owner.get(&owner).is_some_and(|held| *held > OWNER_MAX_BYTES / 2)
        };
        let mut due: Vec<_> = self.closed.extract_if(.., |batch| batch.due <= now).collect();
        let open = self
            .open
            .extract_if(|_, batch| is_tight(batch.source.bucket.owner) || batch.due <= now);
        due.extend(open.map(|(_, batch)| batch));
        (due, std::mem::take(&mut self.dropped))
    }

    /// Takes back a batch whose delivery has failed.
    pub(crate) fn retry(&mut self, batch: LogBatch, now: Duration) {
        let due = now + Backoff::new(RETRY_PAUSE, Duration::MAX).nth_pause(batch.retries);
        self.closed.push(LogBatch { due, retries: batch.retries + 1, ..batch });
    }

    /// Frees the room of a batch that was delivered or given up.
    pub(crate) fn release(&mut self, batch: &LogBatch) {
        self.held_bytes -= batch.text.len();
        if let Entry::Occupied(mut held) = self.held_by_owner.entry(batch.source.bucket.owner) {
            *held.get_mut() -= batch.text.len();
            if *held.get() == 0 {
                held.remove();
            }
        }
        self.held_records -= batch.records;
    }

    pub(crate) fn held_records(&self) -> u64 {
        self.held_records
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use objects::BucketLogging;
    use tenancy::BucketRef;
    use types::{AccountId, BucketName, Revision};

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    pub(crate) fn source(prefix: &str) -> LogSource {
        let name = BucketName::new("photos").expect("a name");
        let bucket = BucketRef {
            name: name.clone(),
            id: BucketId::new(1),
            owner: AccountId::new(7).expect("an account"),
            created_at: UnixMillis(0),
            directory_revision: Revision::default(),
            has_quota: false,
            sharing: Default::default(),
        };
        let logging = BucketLogging {
            target: name,
            prefix: prefix.to_owned(),
            key_format: None,
            grants: Vec::new(),
        };
        LogSource { bucket, logging: logging.into() }
    }

    fn texts(batches: &mut LogBatches, now: Duration) -> Vec<String> {
        let mut texts: Vec<_> =
            batches.take_due(now).0.into_iter().map(|batch| batch.text).collect();
        texts.sort();
        texts
    }

    #[test]
    fn a_batch_has_one_setting_and_one_day_and_waits_for_its_time() {
        let mut batches = LogBatches::default();
        for (prefix, time, record) in
            [("a", 0, "1"), ("a", 5, "2"), ("b", 6, "3"), ("b", DAY_MILLIS, "4")]
        {
            assert!(batches.append(source(prefix), UnixMillis(time), record, MINUTE));
        }
        assert_eq!(texts(&mut batches, MINUTE / 2), ["12"]);
        assert_eq!(texts(&mut batches, MINUTE), ["3", "4"]);
    }

    #[test]
    fn memory_is_bounded_until_batches_are_released() {
        let (mut batches, record) = (LogBatches::default(), "x".repeat(BATCH_BYTES));
        let append = |batches: &mut LogBatches, owner| {
            let mut source = source("");
            source.bucket.owner = AccountId::new(owner).expect("an account");
            batches.append(source, UnixMillis(0), &record, MINUTE)
        };
        let taken =
            [1, 2, 3, 4, 5].map(|owner| (0..10).filter(|_| append(&mut batches, owner)).count());
        assert_eq!(taken, [8, 8, 8, 8, 0], "one tenant gets a quarter");
        let (due, dropped) = batches.take_due(Duration::ZERO);
        assert_eq!((due.len(), dropped), (32, 18));
        assert!(!append(&mut batches, 1));
        batches.release(&due[0]);
        assert_eq!([2, 1].map(|owner| append(&mut batches, owner)), [false, true]);
    }

    #[test]
    fn retries_wait_ever_longer_and_end() {
        let (mut batches, mut attempts) = (LogBatches::default(), Vec::new());
        batches.append(source(""), UnixMillis(0), "1", Duration::ZERO);
        for now in (0..2000).map(Duration::from_secs) {
            let Some(batch) = batches.take_due(now).0.pop() else { continue };
            attempts.push(now.as_secs());
            if batch.may_retry() {
                batches.retry(batch, now);
            }
        }
        assert_eq!(attempts, [0, 5, 15, 35, 75, 155, 315, 635]);
    }
}
