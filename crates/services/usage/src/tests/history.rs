//! Flushes, closes and pruning.

use types::TableName;

use super::*;
use crate::meter::RESOURCES_MAX;

const HOUR_MS: i64 = 3_600_000;
const FAULTS: [Fate; 3] = [Fate::Refused, Fate::Unanswered, Fate::Delayed];

#[tokio::test]
async fn machines_add_up_and_a_crash_loses_only_unflushed_requests() {
    let (bed, logs) = (Bed::new().await, bucket(1, "logs"));
    let (one, two) = (bed.start(1).await, bed.start(2).await);
    read(&one, &logs, 1);
    read(&two, &logs, 10);
    two.finish().await;
    read(&two, &logs, 5000);
    let two = bed.start(2).await;
    read(&two, &logs, 100);
    two.flush().await.unwrap();
    read(&two, &logs, 1000);
    bed.pass(1, &one).await;
    two.flush().await.unwrap();
    assert_eq!(sums(&two.hours(EVER, None).await.unwrap()), (0, 111));
    assert_eq!(all_sums(&one).await, (0, 1111), "late traffic goes to the open hour");
    let loads = one.machines(EVER).await.unwrap();
    let loads = loads.iter().map(|load| (load.traffic.bytes_out, load.cpu_ms, load.used_bytes));
    assert_eq!(Vec::from_iter(loads), [(1, 7, 10), (110, 14, 10)]);
}

#[tokio::test]
async fn a_flush_with_an_unknown_outcome_counts_once() {
    for fate in FAULTS {
        for order in ["df", "fd", "dcf", "cdf", "cfd", "fcd"] {
            let (bed, logs) = (Bed::new().await, bucket(1, "logs"));
            let (one, two) = (bed.start(1).await, bed.start(2).await);
            read(&one, &logs, 1);
            bed.world.fates.lock().push_back(fate);
            assert!(one.flush().await.is_err());
            read(&one, &logs, 10);
            for step in order.chars() {
                match step {
                    'd' => bed.deliver().await,
                    'c' => bed.pass(100, &two).await,
                    _ => one.flush().await.unwrap(),
                }
            }
            bed.pass(1, &two).await;
            assert_eq!(all_sums(&two).await, (0, 11), "{fate:?} {order}");
        }
    }
}

#[tokio::test]
async fn another_machine_completes_a_close_that_failed_at_any_commit() {
    for fate in FAULTS {
        for commits in 0..6 {
            let (bed, logs) = (Bed::new().await, bucket(1, "logs"));
            let (one, two) = (bed.start(1).await, bed.start(2).await);
            bed.pass(743, &one).await;
            bed.store(&logs, 5, "");
            bed.wall.advance(HOUR * 3);
            bed.world.fates.lock().extend([Fate::Normal].repeat(commits).into_iter().chain([fate]));
            assert!(!close(&one).await);
            bed.world.held.lock().clear();
            assert!(close(&two).await);
            bed.deliver().await;
            let stored = if matches!((fate, commits), (Fate::Unanswered, 5)) { 15 } else { 0 };
            assert_eq!(all_sums(&two).await, (stored, 0), "{fate:?} {commits}");
            assert_eq!(sums(&two.hours(EVER, None).await.unwrap()), (stored, 0));
            assert_eq!(two.closed().await.unwrap().end, two.now());
        }
    }
}

#[tokio::test]
async fn every_range_of_a_random_history_equals_a_model_and_never_changes() {
    let bed = Bed::new().await;
    let (usage, below) = (bed.start(1).await, |end: u64| bed.runtime.entropy.nonzero_u64() % end);
    let (mut model, mut first_read) = (Vec::new(), Vec::new());
    for _ in 0..300 {
        let payer = bucket(1 + below(2), &format!("bucket-{}", below(3)));
        match below(3) {
            0 => drop(bed.world.held.lock().remove(&payer)),
            1 => bed.store(&payer, below(1 << 40), ["", "a", "b"][below(3) as usize]),
            _ => {}
        }
        let (start, bytes_out) = (usage.now(), below(1000));
        read(&usage, &payer, bytes_out);
        bed.pass(if below(8) == 0 { 1 + below(130) as u32 } else { 1 }, &usage).await;
        let held = bed.world.held.lock().clone();
        let bytes: u64 = held.values().map(|(holding, _)| holding.total().bytes).sum();
        model.push((u128::from(bytes), bytes_out));
        model.extend((1..usage.now().since(start)).map(|_| (u128::from(bytes), 0)));
        let rows = usage.hours(start..usage.now(), None).await.unwrap();
        assert!(rows.iter().all(|row| row.stored.is_empty() || row.tags == held[&row.payer].1));
        first_read.extend(rows);
    }
    assert!(model.len() > 2 * 744);
    assert!(usage.hours(EVER, None).await.unwrap() == first_read);
    let (first, hours) = (usage.closed().await.unwrap().start.0, model.len() as u64);
    for _ in 0..200 {
        let start = below(hours);
        let end = start + below(hours - start + 1);
        let part = model[start as usize..end as usize].iter();
        let expected = part.fold((0, 0), |sum, hour| (sum.0 + hour.0, sum.1 + hour.1));
        let rows = usage.totals(Hour(first + start)..Hour(first + end), None).await.unwrap();
        assert_eq!(sums(&rows), expected, "{start}..{end}");
    }
}

#[tokio::test]
async fn a_clock_that_jumps_and_returns_bills_each_hour_once() {
    for hours in [-9000, -5, 5, 30, 90_000] {
        let (bed, logs) = (Bed::new().await, bucket(1, "logs"));
        let usage = bed.start(1).await;
        bed.store(&logs, 1, "");
        for hour in 0..20 {
            match hour {
                8 => bed.wall.jump_wall_ms(hours * HOUR_MS),
                11 => bed.wall.jump_wall_ms(-hours * HOUR_MS),
                _ => {}
            }
            read(&usage, &logs, 1);
            bed.pass(1, &usage).await;
        }
        assert_eq!(all_sums(&usage).await, (20, 20), "{hours}");
    }
}

#[tokio::test]
async fn a_confirmed_leap_of_years_waits_a_day_across_restarts_and_shows_in_health() {
    let bed = Bed::new().await;
    let usage = bed.start(1).await;
    let [_, mut closer] = usage.workers();
    bed.store(&bucket(1, "logs"), 1, "");
    bed.wall.jump_wall_ms(90_000 * HOUR_MS);
    bed.proven.confirm();
    for hour in 0..24 {
        closer.step().await.unwrap();
        if hour % 8 == 7 {
            [_, closer] = usage.workers();
            closer.step().await.unwrap();
        }
        usage.flush().await.unwrap();
        assert!(usage.closed().await.unwrap().is_empty());
        let report = usage.report(&UsageQuery::default(), None).await.unwrap();
        assert!(report.notes[0].starts_with("requests count for 2026-01-01T00"));
        assert_eq!(usage.stall().is_some_and(|text| text.contains("after a day")), hour > 0);
        bed.wall.advance(HOUR);
    }
    closer.step().await.unwrap();
    assert_eq!(all_sums(&usage).await.0, u128::from(usage.now().since(usage.now().oldest_kept())));
    assert!(usage.stall().unwrap().contains("usage-flush"));
    usage.flush().await.unwrap();
    assert_eq!(usage.stall(), None);
}

#[tokio::test]
async fn thirteen_months_are_kept_and_the_space_stops_growing() {
    let (bed, logs) = (Bed::new().await, bucket(1, "logs"));
    let (usage, mut sizes) = (bed.start(1).await, Vec::new());
    bed.store(&logs, 1, "a");
    for days in [433, 365] {
        for _ in 0..days {
            read(&usage, &logs, 1);
            bed.pass(24, &usage).await;
        }
        sizes.push(bed.size("/usage").await);
    }
    assert_eq!(sizes[0], sizes[1]);
    assert_eq!(usage.closed().await.unwrap().start.to_string(), "2027-02-01T00:00:00Z");
    assert_eq!(all_sums(&usage).await, (402 * 24, 402));
}

#[tokio::test]
async fn a_busy_bucket_takes_under_80_bytes_an_hour_and_an_idle_one_nothing() {
    let bed = Bed::new().await;
    let usage = bed.start(1).await;
    for hour in 0..24 {
        for payer in (0..50).map(|number| bucket(999_999_999_999, &format!("{number:020}"))) {
            bed.store(&payer, (1 << 40) + hour, "a");
            read(&usage, &payer, 1 << 40);
        }
        bed.pass(1, &usage).await;
    }
    let size =
        async || bed.size("/usage-history/hour").await + bed.size("/usage-history/day").await;
    let busy = size().await;
    assert!(busy < 80 * 24 * 50, "{busy}");
    for _ in 0..24 {
        bed.pass(1, &usage).await;
    }
    assert_eq!(size().await, busy);
    usage.flush().await.unwrap();
    let revision = bed.kv.revision().await.unwrap();
    bed.wall.advance(HOUR / 2);
    bed.pass(0, &usage).await;
    assert_eq!(bed.kv.revision().await.unwrap(), revision);
}

#[tokio::test]
async fn too_many_resources_count_for_their_tenant_and_fit_the_records() {
    let bed = Bed::new().await;
    let usage = bed.start(1).await;
    for number in 0..RESOURCES_MAX + 9 {
        let resource = Resource::Table(TableName::new(&format!("{number:040}")).unwrap());
        read(&usage, &Payer { resource, ..bucket(1, "any") }, 1);
    }
    bed.pass(1, &usage).await;
    let rows = usage.totals(EVER, None).await.unwrap();
    assert_eq!((rows.len(), rows[0].traffic.reads), (RESOURCES_MAX + 1, 9));
}

#[tokio::test]
async fn a_short_hour_continues_after_a_restart() {
    let bed = Bed { hour_length: Some(HOUR / 10), ..Bed::new().await };
    bed.store(&bucket(1, "logs"), 1, "");
    for hours in [10, 20] {
        let usage = bed.start(1).await;
        bed.pass(1, &usage).await;
        assert_eq!(all_sums(&usage).await, (hours, 0));
    }
}
