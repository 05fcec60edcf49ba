//! A key-value store whose commits are decided by the test.

use std::sync::Arc;

use futures::future::BoxFuture;
use kv::interpose::{Interposed, Interposer};
use kv::{Batch, Kv, KvError, Outcome};
use types::BatchId;

/// What becomes of a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Go,
    /// It is done, and nobody hears of it.
    LoseReply,
    /// It is not done.
    Refuse,
    /// It is not done, and nobody can say so.
    Vanish,
}

pub type Hook = Box<dyn Fn(BatchId) -> BoxFuture<'static, Fate> + Send + Sync>;

struct Hooked(Hook);

/// `inner`, with `hook` asked before each commit.
pub fn hooked(inner: Arc<dyn Kv>, hook: Hook) -> Arc<dyn Kv> {
    Interposed::new(inner, Arc::new(Hooked(hook)))
}

#[async_trait::async_trait]
impl Interposer for Hooked {
    async fn commit(&self, inner: &dyn Kv, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        match (self.0)(id).await {
            Fate::Go => inner.commit(id, batch).await,
            Fate::LoseReply => {
                inner.commit(id, batch).await?;
                Ok(Outcome::Unknown)
            }
            Fate::Refuse => Err(KvError::Unavailable("refused".to_owned())),
            Fate::Vanish => Ok(Outcome::Unknown),
        }
    }
}
