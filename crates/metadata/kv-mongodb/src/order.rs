//! Gives a batch that [asks for it](kv::Batch::is_ordered) a revision above the acknowledged commits of all slices.
//!
//! A turn begins above every head that its process has seen. So one round over all heads, before the batch enters its lane,
//! is enough. It locks nothing, concurrent batches share it, and it delays no other batch.
//!
//! The heads of a shard that stays away are unknown, and other slices must go on. Their revisions then leap further than
//! that shard can have come since its last probe. This keeps the order unless the shard still commits for other processes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use kv::{KvError, Slices};

use crate::shared::Shared;

/// The revisions of at least 33 million commits.
pub(crate) const LEAP: u64 = 1 << 30;

impl Shared {
    /// Makes the later turns of this process begin above all that was acknowledged before the call.
    pub(crate) async fn catch_up(self: &Arc<Self>) -> Result<(), KvError> {
        let attempt = || async {
            let slices = match self.await_present(Slices::ALL).await {
                Ok(()) => Slices::ALL,
                Err(error) => {
                    self.check()?;
                    let present = self.present();
                    if present == Slices::default() {
                        return Err(error);
                    }
                    self.floor.fetch_max(self.places.borrow().away_ceiling, Ordering::Relaxed);
                    present
                }
            };
            Ok(self.in_time(self.read_heads(slices)).await)
        };
        self.persist(attempt).await.map(drop)
    }
}
