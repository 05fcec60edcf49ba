//! Brings the objects and uploads of an older bucket into the counters of format 3, while clients write.
//!
//! The first step sets [`Counting::Begun`] in the bucket's record, which all writes guard. From then on the ledger counts
//! each record that it adds or moves, so an uncounted record stays where one scan will meet it. A batch marks a record and
//! counts it together: a step can be repeated, or run twice at once, and needs no snapshot.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kv::{Cursor, Direction, Entry, Key};
use object_records::bucket::{self, Counting};
use object_records::object::{self, Object};
use object_records::part::{self, Part};
use object_records::upload::{self, Upload};
use object_records::{Home, Record as _, pulse, version};
use types::{BucketId, StorageClass, UploadId, limits};

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::counts::StoredAmount;
use crate::metadata::ledger::Ledger;

const VERSIONS_PER_STEP: usize = 1000;
const UPLOADS_PER_STEP: usize = 32;
/// Each takes a guard, a put and at most two counters, and all share the bucket's guard and one counter.
const OBJECTS_PER_BATCH: usize = (limits::SMALL_BATCH_MAX_OPS - 2) / 4;
const BATCHES_AT_ONCE: usize = 8;

/// The outcome of [`Engine::recount_step`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecountStep {
    /// The cursor of the next step; `None` when the bucket is counted.
    pub next: Option<Vec<u8>>,
    /// The versions and uploads that the cursor has passed in this step.
    pub examined: u64,
}

impl Engine {
    /// Does one bounded step of a bucket's recount. The first `cursor` is empty. The caller throttles.
    ///
    /// # Errors
    /// [`Failure::NoSuchBucket`], [`Failure::NeedsFormat3`], or those of the store. The step can be repeated.
    #[runtime::boxed]
    pub async fn recount_step(
        &self,
        bucket: BucketId,
        cursor: &[u8],
    ) -> Result<RecountStep, Failure> {
        let (home, mut step) = (Home::of(bucket), RecountStep { next: None, examined: 0 });
        let from = match self.read_bucket_even_if_filling(home).await?.flags.counting {
            Counting::Complete => return Ok(step),
            Counting::Begun => Key::new(cursor.to_vec()).ok(),
            Counting::Off => {
                self.require_format_3("usage by class").await?;
                self.raise_counting(home, Counting::Begun).await?;
                None
            }
        };
        let from = from.unwrap_or_else(|| bucket::key(home));
        for (range, limit) in [
            (object::range(home, ""), VERSIONS_PER_STEP),
            (version::noncurrent_range(home, ""), VERSIONS_PER_STEP),
            (upload::range(home, ""), UPLOADS_PER_STEP),
        ] {
            let Some(range) = range.starting_at(from.clone()) else { continue };
            let page = self.inner.kv.scan(&range, limit, Direction::Forward).await?;
            let rest = if self.count_page(home, &page.entries).await? {
                step.examined += page.entries.len() as u64;
                page.rest_of(&range, Direction::Forward)
            } else {
                Some(range)
            };
            if let Some(rest) = rest {
                return Ok(RecountStep { next: Some(rest.start().as_bytes().to_vec()), ..step });
            }
        }
        self.raise_counting(home, Counting::Complete).await?;
        Ok(step)
    }

    pub(super) async fn raise_counting(&self, home: Home, to: Counting) -> Result<(), Failure> {
        kv::transact(&self.inner.runtime, || async {
            let [found] = self.look([bucket::key(home)]).await?;
            let (mut record, mut ledger) = self.begin_change_past_fence(home, found)?;
            record.flags.counting = record.flags.counting.max(to);
            ledger.put(bucket::key(home), record.encode());
            let mut batch = ledger.finish();
            batch.frees_room();
            Ok(self.commit_once(batch).await?.is_committed().then_some(()))
        })
        .await
    }

    /// Counts the uncounted among these versions or uploads; `false` after a conflict. Damaged records are left to `check`.
    async fn count_page(&self, home: Home, entries: &[Entry]) -> Result<bool, Failure> {
        let mut uncounted = Vec::new();
        for entry in entries {
            if let Some((_, _, id)) = upload::parse_key(entry.key.as_bytes()) {
                self.count_upload(home, &entry.key, id).await?;
            } else if let Ok(object) = Object::decode(&entry.value)
                && !object.is_counted
                && object.class != StorageClass::STANDARD
            {
                uncounted.push((entry, object));
            }
        }
        if uncounted.is_empty() {
            return Ok(true);
        }
        let (bucket, mut commits) = (self.read_bucket(home).await?, Vec::new());
        for some in uncounted.chunks(OBJECTS_PER_BATCH) {
            let mut ledger = Ledger::new(self.now()).past_fence();
            ledger.bucket_unchanged(&bucket)?;
            for (entry, old) in some {
                let (mut new, is_head) =
                    (old.clone(), object::parse_key(entry.key.as_bytes()).is_some());
                ledger.reclassify(home, old, &mut new, is_head);
                ledger.guard_unchanged(entry.key.clone(), Some(entry.revision));
                ledger.put(entry.key.clone(), new.encode());
            }
            commits.push(self.commit_once(ledger.finish()));
        }
        let verdicts: Vec<_> =
            stream::iter(commits).buffer_unordered(BATCHES_AT_ONCE).try_collect().await?;
        Ok(verdicts.iter().all(|verdict| verdict.is_committed()))
    }

    /// Counts an upload and its parts, unless it is counted or has ended. The bucket's counting has begun, so each writer
    /// of a part comes here first, and none can starve this.
    pub(crate) async fn count_upload(
        &self,
        home: Home,
        key: &Key,
        id: UploadId,
    ) -> Result<(), Failure> {
        kv::transact(&self.inner.runtime, || async {
            let [bucket, found] = self.look([bucket::key(home), key.clone()]).await?;
            let Some(found) = found else { return Ok(Some(())) };
            let Some(upload) = Upload::decode(&found.value).ok().filter(|it| !it.is_counted) else {
                return Ok(Some(()));
            };
            let (upload, mut ledger) =
                (Upload { is_counted: true, ..upload }, Ledger::new(self.now()).past_fence());
            ledger.bucket_unchanged(&BucketState::from_look_up(home, bucket)?)?;
            ledger.guard_unchanged(key.clone(), Some(found.revision));
            ledger.put(key.clone(), upload.encode());
            let parts = self.guard_parts(&mut ledger, home, id).await?;
            ledger.counts.upload(home, &upload, parts, 1);
            Ok(self.commit_once(ledger.finish()).await?.is_committed().then_some(()))
        })
        .await
    }

    /// Sums the parts of an upload, and guards that none changes. A damaged part has no length.
    pub(crate) async fn guard_parts(
        &self,
        ledger: &mut Ledger,
        home: Home,
        id: UploadId,
    ) -> Result<StoredAmount, Failure> {
        let [found] = self.look([pulse::key(home, id)]).await?;
        ledger.guard_unchanged(pulse::key(home, id), found.map(|found| found.revision));
        let (mut parts, mut sum) =
            (Cursor::live(&*self.inner.kv, part::range(home, id)), StoredAmount::default());
        while let Some(entry) = parts.next().await? {
            sum.count += 1;
            sum.bytes += Part::decode(&entry.value).map_or(0, |part| part.len);
        }
        Ok(sum)
    }
}
