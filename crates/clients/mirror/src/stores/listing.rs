//! Lists a server's keys, ahead of the reader.
//!
//! A bucket that never had versioning is listed by ListObjectsV2, which every server pages correctly. In any other,
//! that listing checks the listing of versions, and a key on which they disagree is listed again by itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::stream::{self, BoxStream, StreamExt as _};
use s3_client::{KeyListing, Observed, RemoteKey, RemoteVersion, VersionQuery, parse_document};
use serde::Deserialize;
use tokio::sync::mpsc;

use super::server::ServerStore;
use super::{
    KeyAddress, ListedEntry, ListedKey, ListedVersion, NULL_ID, ObjectStore as _, StoreKind,
    StoreSide, UnknownKeys,
};
use crate::details::{VersionDetails, parse_time};
use crate::fault::{FaultKind, MirrorFault, MirrorResult, retry};

const KEYS_AHEAD: usize = 1000;
/// SeaweedFS lists `logs/a` before `logs-old/a`. The keys of a plain S3 are sorted within a window of this size.
const SORTED_KEYS: usize = 10_000;
const LOOKUPS_AT_ONCE: usize = 8;
const SKIPS_KEYS: &str = "the source skips keys between the pages of its listing of versions: all current objects were found, but old versions of deleted keys may be missing";

type EntrySender = mpsc::Sender<MirrorResult<ListedEntry>>;

/// The operation that lists a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum ListingKind {
    #[default]
    Versions,
    Current,
}

pub(super) fn entries(
    server: Arc<ServerStore>,
    from: KeyAddress,
) -> BoxStream<'static, MirrorResult<ListedEntry>> {
    let (sender, mut receiver) = mpsc::channel(KEYS_AHEAD);
    let task = tokio::spawn(async move {
        tokio::select! {
            outcome = Box::pin(send_entries(&server, &from, &sender)) => outcome,
            () = sender.closed() => Ok(()),
        }
    });
    // A panic must not pass for the end of the keys.
    let failure = stream::once(task).filter_map(|ended| async move {
        ended
            .unwrap_or_else(|error| Err(MirrorFault::new(FaultKind::Refused, error)))
            .err()
            .map(Err)
    });
    stream::poll_fn(move |context| receiver.poll_recv(context)).chain(failure).boxed()
}

/// The versions of exactly one key.
pub(super) async fn one_key(
    server: &ServerStore,
    at: &KeyAddress,
) -> MirrorResult<Vec<ListedVersion>> {
    let kind = server.bucket_facts(&at.bucket).listing;
    let first = KeyPages::new(server, at, kind).next().await?;
    let Some(mut found) = first.filter(|it| it.key == at.key) else { return Ok(Vec::new()) };
    if kind == ListingKind::Versions {
        correct_etags(server, at, &mut found.versions).await?;
    }
    Ok(found.versions)
}

async fn send_entries(
    server: &ServerStore,
    from: &KeyAddress,
    sender: &EntrySender,
) -> MirrorResult<()> {
    let started_ns = i128::from(server.clock.now().0) * 1_000_000;
    let versioning = versioning_of(server, &from.bucket).await?;
    if versioning != Observed::Absent {
        let mut versions = KeyPages::new(server, from, ListingKind::Versions).sorted();
        let needs_versions = server.side == StoreSide::Target && server.kind.takes_versions();
        match versions.fill().await {
            Ok(()) => {
                server.begin_listing(&from.bucket, ListingKind::Versions);
                return send_checked(versions, started_ns, sender).await;
            }
            Err(fault) if fault.kind == FaultKind::Unbuilt && versioning.is_unknown() => {}
            Err(fault)
                if fault.kind == FaultKind::Unbuilt
                    || (fault.code == "AccessDenied"
                        && versioning.is_unknown()
                        && !needs_versions) =>
            {
                let cause =
                    format!("old versions may be missing, because they cannot be listed: {fault}");
                send_doubt(server, &from.key, &cause, sender).await;
            }
            Err(fault) => return Err(fault),
        }
    }
    server.begin_listing(&from.bucket, ListingKind::Current);
    let mut current = KeyPages::new(server, from, ListingKind::Current).sorted();
    while let Some(key) = current.next().await? {
        _ = sender.send(Ok(ListedEntry::Key(key))).await;
    }
    Ok(())
}

/// Present if the bucket has versioning, even if suspended.
async fn versioning_of(server: &ServerStore, bucket: &str) -> MirrorResult<Observed<()>> {
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "PascalCase")]
    struct VersioningDocument {
        status: String,
    }
    let setting = retry(&*server.clock, || server.setting(bucket, "versioning")).await?;
    let document = setting.known().ok().flatten().unwrap_or_default();
    Ok(match parse_document::<VersioningDocument>(&document, "VersioningConfiguration") {
        Ok(document) if document.status.is_empty() => Observed::Absent,
        Ok(_) => Observed::Present(()),
        Err(error) => Observed::Unknown(error.to_string()),
    })
}

/// Reports that a source may have old versions that no listing shows. In a plain S3 as the target, they do not count.
async fn send_doubt(server: &ServerStore, prefix: &str, cause: &str, sender: &EntrySender) {
    if server.side == StoreSide::Source {
        let cause = MirrorFault::new(FaultKind::Impossible, cause);
        let unknown = UnknownKeys { prefix: prefix.to_owned(), cause };
        _ = sender.send(Ok(ListedEntry::Unknown(unknown))).await;
    }
}

/// One key in both kinds of listing. At least one has it.
struct KeyViews {
    key: String,
    versions: Vec<ListedVersion>,
    current: Option<ListedVersion>,
}

async fn send_checked(
    versions: KeyPages<'_>,
    started_ns: i128,
    sender: &EntrySender,
) -> MirrorResult<()> {
    let server = versions.server;
    let from = versions.from;
    let current = KeyPages::new(server, from, ListingKind::Current).sorted();
    let mut listings = BothListings { versions, current };
    let mut has_doubted = false;
    loop {
        let mut batch = Vec::new();
        while batch.len() < LOOKUPS_AT_ONCE {
            let Some(views) = listings.next().await? else { break };
            batch.push(views.settle(server, from, started_ns));
        }
        if batch.is_empty() {
            // If it has skipped only deleted keys, the second listing shows nothing.
            if server.is_seaweed && listings.versions.pages > 1 && !has_doubted {
                send_doubt(server, &from.key, SKIPS_KEYS, sender).await;
            }
            return Ok(());
        }
        for SettledKey { listed, was_skipped } in futures::future::try_join_all(batch).await? {
            if was_skipped && !std::mem::replace(&mut has_doubted, true) {
                send_doubt(server, &listed.key, SKIPS_KEYS, sender).await;
            }
            if !listed.versions.is_empty() {
                _ = sender.send(Ok(ListedEntry::Key(listed))).await;
            }
        }
    }
}

struct BothListings<'a> {
    versions: KeyPages<'a>,
    current: KeyPages<'a>,
}

impl BothListings<'_> {
    async fn next(&mut self) -> MirrorResult<Option<KeyViews>> {
        self.versions.fill().await?;
        self.current.fill().await?;
        let firsts = [self.versions.ready.keys().next(), self.current.ready.keys().next()];
        let Some(key) = firsts.into_iter().flatten().min().cloned() else { return Ok(None) };
        Ok(Some(KeyViews {
            versions: self.versions.ready.remove(&key).unwrap_or_default(),
            current: self.current.ready.remove(&key).and_then(|mut it| it.pop()),
            key,
        }))
    }
}

struct SettledKey {
    listed: ListedKey,
    /// Set if the listing of versions lacks it, though it is older than that listing.
    was_skipped: bool,
}

impl KeyViews {
    async fn settle(
        self,
        server: &ServerStore,
        from: &KeyAddress,
        started_ns: i128,
    ) -> MirrorResult<SettledKey> {
        let Self { key, mut versions, current } = self;
        let at = KeyAddress { bucket: from.bucket.clone(), key };
        let is_unlisted = versions.is_empty();
        let latest = versions.first().filter(|it| !it.is_marker);
        if latest.map(|it| &it.etag) == current.as_ref().map(|it| &it.etag) {
            correct_etags(server, &at, versions.get_mut(1..).unwrap_or_default()).await?;
        } else {
            let again = Box::pin(one_key(server, &at)).await?;
            versions = if again.is_empty() { versions } else { again };
        }
        if versions.is_empty() && server.holds(&at, None).await != Observed::Absent {
            // SeaweedFS keeps some folder markers as folders, which have no versions.
            if server.is_seaweed && at.key.ends_with('/') {
                let listed = ListedKey { key: at.key, versions: Vec::from_iter(current) };
                return Ok(SettledKey { listed, was_skipped: false });
            }
            let cause =
                format!("{} lists it as an object, but lists no version of it", server.side);
            let unreadable = Some(Box::new(MirrorFault::new(FaultKind::Damaged, cause)));
            versions.push(ListedVersion { unreadable, ..current.unwrap_or_default() });
        }
        // Undercroft and MinIO take new versions with old dates, so a date proves nothing there.
        let was_skipped = is_unlisted
            && server.kind == StoreKind::S3
            && versions.last().is_some_and(|it| it.date_ns < started_ns);
        Ok(SettledKey { listed: ListedKey { key: at.key, versions }, was_skipped })
    }
}

/// SeaweedFS lists a `null` version with another ETag than it serves.
async fn correct_etags(
    server: &ServerStore,
    at: &KeyAddress,
    versions: &mut [ListedVersion],
) -> MirrorResult<()> {
    for version in versions {
        if server.kind != StoreKind::S3 || version.id != NULL_ID || version.is_marker {
            continue;
        }
        let served = Box::pin(retry(&*server.clock, || server.served_etag(at, version))).await;
        match served {
            Ok(etag) => version.etag = etag,
            Err(fault) if fault.kind == FaultKind::Passing => return Err(fault),
            // The copy names the cause.
            Err(_) => {}
        }
    }
    Ok(())
}

/// The whole keys of one listing.
struct KeyPages<'a> {
    server: &'a ServerStore,
    from: &'a KeyAddress,
    kind: ListingKind,
    listing: KeyListing,
    /// The number of keys that wait behind the next one, to be sorted.
    window: usize,
    pages: u64,
    ready: BTreeMap<String, Vec<ListedVersion>>,
}

impl<'a> KeyPages<'a> {
    fn new(server: &'a ServerStore, from: &'a KeyAddress, kind: ListingKind) -> Self {
        let is_current = kind == ListingKind::Current;
        // A listing that only checks another needs no metadata.
        let is_check = is_current && server.bucket_facts(&from.bucket).listing != kind;
        let listing = KeyListing::new(VersionQuery {
            prefix: from.key.clone(),
            has_metadata: server.kind.takes_versions() && !is_check,
            is_current,
            ..VersionQuery::default()
        });
        Self { server, from, kind, listing, window: 0, pages: 0, ready: BTreeMap::new() }
    }

    fn sorted(self) -> Self {
        Self { window: if self.server.kind == StoreKind::S3 { SORTED_KEYS } else { 0 }, ..self }
    }

    async fn next(&mut self) -> MirrorResult<Option<ListedKey>> {
        self.fill().await?;
        Ok(self.ready.pop_first().map(|(key, versions)| ListedKey { key, versions }))
    }

    async fn fill(&mut self) -> MirrorResult<()> {
        while self.ready.len() <= self.window {
            let Some(query) = self.listing.query().cloned() else { break };
            self.pages += 1;
            for remote in Box::pin(self.page(&query)).await? {
                Box::pin(self.add(remote)).await?;
            }
        }
        Ok(())
    }

    async fn page(&mut self, query: &VersionQuery) -> MirrorResult<Vec<RemoteKey>> {
        let server = self.server;
        let client = server.client(&self.from.bucket);
        let listing = parking_lot::Mutex::new(&mut self.listing);
        let attempt = || async {
            let page = client.list_versions(query).await.map_err(|error| server.fault(error))?;
            listing.lock().accept(page).map_err(|_| {
                let cause = format!("{} repeats a page of its listing", server.side);
                MirrorFault::new(FaultKind::Passing, cause)
            })
        };
        retry(&*server.clock, attempt).await
    }

    async fn add(&mut self, remote: RemoteKey) -> MirrorResult<()> {
        // SeaweedFS cleans a prefix like a path, and then lists other keys too.
        if !remote.key.starts_with(&self.from.key) {
            return Ok(());
        }
        let at = KeyAddress { bucket: self.from.bucket.clone(), key: remote.key };
        let mut versions = self.ready.remove(&at.key).unwrap_or_default();
        let earlier = versions.len();
        for remote in remote.versions {
            let mut version = self.listed(remote, versions.is_empty());
            self.server.mark_hidden_tags(&at, &mut version).await?;
            // A server that leaves the order may list a key twice.
            if versions.iter().take(earlier).all(|it| it.id != version.id) {
                versions.push(version);
            }
        }
        self.ready.insert(at.key, versions);
        Ok(())
    }

    fn listed(&self, remote: RemoteVersion, is_first: bool) -> ListedVersion {
        let details = remote.user_metadata.as_ref().map(|all| {
            let pairs = all.iter().map(|(name, value)| (name.as_str(), value.as_bytes()));
            let tags = ("x-amz-tagging", remote.user_tags.as_bytes());
            Box::new(VersionDetails::of(pairs.chain([tags])))
        });
        let is_plain = self.server.kind == StoreKind::S3;
        let is_latest = is_first && remote.is_latest;
        let has_id = !remote.version_id.is_empty();
        let id = if has_id { remote.version_id } else { NULL_ID.to_owned() };
        let is_read_by_key =
            self.kind == ListingKind::Current || (is_plain && is_latest && id == NULL_ID);
        let unreadable = (is_plain && !has_id && !is_read_by_key).then(|| {
            Box::new(MirrorFault::new(
                FaultKind::Impossible,
                "an old version has no id to read it by",
            ))
        });
        ListedVersion {
            id,
            date_ns: parse_time(&remote.last_modified).unwrap_or_default(),
            is_marker: remote.is_marker,
            size: remote.size,
            etag: remote.etag.trim_matches('"').to_owned(),
            details,
            unreadable,
            is_read_by_key,
            ..ListedVersion::default()
        }
    }
}
