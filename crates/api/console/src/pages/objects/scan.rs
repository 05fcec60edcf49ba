//! Searches, sorts and pages a folder, in steps of bounded work and memory.
//!
//! S3 lists only forwards and by key. Any other page is the [`PAGE_ROWS`] rows nearest to a boundary, which is a row of the neighbouring
//! page. A step reads some listings and returns its own nearest rows, and the script merges the steps. The server keeps no state.

use std::collections::BTreeMap;

use serde::Serialize;
use types::hex;
use types::limits::LIST_PAGE_MAX_KEYS;

use super::listing::{KeyRange, ListPosition, ListedEntry, ListedPage};
use super::names;
use crate::faces::FaceClient;
use crate::fields::Fields;
use crate::problem::Problem;

pub(super) const PAGE_ROWS: usize = 100;

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum SortColumn {
    Name,
    Size,
    Date,
}

/// The place of a row in the ascending order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct RowRank {
    /// The size or date, as text of a fixed width. Empty in the order of names.
    value: String,
    key: String,
}

/// The page that a URL asks for.
#[derive(Serialize)]
pub(super) struct ListQuery<'a> {
    #[serde(skip)]
    bucket: &'a str,
    prefix: &'a str,
    snapshot: &'a str,
    /// The text that a name must contain, as it was typed.
    find: &'a str,
    column: SortColumn,
    is_descending: bool,
    shows_deleted: bool,
    /// The page lies after this row, or before it.
    #[serde(skip)]
    boundary: Option<RowRank>,
    is_backwards: bool,
}

/// The sums of the steps so far.
#[derive(Default, Serialize)]
pub(super) struct ScanProgress {
    /// The last key that was read.
    pub(super) after: String,
    pub(super) keys: usize,
    /// The rows on the page's side of the boundary.
    pub(super) matches: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
enum ScanState {
    /// The unread keys may change the page.
    Partial,
    /// Keys are unread, but none of them belongs on this page.
    Settled,
    Complete,
}

#[derive(Serialize)]
pub(super) struct ScanStep {
    /// In the order of the page.
    rows: Vec<ListRow>,
    state: ScanState,
    has_boundary: bool,
    #[serde(flatten)]
    progress: ScanProgress,
}

#[derive(Serialize)]
struct ListRow {
    name: String,
    /// The path from the page's folder to a row that a search found below it.
    place: String,
    icon: &'static str,
    is_folder: bool,
    is_deleted: bool,
    /// [`RowRank::value`].
    value: String,
    /// The whole rank in ASCII, which scripts compare as Rust does.
    rank: String,
    #[serde(flatten)]
    entry: ListedEntry,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RowKind {
    Object,
    Folder,
    DeletedFolder,
}

/// An object or folder that becomes a row if it stays among the nearest.
struct ScanHit {
    entry: ListedEntry,
    kind: RowKind,
}

impl ScanHit {
    fn object(entry: ListedEntry) -> Self {
        Self { entry, kind: RowKind::Object }
    }

    fn folder(key: String, kind: RowKind) -> Self {
        Self { entry: ListedEntry { key, ..ListedEntry::default() }, kind }
    }
}

impl<'a> ListQuery<'a> {
    pub(super) fn new(bucket: &'a str, query: &'a Fields) -> Self {
        let snapshot = query.text("snapshot");
        let is_backwards = !query.text("before").is_empty();
        let key = query.text(if is_backwards { "before" } else { "after" }).to_owned();
        let boundary = RowRank { value: query.text("at").to_owned(), key };
        Self {
            bucket,
            prefix: query.text("prefix"),
            snapshot,
            find: query.text("find"),
            column: match query.text("sort") {
                "size" => SortColumn::Size,
                "date" => SortColumn::Date,
                _ => SortColumn::Name,
            },
            is_descending: query.text("order") == "desc",
            shows_deleted: query.is_checked("deleted") && snapshot.is_empty(),
            boundary: Some(boundary).filter(|boundary| !boundary.key.is_empty()),
            is_backwards,
        }
    }

    /// Goes on from `progress` with at most `listings` pages of S3.
    pub(super) async fn step(
        &self,
        client: &FaceClient,
        mut progress: ScanProgress,
        listings: usize,
    ) -> Result<ScanStep, Problem> {
        if progress.after.is_empty()
            && self.follows_the_keys()
            && let Some(boundary) = &self.boundary
        {
            progress.after.clone_from(&boundary.key);
        }
        let mut nearest = BTreeMap::new();
        let mut state = ScanState::Partial;
        for _ in 0..listings {
            let (page, current_folders) = Box::pin(self.list(client, &progress.after)).await?;
            state = self.take(page, &current_folders, &mut progress, &mut nearest);
            if state != ScanState::Partial {
                break;
            }
        }
        let mut rows: Vec<_> =
            nearest.into_iter().map(|(rank, hit)| self.row(hit, &rank)).collect();
        if self.is_descending {
            rows.reverse();
        }
        Ok(ScanStep { rows, state, has_boundary: self.boundary.is_some(), progress })
    }

    /// Whether the page has the lowest ranks above the boundary, or else the highest below it.
    fn is_upward(&self) -> bool {
        self.is_descending == self.is_backwards
    }

    /// Whether S3 lists the page's rows first.
    fn follows_the_keys(&self) -> bool {
        self.column == SortColumn::Name && self.is_upward()
    }

    /// The next listing, and the folders in its range that have current objects.
    async fn list(
        &self,
        client: &FaceClient,
        after: &str,
    ) -> Result<(ListedPage, Vec<String>), Problem> {
        let is_plain = self.follows_the_keys() && self.find.is_empty() && !self.shows_deleted;
        let range = KeyRange {
            bucket: self.bucket,
            snapshot: self.snapshot,
            prefix: self.prefix,
            delimiter: if self.find.is_empty() { "/" } else { "" },
            after: &ListPosition { key: after.to_owned(), ..ListPosition::default() },
            // The folder's own object makes no row, and one more row proves a next page.
            max_keys: if is_plain { PAGE_ROWS + 2 } else { LIST_PAGE_MAX_KEYS },
        };
        if !self.shows_deleted {
            let page = range.objects(client).await?;
            let folders = page.folders.clone();
            return Ok((page, folders));
        }
        let mut page = range.versions(client).await?;
        page.entries.retain(|entry| entry.is_latest);
        if page.folders.is_empty() {
            return Ok((page, Vec::new()));
        }
        // The current keys are a subset, so their page reaches at least as far as the page of versions.
        Ok((page, range.objects(client).await?.folders))
    }

    /// Adds a listing to the progress and to the nearest rows.
    fn take(
        &self,
        mut page: ListedPage,
        current_folders: &[String],
        progress: &mut ScanProgress,
        nearest: &mut BTreeMap<RowRank, ScanHit>,
    ) -> ScanState {
        let next = page.next.take();
        progress.keys = progress.keys.saturating_add(page.entries.len() + page.folders.len());
        let keep = |hit: ScanHit| {
            let rank = self.rank(&hit.entry, hit.kind);
            if !self.is_past_the_boundary(&rank) {
                return;
            }
            progress.matches = progress.matches.saturating_add(1);
            nearest.insert(rank, hit);
            if nearest.len() > PAGE_ROWS {
                _ = if self.is_upward() { nearest.pop_last() } else { nearest.pop_first() };
            }
        };
        match self.find {
            "" => self.contents(page, current_folders).into_iter().for_each(keep),
            _ => self.search(page.entries, &progress.after, keep),
        }
        let Some(next) = next else { return ScanState::Complete };
        progress.after = next.key;
        let is_settled = match self.column {
            SortColumn::Name if self.is_upward() => progress.matches > PAGE_ROWS,
            SortColumn::Name => self.boundary.as_ref().is_some_and(|it| progress.after >= it.key),
            SortColumn::Size | SortColumn::Date => false,
        };
        if is_settled { ScanState::Settled } else { ScanState::Partial }
    }

    fn folder(&self) -> &str {
        names::split(self.prefix).0
    }

    fn contents(&self, page: ListedPage, current: &[String]) -> Vec<ScanHit> {
        let folders = page.folders.into_iter().map(|key| {
            let is_current = current.binary_search(&key).is_ok();
            let kind = if is_current { RowKind::Folder } else { RowKind::DeletedFolder };
            ScanHit::folder(key, kind)
        });
        // The empty object that stands for this folder is no row of it.
        let is_row = |it: &ListedEntry| it.key != self.folder() || it.size.is_some_and(|n| n > 0);
        let objects = page.entries.into_iter().filter(is_row);
        folders.chain(objects.map(ScanHit::object)).collect()
    }

    /// Reports the objects and folders whose names contain the text. A text with a slash is sought in the paths of objects.
    ///
    /// One key can lie in 500 folders that match, so the hits of a listing must not be collected.
    fn search(&self, entries: Vec<ListedEntry>, after: &str, mut report: impl FnMut(ScanHit)) {
        let wanted = names::folded(self.find);
        let has_text = |text: &str| names::folded(text).contains(&wanted);
        let start = self.folder().len();
        let mut previous = after.to_owned();
        for entry in entries {
            for (slash, _) in entry.key.match_indices('/').filter(|(slash, _)| *slash >= start) {
                let folder = &entry.key[..=slash];
                // Only the first key in a folder reports it, also across steps.
                if !previous.starts_with(folder)
                    && has_text(names::split_name(folder).1.trim_end_matches('/'))
                {
                    report(ScanHit::folder(folder.to_owned(), RowKind::Folder));
                }
            }
            previous.clone_from(&entry.key);
            let name = names::split(&entry.key).1;
            let path = entry.key.get(start..).unwrap_or(name);
            if !name.is_empty() && has_text(if wanted.contains('/') { path } else { name }) {
                report(ScanHit::object(entry));
            }
        }
    }

    fn rank(&self, entry: &ListedEntry, kind: RowKind) -> RowRank {
        let value = match self.column {
            SortColumn::Name => String::new(),
            // Folders have no size or date, and come first in both directions.
            _ if kind != RowKind::Object => String::from(if self.is_descending { "~" } else { "" }),
            SortColumn::Size => format!("{:020}", entry.size.unwrap_or(0)),
            SortColumn::Date => entry.last_modified.clone(),
        };
        RowRank { value, key: entry.key.clone() }
    }

    fn is_past_the_boundary(&self, rank: &RowRank) -> bool {
        let is_past = |boundary| if self.is_upward() { rank > boundary } else { rank < boundary };
        self.boundary.as_ref().is_none_or(is_past)
    }

    fn row(&self, ScanHit { entry, kind }: ScanHit, rank: &RowRank) -> ListRow {
        let is_folder = kind != RowKind::Object;
        let path = entry.key.strip_prefix(self.folder()).unwrap_or(&entry.key);
        let (place, name) = names::split_name(path);
        ListRow {
            name: names::shown(name),
            place: if place.is_empty() { String::new() } else { names::shown(place) },
            icon: if is_folder { "folder" } else { names::icon(name) },
            is_folder,
            is_deleted: if is_folder { kind == RowKind::DeletedFolder } else { entry.is_marker() },
            value: rank.value.clone(),
            rank: format!("{} {}", rank.value, hex::encode(rank.key.as_bytes())),
            entry,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Scans `keys` in listings of two. An object's size is the length of its key.
    fn scan(query: &str, keys: &[&str]) -> (Vec<String>, ScanState, usize) {
        let fields = Fields::parse(query.as_bytes()).expect("a query");
        let query = ListQuery::new("bucket", &fields);
        let mut progress = ScanProgress::default();
        let mut nearest = BTreeMap::new();
        let mut state = ScanState::Partial;
        for chunk in keys.chunks(2) {
            let entry = |key: &&str| ListedEntry {
                key: (*key).to_owned(),
                size: Some(key.len() as u64),
                ..ListedEntry::default()
            };
            let next = chunk.last().filter(|last| Some(*last) != keys.last());
            let next =
                next.map(|key| ListPosition { key: (*key).to_owned(), version: String::new() });
            let page =
                ListedPage { entries: chunk.iter().map(entry).collect(), folders: vec![], next };
            state = query.take(page, &[], &mut progress, &mut nearest);
            assert!(nearest.len() <= PAGE_ROWS);
            if state != ScanState::Partial {
                break;
            }
        }
        (nearest.into_keys().map(|rank| rank.key).collect(), state, progress.matches)
    }

    #[test]
    fn a_search_ignores_case_and_reports_each_folder_once() {
        let keys = ["a/Acme/", "a/Acme/1", "a/Acme/2", "a/INV-ACME.csv", "a/x/ÄCME", "a/x/y/acme"];
        let (found, state, matches) = scan("prefix=a/&find=aCme", &keys);
        assert_eq!(found, ["a/Acme/", "a/INV-ACME.csv", "a/x/y/acme"]);
        assert_eq!((state, matches), (ScanState::Complete, 3));
        assert_eq!(scan("prefix=a/&find=äcme", &keys).0, ["a/x/ÄCME"]);
        assert_eq!(scan("prefix=a/&find=Y/ac", &keys).0, ["a/x/y/acme"]);
        assert_eq!(scan("prefix=a/Acme/&find=acme", &keys[..3]).2, 0);
    }

    #[test]
    fn a_key_in_hundreds_of_matching_folders_leaves_one_page() {
        let key = format!("0/{}x", "a/".repeat(500));
        let (found, _, matches) = scan("find=a&order=desc", &[&key]);
        assert_eq!((found.len(), matches), (PAGE_ROWS, 500));
        assert_eq!(found.last().map(String::as_str), key.strip_suffix('x'));
    }

    #[test]
    fn a_page_has_the_rows_nearest_to_its_boundary() {
        let keys: Vec<_> = (0..400).map(|number| format!("{number:03}")).collect();
        let keys: Vec<_> = keys.iter().map(String::as_str).collect();
        for (query, first, state) in [
            ("", 0, ScanState::Settled),
            ("after=099", 100, ScanState::Settled),
            ("before=250", 150, ScanState::Settled),
            ("order=desc", 300, ScanState::Complete),
            ("order=desc&after=300", 200, ScanState::Settled),
            ("order=desc&before=199", 200, ScanState::Settled),
            ("sort=size&after=099&at=00000000000000000003", 100, ScanState::Complete),
        ] {
            let (found, reached, _) = scan(query, &keys);
            assert_eq!(found, keys[first..first + PAGE_ROWS], "{query}");
            assert_eq!(reached, state, "{query}");
        }
    }
}
