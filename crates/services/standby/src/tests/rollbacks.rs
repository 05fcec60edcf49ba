//! Disks that return to a snapshot, and calls that only look stale.

use futures::future::try_join_all;
use kv::{Direction, KeyRange, Write};

use super::*;
use crate::calls::NumberedCalls;
use crate::serials::CallSerials;

const SET: &str = "part/numbers/set";

struct DiskSnapshot {
    records: Vec<kv::Entry>,
    number: u64,
    sent: Option<(u64, u64)>,
}

impl TestSite {
    async fn snapshot(&self) -> DiskSnapshot {
        let range = KeyRange::prefix(&tenancy::site::key().unwrap());
        let records = self.kv.scan(&range, 100, Direction::Forward).await.unwrap().entries;
        DiskSnapshot { records, number: self.number(), sent: *self.part.sent.lock() }
    }

    /// Unlike a restore, this leaves no trace.
    async fn roll_back(&self, snapshot: DiskSnapshot) {
        let mut batch = Batch::default();
        for record in self.snapshot().await.records {
            match snapshot.records.iter().find(|it| it.key == record.key) {
                Some(former) => batch.put(record.key, former.value.clone()),
                None => batch.write(Write::Delete(record.key)),
            };
        }
        self.commit(batch).await;
        self.part.number.store(snapshot.number, Ordering::SeqCst);
        *self.part.sent.lock() = snapshot.sent;
    }

    /// Writes `number`, and returns as soon as the standby has confirmed it.
    async fn replicate(&self, number: u64) {
        assert!(self.write(number));
        while self.part.sent.lock().is_none_or(|(_, sent)| sent != number) {
            tokio::task::yield_now().await;
        }
    }

    async fn calls(&self) -> NumberedCalls {
        let site = self.handle();
        let pair = site.read_paired().await.unwrap();
        let line = site.line(&pair.site).unwrap();
        NumberedCalls::new(site, line, pair)
    }
}

#[test]
fn a_primary_that_lost_only_its_last_call_is_refused() {
    for cut_seconds in [0, 60] {
        simulate(async |world| {
            let [mut a, b] = world.pair().await;
            let snapshot = a.snapshot().await;
            a.replicate(2).await;
            a.kill();
            a.roll_back(snapshot).await;
            world.cut(true);
            a.start().await;
            a.part.number.store(3, Ordering::SeqCst);
            world.pass(cut_seconds).await;
            world.cut(false);
            b.until_problem("went back in time").await;
            assert_eq!(a.until_problem("went back in time").await.loss_ms, None);
            world.pass(20).await;
            assert_eq!(b.number(), 2);

            b.handle().rejoin().await.unwrap();
            a.until(|view| view.loss_ms.is_some() && view.problems.is_empty()).await;
            assert_eq!(b.number(), 3);
        });
    }
}

#[test]
fn a_primary_whose_database_goes_back_while_it_runs_sends_nothing() {
    simulate(async |world| {
        let [a, mut b] = world.pair().await;
        let snapshot = a.snapshot().await;
        a.replicate(2).await;
        // The standby answers calls, but its leader does not look.
        b.workers = None;
        a.roll_back(snapshot).await;
        assert!(a.write(3));
        world.pass(60).await;
        assert_eq!(b.number(), 2);
        assert_eq!(a.until_problem("the disks of this site were rolled back").await.loss_ms, None);
        b.start().await;
        b.until_problem("went back in time").await;
    });
}

#[test]
fn a_standby_that_awaits_a_new_copy_refuses_a_primary_that_goes_back_meanwhile() {
    simulate(async |world| {
        let [mut a, mut b] = world.pair().await;
        let snapshot = a.snapshot().await;
        a.replicate(2).await;
        a.workers = None;
        b.restore(2).await;
        world.pass(5).await;
        // The primary looks first.
        b.workers = None;
        a.roll_back(snapshot).await;
        a.start().await;
        world.pass(5).await;
        b.start().await;
        world.pass(20).await;
        assert_eq!(b.number(), 2);
        b.until_problem("went back in time").await;
    });
}

#[test]
fn a_primary_that_lost_only_unsent_writes_goes_on() {
    simulate(async |world| {
        let [mut a, b] = world.pair().await;
        let snapshot = a.snapshot().await;
        world.cut(true);
        assert!(a.write(2));
        world.pass(5).await;
        a.kill();
        a.roll_back(snapshot).await;
        world.cut(false);
        a.start().await;
        world.pass(5).await;
        a.replicate(3).await;
        assert_eq!(b.number(), 3);
    });
}

#[test]
fn a_standby_that_lost_only_its_last_call_is_copied_again() {
    simulate(async |world| {
        let [mut a, mut b] = world.pair().await;
        let snapshot = b.snapshot().await;
        a.replicate(2).await;
        a.kill();
        b.kill();
        b.roll_back(snapshot).await;
        b.start().await;
        a.start().await;
        assert_eq!(a.view().await.unwrap().loss_ms, None);
        a.until(|view| view.loss_ms.is_some()).await;
        assert_eq!(b.number(), 2);
    });
}

#[test]
fn a_standby_that_went_back_takes_no_call_and_no_role() {
    simulate(async |world| {
        let [a, mut b] = world.pair().await;
        let snapshot = b.snapshot().await;
        a.replicate(2).await;
        b.workers = None;
        b.roll_back(snapshot).await;
        let outcome = a.calls().await.call(SET, Bytes::from("3")).await;
        assert!(matches!(outcome, Err(LinkError::Refused(_))), "{outcome:?}");
        a.until_problem("the disks of https://b.example were rolled back").await;
        assert_eq!(b.view().await.unwrap().loss_ms, None);
        assert_refused(a.handle().switch_over(None).await, "not copied yet");
        assert!(b.number() == 1 && a.write(4));
    });
}

#[test]
fn the_promotion_of_a_site_that_went_back_prunes_nothing() {
    simulate(async |world| {
        let [a, mut b] = world.pair().await;
        let as_standby = b.snapshot().await;
        a.handle().switch_over(None).await.unwrap();
        b.replicate(2).await;
        b.kill();
        b.roll_back(as_standby).await;
        b.start().await;
        b.until_problem("neither site is the primary").await;
        b.until_problem("the disks of this site were rolled back").await;
        b.handle().promote(true).await.unwrap();
        world.pass(20).await;
        assert_eq!(a.number(), 2);
        a.until_problem("went back in time").await;
    });
}

#[test]
fn a_slow_call_counts_however_many_overtake_it() {
    simulate(async |world| {
        let [a, b] = world.pair().await;
        let calls = a.calls().await;
        *world.network.slow_body.lock() = Some(Bytes::from("99"));
        let quick = async {
            for _ in 1..SLOW_CALL_SECONDS {
                world.pass(1).await;
                calls.call(SET, Bytes::from("2")).await.unwrap();
            }
        };
        let (slow, ()) = tokio::join!(calls.call(SET, Bytes::from("99")), quick);
        assert_eq!(slow, Ok(Bytes::from("null")));
        assert_eq!(b.view().await.unwrap().problems, Vec::<String>::new());
    });
}

/// A primary that resumes from a snapshot of its memory makes such a call.
#[test]
fn a_call_with_a_serial_of_the_past_is_refused() {
    simulate(async |world| {
        let [a, b] = world.pair().await;
        let past = a.handle().read_paired().await.unwrap();
        a.replicate(2).await;
        a.replicate(3).await;
        let serial = past.standing.serials.sent + 1;
        let serials = CallSerials { serial, oldest_open: serial, received: 0 };
        let line = a.handle().line(&past.site).unwrap();
        let outcome = line.call(SET, past.standing.terms(), serials, Bytes::from("9")).await;
        assert!(matches!(outcome, Err(LinkError::Refused(_))), "{outcome:?}");
        assert_eq!(b.number(), 3);
    });
}

#[test]
fn concurrent_calls_share_their_commits() {
    simulate(async |world| {
        let [a, b] = world.pair().await;
        let calls = a.calls().await;
        let before = [a.kv.revision().await.unwrap(), b.kv.revision().await.unwrap()];
        try_join_all((0..30).map(|_| calls.call(SET, Bytes::from("2")))).await.unwrap();
        for (site, before) in [a, b].into_iter().zip(before) {
            let commits = site.kv.revision().await.unwrap().0 - before.0;
            assert!((2..15).contains(&commits), "{commits}");
        }
    });
}
