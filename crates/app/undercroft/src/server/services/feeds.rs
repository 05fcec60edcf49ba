//! The readers of buckets' feeds: events and replication.

use control::buckets::event_targets::EventCheck;
use control::buckets::links::LinkCheck;
use control::health::QueueCheck;
use events::{QueueMover, QueueSweeper};
use feed::{FeedKeeper, FeedWorker};
use replication::{RecoveryWorker, RefusalRecorder, TargetSweeper};

use super::Services;

pub(super) fn register(services: &mut Services<'_>) {
    let (control, limit) = (services.control, services.config.feed_limit);
    let (events, replication, feeds) =
        (&control.events, control.replication(), &control.events.feeds);
    if let Some(limit) = services.config.queue_limit {
        events.set_queue_limit(limit);
    }
    services.add_primary_check(EventCheck(events.clone()));
    services.add_primary_check(QueueCheck::new(events.clone()));
    services.add_primary_check(LinkCheck(replication.clone()));
    services.add_worker(FeedKeeper::new(feeds.clone(), control.engine.clone(), limit));
    services.add_primary_worker(FeedWorker::new(feeds.clone(), events.clone()));
    services.add_worker(QueueSweeper::new(events.clone()));
    services.add_primary_worker(QueueMover::new(events.clone(), control.gate.clone()));
    services.add_primary_worker(FeedWorker::new(feeds.clone(), replication.clone()));
    services.add_worker(RefusalRecorder(replication.clone()));
    services.add_primary_worker(RecoveryWorker::new(replication.clone()));
    services.add_worker(TargetSweeper(replication));
}
