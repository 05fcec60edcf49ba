//! Names the stored lifecycle rules whose filter is an empty `And`.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use objects::Engine;
use runtime::Clock;
use tokio::sync::Mutex;
use types::BucketId;

use super::{Findings, HealthCheck};

/// Only a machine with an earlier release can store another such rule, so a search of all buckets is rare.
const SEARCH_INTERVAL: Duration = Duration::from_secs(3600);
const NAMED_MAX: usize = 20;

/// Reports each such rule as a note.
pub struct LifecycleCheck {
    engine: Engine,
    clock: Arc<dyn Clock>,
    search: Mutex<RuleSearch>,
}

#[derive(Default)]
struct RuleSearch {
    /// On the monotonic clock.
    next_at: Duration,
    /// The buckets that have such a rule, then those that were not read yet.
    suspects: VecDeque<BucketId>,
}

impl LifecycleCheck {
    /// Over the buckets of `engine`.
    pub fn new(engine: Engine, clock: Arc<dyn Clock>) -> Self {
        Self { engine, clock, search: Mutex::default() }
    }
}

#[async_trait::async_trait]
impl HealthCheck for LifecycleCheck {
    async fn findings(&self) -> Option<Findings> {
        let (mut search, now) = (self.search.lock().await, self.clock.monotonic());
        if now >= search.next_at {
            let suspects = self.engine.buckets_with_rules().await.ok()?.into();
            *search = RuleSearch { next_at: now + SEARCH_INTERVAL, suspects };
        }
        let (mut notes, mut at) = (Vec::new(), 0);
        while let Some(&bucket) = search.suspects.get(at).filter(|_| notes.len() <= NAMED_MAX) {
            let rules = self.engine.rules_with_empty_and(bucket).await.ok()?;
            if rules.is_empty() {
                search.suspects.remove(at);
            } else {
                at += 1;
            }
            notes.extend(rules.iter().map(|(bucket, id)| {
                format!(
                    "the lifecycle rule {id:?} of bucket {bucket} has an empty And, so it acts on every object: give it \
                     a condition, or an empty Filter if that is intended"
                )
            }));
        }
        if notes.len() > NAMED_MAX {
            notes.truncate(NAMED_MAX);
            notes.push("further lifecycle rules have an empty And".to_owned());
        }
        Some(Findings { notes, ..Findings::default() })
    }
}
