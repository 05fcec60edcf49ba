//! Reports full queues to health and metrics.

use std::time::Duration;

use events::{Events, QueueFill, QueueLimit};
use tokio::sync::Mutex;
use types::units::ByteSize;

use super::{Findings, HealthCheck};

const NAMED_MAX: usize = 5;
/// A survey reads every queue, so reports reuse it for this long.
const REST_MIN: Duration = Duration::from_secs(5);
/// With many queues, surveys take at most this fraction of the time.
const REST_PER_SURVEY: u32 = 100;
/// A survey that has waited for the store must not leave the findings stale for long.
const REST_MAX: Duration = Duration::from_secs(300);

/// Notes the queues that are full or nearly so. Their tenants can mend that, so the status stays as it is.
pub struct QueueCheck {
    events: Events,
    last: Mutex<QueueSurvey>,
}

#[derive(Default)]
struct QueueSurvey {
    /// `None` until a survey has succeeded.
    findings: Option<Findings>,
    /// On the monotonic clock.
    next_at: Duration,
}

impl QueueCheck {
    /// For the queues of a cluster.
    pub fn new(events: Events) -> Self {
        Self { events, last: Mutex::default() }
    }
}

#[async_trait::async_trait]
impl HealthCheck for QueueCheck {
    async fn findings(&self) -> Option<Findings> {
        let clock = &self.events.feeds.runtime.clock;
        let mut last = self.last.lock().await;
        let began = clock.monotonic();
        if began >= last.next_at {
            if let Ok(fills) = self.events.nearly_full_queues().await {
                last.findings = Some(judge(&fills));
            }
            let ended = clock.monotonic();
            let rest = ended.saturating_sub(began) * REST_PER_SURVEY;
            last.next_at = ended + rest.clamp(REST_MIN, REST_MAX);
        }
        last.findings.clone()
    }
}

fn judge(fills: &[QueueFill]) -> Findings {
    let mut notes = Vec::from_iter(fills.iter().take(NAMED_MAX).map(sentence));
    if fills.len() > NAMED_MAX {
        let more = fills.len() - NAMED_MAX;
        notes.push(format!("{more} more queues are nearly full: see `undercroft usage`"));
    }
    let gauges = vec![("undercroft_queues_nearly_full", fills.len() as u64)];
    Findings { notes, gauges, ..Findings::default() }
}

fn sentence(fill: &QueueFill) -> String {
    let QueueFill { tenant, limit, used, max } = fill;
    let bytes = format!("{} of at most {}", ByteSize(*used), ByteSize(*max));
    match limit {
        QueueLimit::Bytes(name) => format!(
            "queue {name} of tenant {tenant} holds {bytes}, and a full queue refuses senders and delays events: \
             start its readers, purge it, or raise --queue-limit"
        ),
        QueueLimit::Messages(name) => format!(
            "queue {name} of tenant {tenant} holds {used} of at most {max} messages, and a full queue refuses \
             senders: start its readers, or purge it"
        ),
        QueueLimit::Events(name) => format!(
            "queue {name} of tenant {tenant} holds {used} messages, and from {max} on it delays the events of its \
             buckets: start its readers, or purge it"
        ),
        QueueLimit::TenantBytes => format!(
            "the queues of tenant {tenant} hold {bytes} together, and at that limit all refuse senders and delay \
             events: start their readers, purge some, or raise --queue-limit if the metadata has room"
        ),
    }
}

#[cfg(test)]
mod tests {
    use types::{AccountId, QueueName};

    use super::*;

    #[test]
    fn any_number_of_full_queues_gives_a_few_notes_and_no_problem() {
        let fill = QueueFill {
            tenant: AccountId::new(42).unwrap(),
            limit: QueueLimit::Events(QueueName::new("uploads").unwrap()),
            used: 100_000,
            max: 100_000,
        };
        let found = judge(&vec![fill; 1000]);
        assert!(found.problems.is_empty());
        assert_eq!(found.notes.len(), 6);
        assert!(found.notes[5].starts_with("995 more queues"));
        assert_eq!(found.gauges, [("undercroft_queues_nearly_full", 1000)]);
    }
}
