//! Turns a server's pages into whole keys, one page ahead of the reader.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use futures::stream::{self, BoxStream, StreamExt as _};
use s3_client::{RemotePage, RemoteVersion, VersionQuery};
use tokio::sync::mpsc;

use super::server::ServerStore;
use super::{KeyAddress, ListedKey, ListedVersion, NULL_ID};
use crate::details::{VersionDetails, parse_time};
use crate::fault::{FaultKind, MirrorFault, MirrorResult, retry};

const KEYS_AHEAD: usize = 1000;
/// A server that circles through more pages than this goes unnoticed.
const MARKERS_KEPT: usize = 64;

pub(super) fn keys(
    server: Arc<ServerStore>,
    from: KeyAddress,
) -> BoxStream<'static, MirrorResult<ListedKey>> {
    let (sender, mut receiver) = mpsc::channel(KEYS_AHEAD);
    tokio::spawn(async move {
        let outcome = tokio::select! {
            outcome = send_keys(&server, &from, &sender) => outcome,
            () = sender.closed() => Ok(()),
        };
        if let Err(fault) = outcome {
            _ = sender.send(Err(fault)).await;
        }
    });
    stream::poll_fn(move |context| receiver.poll_recv(context)).boxed()
}

async fn send_keys(
    server: &ServerStore,
    from: &KeyAddress,
    sender: &mpsc::Sender<MirrorResult<ListedKey>>,
) -> MirrorResult<()> {
    let mut query = VersionQuery {
        prefix: from.key.clone(),
        has_metadata: server.kind.takes_versions(),
        ..VersionQuery::default()
    };
    let (mut open, mut ids, mut markers) = (None::<ListedKey>, BTreeSet::new(), VecDeque::new());
    loop {
        let page = match retry(&*server.clock, || page(server, from, &query, &markers)).await {
            Err(fault)
                if fault.kind == FaultKind::Unbuilt
                    && !query.is_current
                    && query.after.is_none() =>
            {
                query.is_current = true;
                continue;
            }
            page => page?,
        };
        for mut remote in page.versions {
            let key = std::mem::take(&mut remote.key);
            if let Some(whole) = open.take_if(|it| it.key != key) {
                ids.clear();
                _ = sender.send(Ok(whole)).await;
            }
            // A page may begin with versions that the one before it had.
            let version = Some(listed(remote)).filter(|it| ids.insert(it.id.clone()));
            open.get_or_insert_with(|| ListedKey { key, versions: Vec::new() })
                .versions
                .extend(version);
        }
        let Some(next) = page.next else { break };
        markers.push_front(next.clone());
        markers.truncate(MARKERS_KEPT);
        query.after = Some(next);
    }
    if let Some(last) = open {
        _ = sender.send(Ok(last)).await;
    }
    Ok(())
}

async fn page(
    server: &ServerStore,
    from: &KeyAddress,
    query: &VersionQuery,
    markers: &VecDeque<(String, String)>,
) -> MirrorResult<RemotePage> {
    let page = server
        .client(&from.bucket)
        .list_versions(query)
        .await
        .map_err(|error| server.fault(error))?;
    match &page.next {
        Some(next) if markers.contains(next) || next.0.is_empty() => Err(MirrorFault::new(
            FaultKind::Passing,
            format!("{} repeats a page of its listing", server.side),
        )),
        _ => Ok(page),
    }
}

fn listed(remote: RemoteVersion) -> ListedVersion {
    let details = remote.user_metadata.as_ref().map(|all| {
        let pairs = all.iter().map(|(name, value)| (name.as_str(), value.as_bytes()));
        Box::new(VersionDetails::of(pairs.chain([("x-amz-tagging", remote.user_tags.as_bytes())])))
    });
    ListedVersion {
        date_ns: parse_time(&remote.last_modified).unwrap_or_default(),
        is_marker: remote.is_marker,
        size: remote.size,
        etag: remote.etag.trim_matches('"').to_owned(),
        id: Some(remote.version_id)
            .filter(|id| !id.is_empty())
            .unwrap_or_else(|| NULL_ID.to_owned()),
        details,
        ..ListedVersion::default()
    }
}
