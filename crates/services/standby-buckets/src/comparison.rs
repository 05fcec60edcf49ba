//! Compares one page of a bucket's versions with the standby's, and opens a slot for each difference.
//!
//! A difference is only a hint: the delivery reads the slot again, so a comparison never removes anything by itself.

use std::collections::BTreeMap;

use feed::Feed;
use objects::{RowPage, RowPosition, SiteBucket, VersionRow};

use crate::backlog::Backlog;
use crate::fault::Fault;
use crate::line::Line;
use crate::wire;

/// Advances the comparison of `backlog` by one page.
pub(crate) async fn compare_page(
    line: &Line,
    bucket: &SiteBucket,
    address: wire::Address,
    backlog: &mut Backlog,
    limit: usize,
) -> Result<(), Fault> {
    let Some(from) = backlog.notes.comparison.as_ref().and_then(|it| it.position()) else {
        return Ok(());
    };
    let call =
        wire::RowsCall { address, from: wire::Position::new(from.clone()), limit: limit as u32 };
    let theirs = line.call::<wire::RowsReply>(wire::ROWS, call).await?.read()?;
    let ours = line.handles.engine.version_rows(bucket.id, &from, limit).await?;
    let head = Feed(bucket.id.get()).head(&*line.handles.kv).await?;
    let next = ours.next.clone().into_iter().chain(theirs.next.clone()).min();
    let mut theirs =
        BTreeMap::from_iter(before(theirs, next.as_ref()).map(|row| (row.position.clone(), row)));
    let mut passed = 0;
    let mut has_customer_keys = false;
    for row in before(ours, next.as_ref()) {
        passed += 1;
        has_customer_keys |= row.is_withheld;
        if row.is_withheld {
            continue;
        }
        let other = theirs.remove(&row.position);
        let fits =
            |copy: &VersionRow| copy.digest == row.digest && (row.is_plain || !copy.is_plain);
        let is_equal = row.digest.is_some() && other.as_ref().is_some_and(fits);
        if !is_equal {
            backlog.take_difference(row.position.key, row.name, other.is_none(), head);
            if let Some(other) = other {
                backlog.take_difference(other.position.key, other.name, false, head);
            }
        }
    }
    for surplus in theirs.into_values() {
        backlog.take_difference(surplus.position.key, surplus.name, false, head);
    }
    if let Some(comparison) = &mut backlog.notes.comparison {
        comparison.continue_at(next);
        comparison.done += passed;
        comparison.has_customer_keys |= has_customer_keys;
    }
    Ok(())
}

/// The rows of `page` that both pages cover.
fn before(page: RowPage, end: Option<&RowPosition>) -> impl Iterator<Item = VersionRow> {
    page.rows.into_iter().filter(move |row| end.is_none_or(|end| row.position < *end))
}
