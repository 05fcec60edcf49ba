//! Reads of records on one connection: each is one statement, so that all it answers is of one moment.

use bytes::Bytes;
use deadpool_postgres::Object;
use kv::engine::PAGE_BYTES;
use kv::{Direction, Entry, Key, KeyRange, KvError, Page, Versioned};
use tokio_postgres::{Error, Row};
use types::{Revision, limits};

const GET: &str = "SELECT value, revision FROM all_records WHERE key = $1";

const MULTI_GET: &str = "SELECT key, value, revision FROM all_records WHERE key = ANY($1::bytea[])";

const REVISION: &str = "SELECT revision FROM store";

/// A page of at most `$3` entries that ends with the entry that reaches `$4` bytes of values. One entry more is
/// looked at, to tell whether there is more. Values behind the end are counted by their lengths, never read.
macro_rules! scan_in {
    ($order:literal) => {
        concat!(
            "SELECT key, value, revision, seen FROM (SELECT key, value, revision, ",
            "row_number() OVER () AS number, count(*) OVER () AS seen, ",
            "sum(octet_length(value)) OVER (ORDER BY key ",
            $order,
            " ROWS UNBOUNDED PRECEDING) - octet_length(value) AS before ",
            "FROM (SELECT key, value, revision FROM all_records ",
            "WHERE key >= $1 AND key < $2 ORDER BY key ",
            $order,
            " LIMIT $3::bigint + 1) AS few) AS page WHERE number <= $3::bigint AND before < $4::bigint"
        )
    };
}

const SCAN_FORWARD: &str = scan_in!("ASC");
const SCAN_BACKWARD: &str = scan_in!("DESC");

/// A revision as it is stored.
pub(super) fn revision_of(stored: i64) -> Revision {
    Revision(stored as u64)
}

/// A key as it is stored.
pub(super) fn key_of(stored: &[u8]) -> Result<Key, KvError> {
    Key::new(Bytes::copy_from_slice(stored)).map_err(|_| {
        KvError::Corrupt(
            "a key in the table records is in no key space: something else writes to the schema"
                .to_owned(),
        )
    })
}

fn versioned(row: &Row, value: usize, revision: usize) -> Result<Versioned, Error> {
    let stored: &[u8] = row.try_get(value)?;
    Ok(Versioned {
        value: Bytes::copy_from_slice(stored),
        revision: revision_of(row.try_get(revision)?),
    })
}

/// The newest revision.
pub(super) async fn revision(client: &Object) -> Result<Revision, Error> {
    let statement = client.prepare_cached(REVISION).await?;
    Ok(revision_of(client.query_one(&statement, &[]).await?.try_get(0)?))
}

/// One record.
pub(super) async fn get(client: &Object, key: &Key) -> Result<Option<Versioned>, Error> {
    let statement = client.prepare_cached(GET).await?;
    let found = client.query_opt(&statement, &[&key.as_bytes()]).await?;
    found.map(|row| versioned(&row, 0, 1)).transpose()
}

/// Several records, in the order asked for.
pub(super) async fn multi_get(
    client: &Object,
    keys: &[Key],
) -> Result<Vec<Option<Versioned>>, Error> {
    let statement = client.prepare_cached(MULTI_GET).await?;
    let asked: Vec<&[u8]> = keys.iter().map(Key::as_bytes).collect();
    let mut found = std::collections::HashMap::new();
    for row in client.query(&statement, &[&asked]).await? {
        let key: &[u8] = row.try_get(0)?;
        found.insert(key.to_vec(), versioned(&row, 1, 2)?);
    }
    Ok(keys.iter().map(|key| found.get(key.as_bytes()).cloned()).collect())
}

/// Rows of a page, and whether there is more behind them.
pub(super) async fn scan(
    client: &Object,
    range: &KeyRange,
    limit: usize,
    direction: Direction,
) -> Result<(Vec<Row>, bool), Error> {
    let statement = client
        .prepare_cached(match direction {
            Direction::Forward => SCAN_FORWARD,
            Direction::Backward => SCAN_BACKWARD,
        })
        .await?;
    let limit = limit.clamp(1, limits::KV_SCAN_MAX_ENTRIES) as i64;
    let (start, end) = (range.start().as_bytes(), range.end().as_bytes());
    let rows = client.query(&statement, &[&start, &end, &limit, &(PAGE_BYTES as i64)]).await?;
    let seen: i64 = rows.first().map_or(Ok(0), |row| row.try_get(3))?;
    let more = seen > rows.len() as i64;
    Ok((rows, more))
}

/// What [`scan`] found, as the trait says it.
pub(super) fn page(rows: &[Row], more: bool) -> Result<Page, KvError> {
    let mut entries = Vec::with_capacity(rows.len());
    for row in rows {
        let broken = |error| super::errors::error(&error);
        let key = key_of(row.try_get(0).map_err(broken)?)?;
        let Versioned { value, revision } = versioned(row, 1, 2).map_err(broken)?;
        entries.push(Entry { key, value, revision });
    }
    Ok(Page { entries, more })
}
