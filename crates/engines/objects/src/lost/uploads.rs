//! Aborts the open uploads that have lost a part.
//!
//! No other site has the parts of an open upload, and completing it would make an object that cannot be read. After the
//! abort its client gets `NoSuchUpload`, and begins again.

use std::ops::ControlFlow;

use copy_verdict::CopyVerdict;
use kv::{Cursor, Key};
use object_records::part::{self, Part};
use object_records::{Home, Kind, Record as _, upload};
use types::UploadId;

use super::BodyPiece;
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::ledger::Ledger;
use crate::metadata::scan::visit_piece;

const PAGE_UPLOADS: usize = 256;

impl Engine {
    /// Aborts each open upload with a part that no drive will bring back, and returns their number.
    ///
    /// # Errors
    /// Those of the metadata store; a repetition aborts the rest.
    #[runtime::boxed]
    pub async fn abort_lost_uploads(&self) -> Result<u64, Failure> {
        let mut aborted = 0;
        let mut from = None;
        loop {
            let mut records = Vec::new();
            let mut next = None;
            let mut visit = |_, key: &[u8], _: &[u8], _| {
                let key = Key::new(key.to_vec()).ok();
                if records.len() >= PAGE_UPLOADS {
                    next = key;
                    return ControlFlow::Break(());
                }
                records.extend(key);
                ControlFlow::Continue(())
            };
            let kv = &*self.inner.kv;
            let rest = visit_piece(kv, &[Kind::Upload], from.as_ref(), &mut visit).await?;
            for record in records {
                aborted += u64::from(self.abort_if_lost(&record).await?);
            }
            from = next.or(rest);
            if from.is_none() {
                return Ok(aborted);
            }
        }
    }

    async fn abort_if_lost(&self, record: &Key) -> Result<bool, Failure> {
        // `meta verify` reports a damaged key.
        let Some((bucket, _, id)) = upload::parse_key(record.as_bytes()) else { return Ok(false) };
        let home = Home::of(bucket);
        kv::transact(&self.inner.runtime, || async {
            let [Some(found)] = self.look([record.clone()]).await? else { return Ok(Some(false)) };
            if !self.has_lost_part(home, id).await? {
                return Ok(Some(false));
            }
            let mut ledger = Ledger::new(self.now()).past_fence();
            self.give_up(&mut ledger, home, record.clone(), id, &found).await?;
            Ok(self.commit_once(ledger.finish()).await?.is_committed().then_some(true))
        })
        .await
    }

    async fn has_lost_part(&self, home: Home, id: UploadId) -> Result<bool, Failure> {
        let mut pieces = Vec::new();
        let mut parts = Cursor::live(&*self.inner.kv, part::range(home, id));
        while let Some(entry) = parts.next().await? {
            let Ok(Part { blob: Some(blob), len, .. }) = Part::decode(&entry.value) else {
                continue;
            };
            pieces.push(BodyPiece { home, blob, range: 0..len, part: None });
        }
        Ok(self.judge_pieces(&pieces).await?.iter().any(CopyVerdict::is_proven_lost))
    }
}
