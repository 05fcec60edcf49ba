//! Finds out when the damage that a fresh copy passed is gone.
//!
//! The primary reads its tables again, and sends nothing. A new copy would tell the same, but each copy that meets damage
//! makes the standby keep one more set of all tables.

use std::time::Duration;

use tables::engine::site::SiteTables;
use tables::schema::site::{CopyCursor, CopyStage};

const PAUSE_MIN: Duration = Duration::from_secs(60);
const PAUSE_MAX: Duration = Duration::from_secs(3600);
const STEP_BYTES: usize = 2 << 20;

/// Passes over all tables, with growing pauses between them.
#[derive(Default)]
pub(crate) struct Recheck {
    pause: Duration,
    /// On the monotonic clock. `None` before the first step.
    due_at: Option<Duration>,
    cursor: Option<CopyCursor>,
}

/// What a step has found.
pub(crate) enum Finding {
    /// The next pass is not due.
    Waiting,
    /// A pass is under way, and has met no damage.
    Reading,
    /// A whole pass has met no damage.
    Sound,
}

impl Recheck {
    /// Reads one page if a pass is due. A pass ends at the first damage.
    pub(crate) async fn step(&mut self, tables: &SiteTables, now: Duration) -> Finding {
        match self.due_at {
            None => return self.rest(now, Finding::Waiting),
            Some(due_at) if now < due_at => return Finding::Waiting,
            Some(_) => {}
        }
        match tables.read_copy_page(self.cursor.take(), STEP_BYTES).await {
            Ok(page) if page.unreadable > 0 => self.rest(now, Finding::Waiting),
            Ok(page) => match page.next {
                CopyStage::Reading(cursor) => {
                    self.cursor = cursor;
                    Finding::Reading
                }
                _ => self.rest(now, Finding::Sound),
            },
            // This must not hold back the log.
            Err(error) => {
                tracing::warn!(%error, "the tables could not be searched for damage; it is tried again");
                self.rest(now, Finding::Waiting)
            }
        }
    }

    fn rest(&mut self, now: Duration, finding: Finding) -> Finding {
        self.pause = (2 * self.pause).clamp(PAUSE_MIN, PAUSE_MAX);
        self.due_at = Some(now + self.pause);
        finding
    }
}
