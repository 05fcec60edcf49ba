//! Reports and metrics.

use types::{ErrorKind, TableName};

use super::*;

#[tokio::test]
async fn reports_group_sort_filter_and_keep_tenants_apart() {
    let bed = Bed::new().await;
    let (usage, all) = (bed.start(1).await, UsageQuery::default);
    let (logs, gone) = (bucket(1, "logs"), bucket(1, "gone"));
    let table =
        Payer { resource: Resource::Table(TableName::new("Music").unwrap()), ..logs.clone() };
    for (payer, bytes) in [(&logs, 30), (&gone, 8), (&table, 20), (&bucket(2, "films"), 40)] {
        bed.store(payer, bytes, "");
        read(&usage, payer, 1);
    }
    bed.pass(1, &usage).await;
    bed.world.held.lock().remove(&gone);
    bed.pass(1, &usage).await;
    for (by, sizes) in [
        ("resource", &[40, 30, 20, 0][..]),
        ("tenant", &[50, 40]),
        ("bucket", &[40, 30, 0]),
        ("table", &[20]),
        ("Class", &[70]),
    ] {
        let report =
            usage.report(&UsageQuery { by: by.parse().ok(), ..all() }, None).await.unwrap();
        assert_eq!(Vec::from_iter(report.rows.iter().map(|row| row.figures.bytes)), sizes, "{by}");
    }
    let query = UsageQuery { limit: Some(1), history: Some(Step::Hour), ..all() };
    let UsageReport { total, omitted_rows, history, .. } =
        usage.report(&query, Some(logs.tenant)).await.unwrap();
    assert_eq!((total.bytes, total.average_bytes, omitted_rows), (50, Some(54), 2));
    let points = history.iter().map(|point| (point.average_bytes, point.traffic.reads));
    assert_eq!(Vec::from_iter(points), [(Some(58), 3), (Some(50), 0), (None, 0)]);
    let named = |name: &str| UsageQuery { bucket: Some(name.to_owned()), ..all() };
    assert!(usage.report(&named("gone"), None).await.unwrap().rows[0].is_deleted);
    let foreign = usage.report(&named("films"), Some(logs.tenant)).await.unwrap_err();
    assert_eq!(foreign.kind(), ErrorKind::NotFound);
}

#[tokio::test]
async fn nothing_is_written_before_the_upgrade_is_finalized() {
    let (bed, logs) = (Bed::new().await, bucket(1, "logs"));
    bed.set_format(2).await;
    let usage = bed.start(1).await;
    bed.store(&logs, 5, "");
    read(&usage, &logs, 1);
    bed.pass(3, &usage).await;
    assert_eq!((bed.size("/usage").await, usage.stall()), (0, None));
    let report = usage.report(&UsageQuery::default(), None).await.unwrap();
    assert!(report.total.bytes == 5 && report.notes[0].contains("upgrade finalize"));
    bed.set_format(3).await;
    bed.pass(1, &usage).await;
    assert_eq!(all_sums(&usage).await, (5, 0));
}

#[tokio::test]
async fn metrics_name_the_largest_and_the_busiest_buckets_while_they_exist() {
    let bed = Bed::new().await;
    let usage = bed.start(1).await;
    (0..300).for_each(|bytes| bed.store(&bucket(1, &format!("b-{bytes}")), bytes, ""));
    read(&usage, &bucket(1, "b-0"), 9);
    usage.flush().await.unwrap();
    let named = usage.bucket_metrics().await;
    assert_eq!((named.len(), named[0].stored.bytes, named[100].traffic.bytes_out), (200, 299, 9));
    bed.world.held.lock().clear();
    bed.wall.advance(Duration::from_secs(15));
    assert!(usage.bucket_metrics().await.is_empty());
}
