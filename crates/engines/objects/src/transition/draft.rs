//! A new part set for an existing version, written one part in each batch.
//!
//! The draft has neither an upload nor a manifest, and each batch files it as garbage. An open read holds collection back
//! until the draft is dropped, so the collector removes the parts of a draft that was abandoned or whose process died, and
//! finds a finished one referenced.
//!
//! Safety does not depend on the open read, because a commit of unknown outcome may land after it has closed. The collector
//! removes parts in order and only while the manifest is absent; the batch that adds the manifest guards the first part.

use kv::Guard;
use object_records::garbage::Candidate;
use object_records::manifest::{self, Manifest};
use object_records::object::PartSet;
use object_records::part::{self, Part};
use object_records::reference::{self, Owner, Reference, Target};
use object_records::{BlobLocation, Home, Place, Record as _, body};

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::commit::Committer;
use crate::metadata::ledger::Ledger;
use crate::metadata::pending::TakenBytes;
use crate::metadata::read_horizon::OpenRead;

/// A part set that no version uses yet.
pub(crate) struct PartSetDraft<'a> {
    engine: &'a Engine,
    place: Place<'a>,
    set: PartSet,
    manifest: Manifest,
    added: u32,
    _read: OpenRead,
}

impl<'a> PartSetDraft<'a> {
    /// Begins a set for the version at `place`, with the part numbers and lengths of `like` and its `manifest`.
    pub(crate) fn begin(
        engine: &'a Engine,
        place: Place<'a>,
        like: PartSet,
        manifest: Manifest,
    ) -> Self {
        let set = PartSet { home: place.home.bucket(), upload: engine.new_upload(), ..like };
        let reads = &engine.inner.reads;
        let read = loop {
            if let Some(read) = reads.open(reads.begin(), Target::PartSet(set.upload)) {
                break read;
            }
        };
        Self { engine, place, set, manifest, added: 0, _read: read }
    }

    /// Commits the next part with its new `bytes`, under the guards of `ledger`. Whether they held.
    pub(crate) async fn add(
        &mut self,
        mut ledger: Ledger,
        number: u16,
        part: Part,
        bytes: &mut TakenBytes,
    ) -> Result<bool, Failure> {
        put_part(&mut ledger, self.place, self.set, (number, part), bytes);
        ledger.file(self.place.home, Candidate::PartSet(self.set.upload));
        let committer = Committer::new(self.engine, self.place.current_key());
        let is_added = committer.commit_body(ledger, bytes).await?.is_committed();
        self.added += u32::from(is_added);
        Ok(is_added)
    }

    /// Whether it has all parts of its manifest.
    pub(crate) fn is_whole(&self) -> bool {
        self.added == self.manifest.count
    }

    /// Adds the manifest to the batch that references the set. The caller keeps the draft until that batch has committed.
    pub(crate) fn finish(&self, ledger: &mut Ledger) -> PartSet {
        assert!(self.is_whole(), "a draft lacks parts");
        let (home, upload) = (self.place.home, self.set.upload);
        if let Some(&(first, _)) = self.manifest.runs.first() {
            ledger.guard(Guard::Exists(part::key(home, upload, first)));
        }
        ledger.put(manifest::key(home, upload), self.manifest.encode());
        self.set
    }
}

/// Writes a part of `set` whose bytes are `bytes`, with its reference or its inline body.
pub(crate) fn put_part(
    ledger: &mut Ledger,
    place: Place<'_>,
    set: PartSet,
    (number, part): (u16, Part),
    bytes: &TakenBytes,
) {
    let (home, upload) = (Home::of(set.home), set.upload);
    let blob = bytes.blob().map(BlobLocation::of);
    if let Some(blob) = &blob {
        let record = Reference { bucket: place.home.bucket(), key: place.key.to_owned() };
        ledger.put(
            reference::key(home, Target::Blob(blob.id), Owner::Part(upload, number)),
            record.encode(),
        );
    } else if !bytes.inline().is_empty() {
        let value = body::seal(body::Context::Part(upload, number), bytes.inline());
        ledger.put(body::part_key(home, upload, number), value);
    }
    ledger.put(part::key(home, upload, number), Part { blob, ..part }.encode());
}
