//! Moving the metadata to another engine. This module moves a stopped store; a running one receives [`MoveMetadata`].

use host::cluster::{AtRest, CLOSE_DEADLINE, Remake, Target};
use host::metadata::cluster_move::ClusterMove;
use host::metadata::{MetadataUrl, SessionOwner, Store, Wishes, copy_at_rest};
use host::records::tell_moved;
use kv::{Direction, KeyRange, KvError, control};
use runtime::Runtime;
use serde::Serialize;

use super::error::{MetadataError, Outcome as _};
use super::live_move::{MoveMetadata, MovedLive, check_target, copy_progress};
use super::{displayed, require_stopped};
use crate::SecretUrl;
use crate::operation::Progress;
use crate::place::StorePlace;
use crate::transport::client;

/// The name of the store's own directories as a location.
const LOCAL: &str = "local";

/// Metadata that has moved.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub enum CopySummary {
    /// The server moved it while it served.
    Live(MovedLive),
    /// The store was stopped.
    AtRest(CopiedAtRest),
    /// Another machine had moved it, and this one has followed.
    Followed {
        /// The location that counts now.
        followed_to: String,
    },
}

/// The moved metadata of a stopped store.
#[derive(Debug, Serialize)]
pub struct CopiedAtRest {
    /// The cluster's id.
    pub cluster: String,
    /// The number of records.
    pub records: u64,
    /// The new names of directories with older metadata.
    pub put_aside: Vec<String>,
}

/// Parses a URL of an outside store, or `local` (`None`) for the store's own directories.
///
/// # Errors
/// When the URL is malformed.
pub fn parse_location(text: &str) -> Result<Option<MetadataUrl>, MetadataError> {
    Ok((text != LOCAL).then(|| MetadataUrl::parse(text)).transpose()?)
}

/// Copies the metadata, compares the copy and switches to it. `None` stands for the store's own directories, which as a target get `replicas` replicas and need a stopped store.
///
/// # Errors
/// [`MetadataError`]; its message says which location is valid.
pub async fn copy(
    place: &StorePlace,
    from: Option<MetadataUrl>,
    to: Option<MetadataUrl>,
    replicas: Option<usize>,
    progress: &Progress,
) -> Result<CopySummary, MetadataError> {
    if from.as_ref().map(MetadataUrl::shown) == to.as_ref().map(MetadataUrl::shown) {
        return Err(MetadataError::SameLocation);
    }
    if let Some(to) = &to {
        let secret = |url: &MetadataUrl| SecretUrl(url.whole().to_owned());
        let request = MoveMetadata { from: from.as_ref().map(secret), to: secret(to) };
        if let Some(moved) = client::call(&place.meta, &request, progress).await? {
            return Ok(CopySummary::Live(moved));
        }
    } else {
        require_stopped(place).await?;
    }
    let remake = Remake::begin(&place.disk, &place.mode, &place.meta)?;
    if let Some(url) = to.as_ref().or(from.as_ref())
        && remake.follow_move(url, to.is_some(), &place.runtime).await?
    {
        return Ok(CopySummary::Followed {
            followed_to: to.as_ref().map_or(LOCAL, MetadataUrl::shown).to_owned(),
        });
    }
    drop(remake);
    let wishes = |url| Wishes { replicas, url, ..Wishes::default() };
    let source = place.open_as(&wishes(from)).await?;
    let copied = copy_stopped(place, &source, &wishes(to), progress).await;
    let closed = source.close().await;
    let copied = copied?;
    closed?;
    Ok(CopySummary::AtRest(copied))
}

async fn copy_stopped(
    place: &StorePlace,
    source: &AtRest,
    wishes: &Wishes,
    progress: &Progress,
) -> Result<CopiedAtRest, MetadataError> {
    let runtime = &place.runtime;
    let cluster = source.record.as_ref().ok_or(MetadataError::NoClusterRecord)?.id.clone();
    if let Some(to) = &wishes.url {
        check_target(&*source.kv(), to).await?;
    }
    let remake = Remake::lock_drives(&place.disk, &place.mode, &place.meta)?;
    remake.check_cluster(&cluster)?;
    let is_node = require_alone(source).await?;
    let mut target =
        remake.prepare(&cluster, wishes, runtime).await.or_outcome("nothing was changed")?;
    if let Target::Local { is_shared, .. } = &mut target {
        *is_shared = is_node;
    }
    // With a local target, the directories hold metadata from before the move to the source.
    let put_aside = match &wishes.url {
        None => displayed(&remake.put_aside(runtime, None)?),
        Some(_) => Vec::new(),
    };
    let records = fill(&remake, (source, is_node), &cluster, target, runtime, progress).await.or_outcome(format!(
        "the metadata was not moved: the old place counts as before. Remove what is in the new one, and try again. Older \
         metadata was renamed: [{}]",
        put_aside.join(", ")
    ))?;
    let to = wishes.url.as_ref().map_or(LOCAL, MetadataUrl::shown);
    match &source.store {
        Store::Outside(outside, url) => {
            if let Err(error) = tell_moved(outside.kv(), runtime.clone(), to).await {
                let error = anyhow::Error::from(error);
                progress(&format!(
                    "{url} could not be marked as old: {error:#}. Drop what is there, so that nothing starts on it."
                ));
            }
        }
        Store::Single(_) | Store::Replicas(_) => remake.tell_moved(&cluster, to),
    }
    Ok(CopiedAtRest { cluster, records, put_aside })
}

/// Refuses a store that other machines may still write. Returns whether its machines are nodes.
async fn require_alone(source: &AtRest) -> Result<bool, MetadataError> {
    let nodes = KeyRange::prefix(&control::NODE.prefix(&[]).map_err(KvError::from)?);
    let nodes = source.kv().scan(&nodes, 2, Direction::Forward).await?.entries.len();
    if nodes > 1 && membership::version::used(&*source.kv()).await? < 3 {
        return Err(MetadataError::NotFinalized);
    }
    let sessions = source.kv().sessions().await?.into_iter();
    let open = sessions
        .filter(|it| it.ended.is_none() && matches!(SessionOwner::of(it), SessionOwner::Node(_)));
    let open = Vec::from_iter(open.map(|session| session.label));
    if nodes > 1 && !open.is_empty() {
        Err(MetadataError::InUse(open.join("; ")))
    } else {
        Ok(nodes > 0)
    }
}

/// Creates the target, fills it, and marks it as the valid store. Returns the number of records.
async fn fill(
    remake: &Remake<'_>,
    (source, is_node): (&AtRest, bool),
    cluster: &str,
    target: Target,
    runtime: &Runtime,
    progress: &Progress,
) -> Result<u64, MetadataError> {
    let target = remake.make(cluster, target, runtime).await?;
    let mut report = copy_progress(runtime, progress);
    let mut on_progress = |step| {
        report(step);
        Ok(())
    };
    let copied = copy_at_rest(source.kv(), target.kv(), runtime, &mut on_progress).await;
    // An older program does not know the record.
    let is_told = is_node && copied.is_ok() && membership::version::used(&*source.kv()).await? >= 3;
    let record = ClusterMove::new(&source.store.engine(), &target.engine()).filter(|_| is_told);
    let told = match record {
        Some(record) => record.commit_at_rest(source.kv(), target.kv(), runtime).await,
        None => Ok(()),
    };
    let closed = target.close(CLOSE_DEADLINE).await;
    let records = copied?.count;
    told.and(closed)?;
    remake.mark(cluster, target.engine())?;
    Ok(records)
}
