//! Names what a site's buckets have that is never sent to the other site.

use std::collections::BTreeSet;

use kv::{Cursor, KeyRange, Kv, KvError, control};
use object_records::setting::BucketSetting;
use objects::{Engine, Failure, SiteBucket};
use standby::Shortfall;
use types::BucketId;

/// The buckets that one shortfall names.
const NAMES_MAX: usize = 5;
/// Inventories beyond these are not looked for.
const INVENTORIES_MAX: usize = 4096;

pub(crate) async fn left_behind(engine: &Engine, kv: &dyn Kv) -> Result<Vec<Shortfall>, Failure> {
    let buckets = engine.survey_buckets().await?.buckets;
    let uploads = engine.count_uploads(&buckets).await?;
    let inventories = buckets_with_inventories(kv).await?;
    let those =
        |has: &dyn Fn(&SiteBucket) -> bool| Vec::from_iter(buckets.iter().filter(|it| has(it)));
    let with_uploads =
        buckets.iter().zip(&uploads).filter(|(_, count)| **count > 0).map(|(it, _)| it);
    let open_uploads =
        shortfall("open uploads", with_uploads.collect(), "only completed objects are sent");
    let all = [
        shortfall(
            "SSE-C objects",
            those(&|it| it.flags.site.has_customer_keys),
            "only their clients have the keys",
        ),
        open_uploads.map(|it| Shortfall { count: Some(uploads.iter().sum()), ..it }),
        shortfall("snapshots", those(&|it| it.flags.newest_snapshot > 0), "each site has its own"),
        shortfall(
            "unfinished forks",
            those(&|it| it.flags.is_filling),
            "a fork is sent once it is complete",
        ),
        shortfall(
            "replication rules",
            those(&|it| it.flags.settings.contains(BucketSetting::Replication)),
            "each site has its own links to other servers",
        ),
        shortfall(
            "inventories",
            those(&|it| inventories.contains(&it.id)),
            "each site has its own",
        ),
    ];
    Ok(all.into_iter().flatten().collect())
}

fn shortfall(what: &str, buckets: Vec<&SiteBucket>, cause: &str) -> Option<Shortfall> {
    let names =
        Vec::from_iter(buckets.iter().take(NAMES_MAX).map(|it| it.name.as_str())).join(", ");
    let place = match buckets.len() {
        0 => return None,
        1 => format!("bucket {names}"),
        count if count <= NAMES_MAX => format!("buckets {names}"),
        count => format!("buckets {names} and {} more", count - NAMES_MAX),
    };
    Some(Shortfall { what: what.to_owned(), place, count: None, cause: cause.to_owned() })
}

/// Reads only the keys of the records, which begin with their bucket's id.
async fn buckets_with_inventories(kv: &dyn Kv) -> Result<BTreeSet<BucketId>, KvError> {
    let prefix = control::INVENTORY.prefix(&[])?;
    let mut records = Cursor::live(kv, KeyRange::prefix(&prefix)).page_entries(INVENTORIES_MAX);
    let mut buckets = BTreeSet::new();
    for record in records.next_some(INVENTORIES_MAX).await? {
        let path = record.key.as_bytes().strip_prefix(prefix.as_bytes()).unwrap_or_default();
        buckets.extend(
            String::from_utf8_lossy(path)
                .split('/')
                .next()
                .and_then(|id| id.parse::<BucketId>().ok()),
        );
    }
    Ok(buckets)
}
