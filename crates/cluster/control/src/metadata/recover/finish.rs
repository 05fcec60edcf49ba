//! The second half of a recovery, on the running cluster: objects return from old drives and from replication targets.
//!
//! The servers' workers do the work, and keep their progress in the records. This side only starts them and waits, so a
//! command that is killed loses nothing.

use std::time::Duration;

use membership::nodes::Node;
use serde::{Deserialize, Serialize};

use super::lost::{MissingVersion, OnMissing};
use super::pair::OtherSiteOfPair;
use crate::buckets::link_recovery::LinkCheckResult;
use crate::buckets::links::{FetchLink, LinkInfo, ListLinks};
use crate::handles::Control;
use crate::metadata::error::{MetadataError, Outcome as _};
use crate::metadata::orphans::{self, OrphanCollection};
use crate::metadata::{ShardSearch, outbound};
use crate::operation::{Operation, Progress};
use crate::place::StorePlace;
use crate::transport::client;
use crate::words::counted;

const POLL: Duration = Duration::from_millis(500);
/// The time between two reports of a link's progress.
const REPORT_EVERY: Duration = Duration::from_secs(5);
/// How long the command waits while all unfinished links fail. Their workers go on trying.
const PATIENCE: Duration = Duration::from_secs(30);
/// How long it waits for the other site of a pair to send another lost version. A primary searches every 30 s.
const PAIR_PATIENCE: Duration = Duration::from_secs(45);

/// The rule may have been enabled after the backup.
pub(super) const UNASKED_TARGET: &str = "not asked, because no enabled rule names it. Enable its rule, or do without its versions \
                                         and give --skip-doubtful";

/// Describes a cluster that was restored or recovered.
#[derive(Debug, Serialize, Deserialize)]
pub struct GetRecovery;

/// The reply to [`GetRecovery`].
#[derive(Debug, Serialize, Deserialize)]
pub struct RecoveryStatus {
    /// Whether its metadata was set back, and has not been reconciled since.
    pub is_unreconciled: bool,
    /// Whether repair still waits for the operator's word that all machines have joined.
    pub awaits_machines: bool,
    /// Its machines.
    pub machines: usize,
    /// Its drives.
    pub drives: usize,
    /// The outside addresses to which it sends data, one line each.
    pub targets: Vec<String>,
    /// Set if it is paired.
    #[serde(default)]
    pub other_site: Option<OtherSiteOfPair>,
}

/// Declares that all machines have joined, and waits until their drives are searched for shards. Then it aborts the open
/// uploads that have lost a part.
#[derive(Debug, Serialize, Deserialize)]
pub struct SearchDrives;

/// The reply to [`SearchDrives`].
#[derive(Debug, Serialize, Deserialize)]
pub struct DrivesSearched {
    /// Why the search is incomplete, if it is.
    pub obstacle: Option<String>,
    /// The number of uploads that were aborted.
    pub aborted_uploads: u64,
}

/// Lists a page of the versions whose bytes cannot be read.
#[derive(Debug, Serialize, Deserialize)]
pub struct ListMissing {
    /// The `next` of the page before.
    pub from: Option<String>,
}

/// Notes in the backups of tables whether their files are lost.
#[derive(Debug, Serialize, Deserialize)]
pub struct ExamineTableBackups;

/// The reply to [`ListMissing`]. It may be empty although more pages follow.
#[derive(Debug, Serialize, Deserialize)]
pub struct MissingPage {
    /// The versions.
    pub versions: Vec<MissingVersion>,
    /// The position of the next page.
    pub next: Option<String>,
}

/// Whether a recovery asks the targets for the versions that were written after the backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LaterVersions {
    /// They return.
    Fetch(DoubtfulVersions),
    /// The operator wants the state of the backup.
    Leave,
}

/// What follows from versions that only a target has, and that this site may have deleted. None of them is fetched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DoubtfulVersions {
    /// The recovery is incomplete.
    Report,
    /// The operator does without them.
    Skip,
}

/// The outcome of a recovery.
#[derive(Debug, Default, Serialize)]
pub struct Recovered {
    /// What each replication target has given back, in sentences.
    pub links: Vec<String>,
    /// Why more may return later: a drive or a target that does not answer.
    pub obstacles: Vec<String>,
    /// Versions of the backup whose bytes cannot be read.
    pub missing_versions: u64,
    /// Their size.
    pub missing_bytes: u64,
    /// Multipart uploads that were open at the backup, and have lost a part.
    pub aborted_uploads: u64,
    /// Set if the cluster is paired.
    pub other_site: Option<OtherSiteOfPair>,
}

impl Recovered {
    /// Whether everything was looked for, and found.
    pub fn is_complete(&self) -> bool {
        self.obstacles.is_empty() && self.missing_versions == 0
    }
}

impl Operation for GetRecovery {
    const NAME: &'static str = "get_recovery";
    type Reply = RecoveryStatus;
    type Error = MetadataError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let kv = &*control.kv;
        let nodes = kv::control::read_all::<Node>(kv, kv::control::NODE).await?;
        let members = nodes.iter().filter(|(node, _)| node.state.is_trusted());
        // The engine's copy may still lack the drives of a machine that has just started.
        let layout = host::records::read_layout(kv).await?;
        Ok(RecoveryStatus {
            is_unreconciled: orphans::collection(kv).await != OrphanCollection::On,
            awaits_machines: ShardSearch::new(control).awaits_joining().await?,
            // A server without a node URL has no record.
            machines: members.count().max(1),
            drives: layout.map_or(0, |(layout, _)| layout.drives.len()),
            targets: outbound::in_store(kv).await?,
            other_site: tenancy::site::read(kv).await?.map(|(site, _)| site.into()),
        })
    }
}

impl Operation for SearchDrives {
    const NAME: &'static str = "search_drives";
    type Reply = DrivesSearched;
    type Error = MetadataError;

    async fn run(self, control: &Control, progress: &Progress) -> Result<Self::Reply, Self::Error> {
        let search = ShardSearch::new(control);
        search.end_joining().await?;
        search.finished(progress).await?;
        let obstacle = search.obstacle().await?;
        let aborted_uploads = match obstacle {
            Some(_) => 0,
            None => control.engine.abort_lost_uploads().await?,
        };
        Ok(DrivesSearched { obstacle, aborted_uploads })
    }
}

impl Operation for ListMissing {
    const NAME: &'static str = "list_missing";
    type Reply = MissingPage;
    type Error = MetadataError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let page = control.engine.lost_versions(None, self.from.as_deref()).await?;
        Ok(MissingPage {
            versions: page.versions.iter().map(MissingVersion::judged).collect(),
            next: page.next,
        })
    }
}

impl Operation for ExamineTableBackups {
    const NAME: &'static str = "examine_table_backups";
    type Reply = ();
    type Error = MetadataError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let Some(backups) = &control.table_backups else { return Ok(()) };
        Ok(backups.examine_backups().await.map_err(anyhow::Error::from)?)
    }
}

/// The state of the running cluster; `None` if this machine is stopped.
///
/// # Errors
/// When the server or its metadata does not answer.
pub async fn recovery_status(place: &StorePlace) -> Result<Option<RecoveryStatus>, MetadataError> {
    Ok(client::call(&place.meta, &GetRecovery, &|_| {}).await?)
}

/// Brings back all objects that can return, and tells `on_missing` of the others. It deletes no shard.
///
/// # Errors
/// When the server stops or refuses.
pub async fn finish_recovery(
    place: &StorePlace,
    later: LaterVersions,
    progress: &Progress,
    on_missing: OnMissing<'_>,
) -> Result<Recovered, MetadataError> {
    let finished = async {
        let mut recovered = Recovered::default();
        let searched = ask(place, &SearchDrives, progress).await?;
        recovered.obstacles.extend(searched.obstacle);
        recovered.aborted_uploads = searched.aborted_uploads;
        if let LaterVersions::Fetch(doubtful) = later {
            let mut fetched = fetch_from_targets(place, doubtful, progress).await?;
            // The comparison with a target may meet damage on an old drive after the refill has passed that version.
            if has_unasked_losses(place, progress).await? {
                fetched = fetch_from_targets(place, doubtful, progress).await?;
            }
            recovered.links = fetched.links;
            recovered.obstacles.extend(fetched.obstacles);
        }
        recovered.other_site = ask(place, &GetRecovery, progress).await?.other_site;
        if let Some(other) = &recovered.other_site {
            await_other_site(place, other, progress).await?;
        }
        progress("looking for versions whose bytes are still missing");
        let mut in_doubt = 0;
        let mut count = |version: MissingVersion| {
            in_doubt += u64::from(version.is_in_doubt);
            recovered.missing_versions += 1;
            recovered.missing_bytes += version.bytes;
            on_missing(version)
        };
        list_missing(place, progress, &mut count).await?;
        if in_doubt > 0 {
            recovered.obstacles.push(format!(
                "{} may be intact, on drives that are offline or fail to read. Delete none of them: see `undercroft status`",
                counted(in_doubt, "missing version", "missing versions")
            ));
        }
        ask(place, &ExamineTableBackups, progress).await?;
        Ok::<_, MetadataError>(recovered)
    };
    finished.await.or_outcome(
        "the recovery is not finished, and keeps its progress. Run `undercroft recover` again",
    )
}

async fn ask<O: Operation>(
    place: &StorePlace,
    request: &O,
    progress: &Progress,
) -> Result<O::Reply, MetadataError> {
    client::call(&place.meta, request, progress).await?.ok_or(MetadataError::ServerEnded)
}

/// Whether a bucket lacks bytes although the refill of one of its links has ended without a failure.
async fn has_unasked_losses(
    place: &StorePlace,
    progress: &Progress,
) -> Result<bool, MetadataError> {
    let mut links = ask(place, &ListLinks, progress).await?;
    links.retain(|link| {
        let refill = link.refill.as_ref().filter(|_| !link.is_recovering());
        refill.is_some_and(|refill| refill.unavailable + refill.offline == 0)
    });
    let mut is_found = false;
    if !links.is_empty() {
        let mut note = |version: MissingVersion| {
            is_found |= links.iter().any(|link| link.bucket == version.bucket);
            Ok(())
        };
        list_missing(place, progress, &mut note).await?;
    }
    Ok(is_found)
}

/// The result has only links and obstacles.
async fn fetch_from_targets(
    place: &StorePlace,
    doubtful: DoubtfulVersions,
    progress: &Progress,
) -> Result<Recovered, MetadataError> {
    let clock = &place.runtime.clock;
    let mut recovered = Recovered::default();
    let mut started = Vec::new();
    for link in ask(place, &ListLinks, progress).await? {
        if link.state == "unused" {
            match doubtful {
                DoubtfulVersions::Report => &mut recovered.obstacles,
                DoubtfulVersions::Skip => &mut recovered.links,
            }
            .push(format!("{}: {UNASKED_TARGET}", title(&link)));
            continue;
        }
        let request = FetchLink { bucket: link.bucket.clone(), name: Some(link.name.clone()) };
        ask(place, &request, progress).await?;
        started.push(title(&link));
    }

    let mut reported_at = clock.monotonic();
    let mut worked_at = clock.monotonic();
    let links = loop {
        let mut links = ask(place, &ListLinks, progress).await?;
        links.retain(|link| started.contains(&title(link)));
        let running: Vec<_> = links.iter().filter(|link| link.is_recovering()).collect();
        if running.iter().any(|link| link.recovery_error().is_none()) {
            worked_at = clock.monotonic();
        }
        if running.is_empty() || clock.monotonic() >= worked_at + PATIENCE {
            break links;
        }
        if clock.monotonic() >= reported_at + REPORT_EVERY {
            reported_at = clock.monotonic();
            running.iter().for_each(|link| progress(&summary(link)));
        }
        clock.sleep(POLL).await;
    };

    for link in &links {
        recovered.links.push(summary(link));
        if link.is_recovering() {
            let why = link.recovery_error().unwrap_or("it makes no progress");
            recovered.obstacles.push(format!("{} is not finished: {why}", title(link)));
            continue;
        }
        if let Some(refill) = link.refill.as_ref().filter(|refill| refill.undecided > 0) {
            recovered.obstacles.push(format!(
                "{} has failed to supply {} that it may have: see its health",
                title(link),
                counted(refill.undecided, "version", "versions")
            ));
        }
        let left = match &link.check {
            Some(check) => unfetched_versions(check, doubtful),
            None => vec!["it was changed during the fetch, whose result is unknown".to_owned()],
        };
        recovered.obstacles.extend(left.iter().map(|it| format!("{}: {it}", title(link))));
    }
    Ok(recovered)
}

/// What a complete pass has left at its target.
pub(super) fn unfetched_versions(
    check: &LinkCheckResult,
    doubtful: DoubtfulVersions,
) -> Vec<String> {
    let versions = |count| counted(count, "version", "versions");
    let mut left = Vec::new();
    if check.unfetched > 0 {
        left.push(format!(
            "{} from after the backup could not be fetched: {}",
            versions(check.unfetched),
            check.reasons.join("; ")
        ));
    }
    if check.too_old > 0 && doubtful == DoubtfulVersions::Report {
        left.push(format!(
            "only the target has {}, which this site may have deleted, or never had: {}. Copy what you need with \
             `undercroft mirror`, and give --skip-doubtful",
            versions(check.too_old),
            check.reasons.join("; ")
        ));
    }
    left
}

/// Waits while the other site sends lost versions back. The sites do that by themselves.
async fn await_other_site(
    place: &StorePlace,
    other: &OtherSiteOfPair,
    progress: &Progress,
) -> Result<(), MetadataError> {
    let clock = &place.runtime.clock;
    let mut fewest = u64::MAX;
    let mut worked_at = clock.monotonic();
    loop {
        let mut missing = 0;
        let mut count = |_| {
            missing += 1;
            Ok(())
        };
        list_missing(place, progress, &mut count).await?;
        if missing < fewest {
            fewest = missing;
            worked_at = clock.monotonic();
        }
        if missing == 0 || clock.monotonic() >= worked_at + PAIR_PATIENCE {
            return Ok(());
        }
        let versions = counted(missing, "version", "versions");
        progress(&format!("waiting for the bytes of {versions} from {}", other.url));
        clock.sleep(REPORT_EVERY).await;
    }
}

fn title(link: &LinkInfo) -> String {
    format!("bucket {}, target {}", link.bucket, link.name)
}

fn summary(link: &LinkInfo) -> String {
    let sentences = link.recovery_summary();
    if sentences.is_empty() {
        return format!("{}: no version has come back", title(link));
    }
    sentences.join("; ")
}

async fn list_missing(
    place: &StorePlace,
    progress: &Progress,
    on_missing: OnMissing<'_>,
) -> Result<(), MetadataError> {
    let mut request = ListMissing { from: None };
    loop {
        let page = ask(place, &request, progress).await?;
        page.versions.into_iter().try_for_each(&mut *on_missing)?;
        if page.next.is_none() {
            return Ok(());
        }
        request.from = page.next;
    }
}
