//! `ReturnItemCollectionMetrics`, and what it returns: how large the items are together that share a partition key, in tables with local indexes.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_ItemCollectionMetrics.html>

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value as Json, json};
use tables::engine::Written;

use crate::call::Call;
use crate::names::NamedTable;
use crate::validation::Breaches;
use crate::wire::Shown;

const GIB: u64 = 1 << 30;

/// What is told of one partition.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Metrics {
    item_collection_key: Json,
    /// Between these whole numbers.
    #[serde(rename = "SizeEstimateRangeGB")]
    size_estimate_range_gb: [f64; 2],
}

/// Whether a request wants to know it.
pub(super) fn is_wanted(breaches: &mut Breaches, given: Option<&str>) -> bool {
    let sizes = [("SIZE", true), ("NONE", false)];
    breaches.named("returnItemCollectionMetrics", given, &sizes).unwrap_or_default()
}

/// Of the partition that a write was in. `None` where nobody counts that.
pub(super) async fn metrics(call: &Call, table: &NamedTable, written: &Written) -> Option<Metrics> {
    let partition = written.table.definition.keys.partition.first();
    let partition = partition.map(|key| &key.name)?;
    let item = written.new.as_deref().or(written.old.as_deref())?;
    let value = item.get(partition)?;
    // The write has succeeded, so a failure here only omits the metrics.
    let proof = call.case(table, None).await.ok()?.own_schema();
    let bytes = call.engine().collection_bytes(proof, item).await.ok()??;
    let least = bytes / GIB;
    Some(Metrics {
        item_collection_key: json!({ partition: Shown(value) }),
        size_estimate_range_gb: [least as f64, (least + 1) as f64],
    })
}

/// Of all partitions that several writes were in, each once, by the tables' names.
pub(super) async fn all_metrics(
    call: &Call,
    writes: &[(&NamedTable, &Written)],
) -> BTreeMap<String, Vec<Metrics>> {
    let mut found = BTreeMap::<String, Vec<Metrics>>::new();
    for (table, written) in writes {
        let Some(new) = metrics(call, table, written).await else { continue };
        let of_table = found.entry(table.to_string()).or_default();
        if !of_table.iter().any(|known| known.item_collection_key == new.item_collection_key) {
            of_table.push(new);
        }
    }
    found
}
