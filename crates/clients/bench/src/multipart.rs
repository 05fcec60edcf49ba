//! Multipart uploads as clients send them: all connections share the parts of one object, and the
//! next object begins while the last parts of this one are still in flight.

use std::sync::{Arc, OnceLock};

use tokio::sync::Mutex;

use crate::Failure;
use crate::payload::Source;
use crate::store::{Store, UploadName};

/// Hands out the parts of one upload after another.
pub(crate) struct PartQueue {
    source: Source,
    object_bytes: u64,
    part_bytes: u64,
    /// The upload that has parts left, and the index of its next part.
    open: Mutex<Option<(Arc<OpenUpload>, usize)>>,
}

/// The queue and each part in flight hold a reference; the last holder ends the upload.
struct OpenUpload {
    name: UploadName,
    /// The ETag of each part that was sent; `None` if the part failed.
    etags: Vec<OnceLock<Option<String>>>,
}

impl PartQueue {
    pub(crate) fn new(source: Source, object_bytes: u64, part_bytes: u64) -> Self {
        Self { source, object_bytes, part_bytes, open: Mutex::new(None) }
    }

    /// Sends the next part, cut from the source at `offset`, and returns its length. The first
    /// part of an object creates the upload under `new_key`, and the last to finish completes it.
    pub(crate) async fn send_next(
        &self,
        store: &mut Store,
        offset: u64,
        new_key: impl FnOnce() -> String,
    ) -> Result<u64, Failure> {
        let mut open = self.open.lock().await;
        let (upload, index) = match open.take() {
            Some(next) => next,
            None => {
                let name = store.create_upload(new_key()).await?;
                let etags = (0..self.parts()).map(|_| OnceLock::new()).collect();
                (Arc::new(OpenUpload { name, etags }), 0)
            }
        };
        *open = (index + 1 < upload.etags.len()).then(|| (upload.clone(), index + 1));
        drop(open);
        let len = self.part_bytes.min(self.object_bytes - index as u64 * self.part_bytes);
        let sent = store.put_part(&upload.name, index + 1, self.source.payload(offset, len)).await;
        upload.etags[index].get_or_init(|| sent.as_ref().ok().cloned());
        let ended = release(upload, store).await;
        sent.and(ended).map(|()| len)
    }

    /// Ends the open upload early: its object consists of the parts that were handed out.
    pub(crate) async fn close(&self, store: &mut Store) -> Result<(), Failure> {
        let open = self.open.lock().await.take();
        match open {
            Some((upload, _)) => release(upload, store).await,
            None => Ok(()),
        }
    }

    /// Uploads one whole object on one connection.
    pub(crate) async fn send_object(
        self,
        store: &mut Store,
        key: &str,
        offset: u64,
    ) -> Result<(), Failure> {
        for part in 0..self.parts() {
            let offset = offset.wrapping_add(part * self.part_bytes);
            if let Err(failure) = self.send_next(store, offset, || key.to_owned()).await {
                return self.close(store).await.and(Err(failure));
            }
        }
        Ok(())
    }

    fn parts(&self) -> u64 {
        self.object_bytes.div_ceil(self.part_bytes).max(1)
    }
}

/// Drops one reference. The last one completes the upload, or aborts it after a failure.
async fn release(upload: Arc<OpenUpload>, store: &mut Store) -> Result<(), Failure> {
    let Some(OpenUpload { name, etags }) = Arc::into_inner(upload) else { return Ok(()) };
    let etags: Option<Vec<String>> = etags.into_iter().map_while(OnceLock::into_inner).collect();
    let outcome = match &etags {
        Some(etags) => store.complete_upload(&name, etags).await,
        None => Ok(()),
    };
    if etags.is_none() || outcome.is_err() {
        // The failure that led here is already counted.
        let _ = store.abort_upload(&name).await;
    }
    outcome
}
