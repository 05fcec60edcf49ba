//! The blobs that this process repairs or encodes again now. Their unnamed copies are not worth filing as orphans.

use std::collections::HashSet;

use parking_lot::Mutex;
use types::BlobId;

/// See the module.
#[derive(Default)]
pub(crate) struct RepairMarks(Mutex<HashSet<BlobId>>);

/// Marks a blob until it is dropped.
pub(crate) struct InRepair<'a> {
    marks: &'a RepairMarks,
    blob: BlobId,
}

impl RepairMarks {
    /// Marks `blob`; `None` when it is marked already.
    pub(crate) fn begin(&self, blob: BlobId) -> Option<InRepair<'_>> {
        let is_first = self.0.lock().insert(blob);
        // Made only if it counts: when one is dropped, the blob is not marked any more.
        is_first.then(|| InRepair { marks: self, blob })
    }

    pub(crate) fn contains(&self, blob: BlobId) -> bool {
        self.0.lock().contains(&blob)
    }
}

impl Drop for InRepair<'_> {
    fn drop(&mut self) {
        self.marks.0.lock().remove(&self.blob);
    }
}

#[cfg(test)]
mod tests {
    use types::SessionId;

    use super::*;

    #[test]
    fn a_blob_is_repaired_by_one_at_a_time() {
        let marks = RepairMarks::default();
        let blob = BlobId { session: SessionId::new(1), sequence: 2 };
        let first = marks.begin(blob);
        assert!(first.is_some() && marks.begin(blob).is_none());
        assert!(marks.contains(blob), "the second attempt has ended the work of the first");
        drop(first);
        assert!(marks.begin(blob).is_some());
    }
}
