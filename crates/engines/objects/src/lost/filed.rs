//! Finds the lost blobs that a read, a scrub or a repair has met, without reading the versions.

use kv::Direction;
use object_records::blob::{self, Blob};
use object_records::{Home, Record as _, repair};
use types::BucketId;

use super::{BlobState, BodyPiece};
use crate::engine::Engine;
use crate::error::Failure;

/// The tasks that one look reads. Those without a margin come first.
const TASKS_MAX: usize = 64;

impl Engine {
    /// Names, for people, the owners of each lost blob among a bucket's most urgent repair tasks.
    ///
    /// # Errors
    /// Those of the metadata store.
    #[runtime::boxed]
    pub async fn known_losses(&self, bucket: BucketId) -> Result<Vec<String>, Failure> {
        let home = Home::of(bucket);
        let range = repair::range(home.token());
        let tasks = self.inner.kv.scan(&range, TASKS_MAX, Direction::Forward).await?;
        let mut pieces = Vec::new();
        for task in &tasks.entries {
            let Some((0, id)) = repair::parse_key(task.key.as_bytes()) else { break };
            let [Some(found)] = self.look([blob::key(home, id)]).await? else { continue };
            let blob = Blob::decode(&found.value)?.location;
            pieces.push(BodyPiece { home, range: 0..blob.len, blob, part: None });
        }
        let mut losses = Vec::new();
        for (piece, state) in pieces.iter().zip(self.judge_pieces(&pieces).await?) {
            if state == BlobState::Lost && self.is_live(home.token(), piece.blob.id).await? {
                losses.push(self.owners_for_people(home, piece.blob.id).await?);
            }
        }
        Ok(losses)
    }
}
