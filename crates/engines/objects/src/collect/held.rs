//! Counts the bytes that holds keep. It reads garbage only, never live objects.
//!
//! It also files held garbage as unreferenced, which deletes nothing. Otherwise the collector would take that step when
//! the oldest hold ends, and every younger hold would keep the same garbage for a second term.

use std::collections::HashSet;
use std::ops::RangeInclusive;

use futures::future::try_join_all;
use kv::{Cursor, Key};
use object_records::garbage::Candidate;
use object_records::reference::Target;
use object_records::{BlobLocation, Record as _, blob, manifest, part};
use runtime::Urgency;
use types::Revision;

use super::{Filed, blobs::seal, pages};
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::scan::Scope;
use crate::metadata::share::Share;

/// Garbage records that one step looks up at once.
const PAGE: usize = 64;
/// A count remembers so many candidates. Beyond that, a blob that lost several references may count twice.
const SEEN_MAX: usize = 100_000;

/// A count in progress.
pub struct HeldCount {
    /// Bytes of shards so far, parity included.
    pub bytes: u64,
    filed: RangeInclusive<Revision>,
    from: Option<Key>,
    seen: HashSet<Candidate>,
}

impl HeldCount {
    /// Begins a count of the garbage that was `filed` at these revisions.
    pub fn new(filed: RangeInclusive<Revision>) -> Self {
        Self { bytes: 0, filed, from: None, seen: HashSet::new() }
    }

    /// Counts one page, and returns whether more follow.
    ///
    /// # Errors
    /// [`Failure`]; begin another count then.
    #[runtime::boxed]
    pub async fn step(&mut self, engine: &Engine) -> Result<bool, Failure> {
        let _turn = engine.inner.throttle.turn(Urgency::Upkeep).await;
        let (kv, last) = (&*engine.inner.kv, *self.filed.end());
        let mut page =
            pages::read(kv, &Scope::All, Share::ALL, self.from.as_ref(), last, PAGE).await?;
        page.filed.retain(|filed| self.filed.contains(&filed.revision));
        if self.seen.len() > SEEN_MAX {
            self.seen.clear();
        }
        let weights: Vec<_> = page.filed.iter().map(|filed| weigh(engine, filed)).collect();
        let mut items = Vec::new();
        for (filed, (bytes, target)) in page.filed.iter().zip(try_join_all(weights).await?) {
            if self.seen.insert(filed.candidate) || !filed.record.copies.is_empty() {
                self.bytes += bytes;
                let refile = |it| seal(filed.home(), it, std::slice::from_ref(filed), engine.now());
                items.extend(target.filter(|_| !filed.record.unreferenced).map(refile));
            }
        }
        engine.commit_items(&items).await?;
        self.from = page.next;
        Ok(self.from.is_some())
    }
}

/// The bytes that collecting `filed` frees, and its target if that exists and has no reference.
async fn weigh(engine: &Engine, filed: &Filed) -> Result<(u64, Option<Target>), Failure> {
    let (kv, home) = (&*engine.inner.kv, filed.home());
    let size = |blob: &BlobLocation, copies: usize| blob.shard_bytes() * copies as u64;
    match filed.candidate {
        Candidate::Blob(id) if engine.is_referenced(home, Target::Blob(id)).await? => Ok((0, None)),
        Candidate::Blob(id) | Candidate::Copies(id) => {
            let Some(found) = kv.get(&blob::key(home, id)).await? else { return Ok((0, None)) };
            let blob = blob::Blob::decode(&found.value)?.location;
            Ok(match filed.candidate {
                Candidate::Blob(_) => (size(&blob, blob.copies.len()), Some(Target::Blob(id))),
                _ => (size(&blob, filed.record.copies.len()), None),
            })
        }
        Candidate::PartSet(id) if !engine.is_referenced(home, Target::PartSet(id)).await? => {
            let (mut parts, mut bytes) = (Cursor::live(kv, part::range(home, id)), 0);
            while let Some(entry) = parts.next().await? {
                let blob = part::Part::decode(&entry.value)?.blob;
                bytes += blob.map_or(0, |blob| size(&blob, blob.copies.len()));
            }
            Ok((bytes, kv.get(&manifest::key(home, id)).await?.map(|_| Target::PartSet(id))))
        }
        Candidate::PartSet(_) | Candidate::Remainder(_) => Ok((0, None)),
    }
}
