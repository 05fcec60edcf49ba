//! Joins the pages of a listing into whole keys. It sends no request.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::{RemotePage, RemoteVersion, VersionQuery};

/// A server that circles through more pages than this goes unnoticed.
const MARKERS_KEPT: usize = 64;

/// A key with all its versions and delete markers.
#[derive(Debug, PartialEq, Eq)]
pub struct RemoteKey {
    /// The key.
    pub key: String,
    /// The current one first, then by descending date.
    pub versions: Vec<RemoteVersion>,
}

/// A truncated page names no new place to continue from.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the server repeats a page of its listing")]
pub struct RepeatedPage;

/// A listing in progress. Keys ascend within a page; the server decides their order across pages.
#[derive(Debug)]
pub struct KeyListing {
    query: Option<VersionQuery>,
    unfinished: BTreeMap<String, Vec<RemoteVersion>>,
    markers: VecDeque<(String, String)>,
}

impl KeyListing {
    /// Begins at `query`.
    pub fn new(query: VersionQuery) -> Self {
        Self { query: Some(query), unfinished: BTreeMap::new(), markers: VecDeque::new() }
    }

    /// The query for the next page; `None` at the end.
    pub const fn query(&self) -> Option<&VersionQuery> {
        self.query.as_ref()
    }

    /// Takes the answer to [`Self::query`], and returns the keys that are now complete.
    ///
    /// # Errors
    /// [`RepeatedPage`]. The listing is unchanged, so the caller may retry the query.
    pub fn accept(&mut self, page: RemotePage) -> Result<Vec<RemoteKey>, RepeatedPage> {
        if page.next.as_ref().is_some_and(|next| next.0.is_empty() || self.markers.contains(next)) {
            return Err(RepeatedPage);
        }
        let mut keys = std::mem::take(&mut self.unfinished);
        for version in page.versions {
            keys.entry(version.key.clone()).or_default().push(version);
        }
        match (&mut self.query, page.next) {
            (Some(query), Some(next)) => {
                if !query.is_current {
                    // The next page may continue the greatest key or, if the server has another order, the marker's.
                    self.unfinished.extend(keys.pop_last());
                    self.unfinished.extend(keys.remove_entry(&next.0));
                }
                self.markers.push_front(next.clone());
                self.markers.truncate(MARKERS_KEPT);
                query.after = Some(next);
            }
            _ => self.query = None,
        }
        Ok(keys.into_iter().map(|(key, versions)| whole_key(key, versions)).collect())
    }
}

fn whole_key(key: String, mut versions: Vec<RemoteVersion>) -> RemoteKey {
    if versions.len() > 1 {
        versions.sort_by_cached_key(RemoteVersion::rank);
        // A page may begin with versions that the one before it had. Only their dates tell those without ids apart.
        let mut seen = BTreeSet::new();
        versions.retain(|it| {
            let name = if it.version_id.is_empty() { &it.last_modified } else { &it.version_id };
            seen.insert(name.clone())
        });
    }
    RemoteKey { key, versions }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The id is the second of its date. The latest version has the id 1, as after a clock was set back.
    fn page(rows: &[(&str, u8)], marker: Option<&str>) -> RemotePage {
        let versions = rows.iter().map(|(key, id)| RemoteVersion {
            key: (*key).to_owned(),
            version_id: id.to_string(),
            is_latest: *id == 1,
            last_modified: format!("2026-01-01T00:00:0{id}Z"),
            ..RemoteVersion::default()
        });
        RemotePage {
            versions: versions.collect(),
            next: marker.map(|it| (it.to_owned(), String::new())),
        }
    }

    fn accept(listing: &mut KeyListing, page: RemotePage) -> Vec<String> {
        let text =
            |it: RemoteKey| it.versions.iter().fold(it.key, |all, it| all + it.version_id.as_str());
        listing.accept(page).unwrap().into_iter().map(text).collect()
    }

    #[test]
    fn a_key_is_ordered_across_pages() {
        let listing = &mut KeyListing::new(VersionQuery::default());
        assert_eq!(accept(listing, page(&[("b", 2), ("a", 1), ("b", 3)], Some("opaque"))), ["a1"]);
        assert_eq!(accept(listing, page(&[("b", 3), ("c", 1), ("b", 1)], None)), ["b132", "c1"]);
        assert!(listing.query().is_none());
    }

    #[test]
    fn a_server_that_sorts_by_folder_splits_no_key() {
        let listing = &mut KeyListing::new(VersionQuery::default());
        assert!(accept(listing, page(&[("a/", 1), ("a-", 1)], Some("a-"))).is_empty());
        assert_eq!(accept(listing, page(&[("a-", 2)], None)), ["a-12", "a/1"]);
    }

    #[test]
    fn a_page_that_does_not_advance_is_refused() {
        let listing = &mut KeyListing::new(VersionQuery::default());
        accept(listing, page(&[("a", 1)], Some("a")));
        for marker in ["a", ""] {
            assert_eq!(listing.accept(page(&[("a", 2)], Some(marker))), Err(RepeatedPage));
        }
        assert_eq!(accept(listing, page(&[], None)), ["a1"]);
    }
}
