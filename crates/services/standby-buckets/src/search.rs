//! Examines the bytes of this site, and sums up the pages of such a search for operators.

use std::collections::BTreeMap;
use std::time::Duration;

use copy_verdict::{CopyDoubt, CopyVerdict, RepairQueue};
use kv::Key;
use objects::{SearchPosition, UnreadableCopy};
use standby::{CopyExamination, PartError, Shortfall};

use crate::fault::part_error;
use crate::line::Handles;
use crate::wire;

/// The standby begins no further page of a call after this time, or with this many losses.
const CALL_TIME: Duration = Duration::from_secs(1);
const CALL_LOSSES: usize = 1024;
/// Begins a position among all versions. That of a repair task is its key, as in release 0.4.
const VERSIONS_MARK: &[u8] = b"versions:";

/// The sum of a search's pages. The maps have one key as an example for each name of a bucket.
#[derive(Default)]
pub(crate) struct SearchFindings {
    /// `None` until a page has covered something.
    pub(crate) verdict: Option<CopyVerdict>,
    lost: BTreeMap<String, String>,
    offline: BTreeMap<String, String>,
    /// A reason why the search may miss losses, with its remedy.
    doubt: Option<String>,
}

impl SearchFindings {
    pub(crate) fn take(&mut self, reply: &wire::LossesReply) -> Result<(), PartError> {
        for wire::Loss { bucket, key, is_offline, .. } in &reply.losses {
            let examples = if *is_offline { &mut self.offline } else { &mut self.lost };
            examples.entry(bucket.clone()).or_insert_with(|| key.clone());
        }
        self.doubt = self.doubt.take().or(reply.doubt.clone());
        let verdict = match &reply.verdict {
            Some(json) => serde_json::from_slice(json).map_err(|_| wire::malformed("verdict"))?,
            None => Some(self.as_repair_queue().verdict()),
        };
        self.verdict = self.verdict.into_iter().chain(verdict).reduce(CopyVerdict::and);
        Ok(())
    }

    fn as_repair_queue(&self) -> RepairQueue {
        let has_doubt = self.doubt.is_some();
        RepairQueue { lost: self.lost.len(), offline: self.offline.len(), has_doubt }
    }

    pub(crate) fn is_readable(&self) -> bool {
        self.verdict.is_some_and(|verdict| verdict.is_readable())
    }

    /// The findings of several searches, each named once. `obstacle` is a further reason to doubt them.
    pub(crate) fn shortfalls(all: &[&Self], obstacle: Option<&str>) -> Vec<Shortfall> {
        let mut shortfalls = Vec::new();
        let mut add = |examples: BTreeMap<&String, &String>, cause: &str| {
            shortfalls.extend(examples.into_iter().map(|(bucket, key)| Shortfall {
                what: "bytes of objects".to_owned(),
                place: format!("bucket {bucket}, such as the key {key:?}"),
                count: None,
                cause: cause.to_owned(),
            }));
        };
        add(
            all.iter().flat_map(|it| &it.lost).collect(),
            "the standby's drives have lost them, so they cannot be read until the primary has sent them again",
        );
        let offline = all.iter().flat_map(|it| &it.offline);
        add(offline.collect(), "their drives at the standby are offline");
        let doubt = all.iter().find_map(|it| it.doubt.as_deref()).or(obstacle);
        shortfalls.extend(doubt.map(|cause| Shortfall {
            what: "the check for lost bytes".to_owned(),
            place: "all buckets".to_owned(),
            count: None,
            cause: format!("its result is unknown: {cause}"),
        }));
        shortfalls
    }
}

/// Whether `next` of a reply continues among all versions, because the census has left a doubt.
pub(crate) fn is_among_versions(next: &[u8]) -> bool {
    next.starts_with(VERSIONS_MARK)
}

fn read_position(from: Option<Vec<u8>>) -> Result<SearchPosition, PartError> {
    let Some(from) = from else { return Ok(SearchPosition::START) };
    let position = match from.strip_prefix(VERSIONS_MARK) {
        Some([]) => Some(SearchPosition::Versions(None)),
        Some(text) => {
            str::from_utf8(text).ok().map(|it| SearchPosition::Versions(Some(it.to_owned())))
        }
        None => Key::new(from).ok().map(|key| SearchPosition::Tasks(Some(key))),
    };
    position.ok_or_else(|| wire::malformed("position"))
}

fn position_bytes(position: SearchPosition) -> Vec<u8> {
    match position {
        SearchPosition::Tasks(key) => key.map(|key| key.as_bytes().to_vec()).unwrap_or_default(),
        SearchPosition::Versions(text) => {
            [VERSIONS_MARK, text.unwrap_or_default().as_bytes()].concat()
        }
    }
}

/// The doubts that concern a whole site, with their remedies. Release 0.4 reads only this text.
fn doubt_text(verdict: CopyVerdict) -> Option<&'static str> {
    match verdict.doubt()? {
        CopyDoubt::Recovering => Some(
            "the standby was restored, and has not searched all its drives yet: see `undercroft status` there",
        ),
        CopyDoubt::Uncounted => Some("the standby is counting its shards"),
        CopyDoubt::DamagedRecords => {
            Some("records at the standby are damaged: run `undercroft check` there")
        }
        _ => None,
    }
}

fn loss_of(copy: UnreadableCopy) -> wire::Loss {
    wire::Loss {
        bucket: copy.bucket.to_string(),
        key: copy.key,
        name: copy.name.to_string(),
        identity: copy.identity.get(),
        is_offline: !copy.verdict.is_lost(),
    }
}

/// The standby's answer to one call.
pub(crate) async fn answer(
    handles: &Handles,
    call: wire::LossesCall,
) -> Result<wire::LossesReply, PartError> {
    if call.wants_spot_check {
        handles.engine.spot_check(CALL_TIME).await.map_err(part_error)?;
    }
    let ends_at = handles.now() + CALL_TIME;
    let mut next = Some(read_position(call.from)?);
    let mut reply = wire::LossesReply::default();
    let mut verdict: Option<CopyVerdict> = None;
    while let Some(from) = &next {
        let page = handles.engine.search_site(from).await.map_err(part_error)?;
        let doubt = page.verdict.and_then(doubt_text);
        reply.doubt = reply.doubt.or(doubt.map(str::to_owned));
        // A site that is being recovered doubts every version, for the one reason that it has named.
        let is_recovering = page.verdict.and_then(|it| it.doubt()) == Some(CopyDoubt::Recovering);
        reply.losses.extend(page.versions.into_iter().filter(|_| !is_recovering).map(loss_of));
        verdict = verdict.into_iter().chain(page.verdict).reduce(CopyVerdict::and);
        next = page.next;
        if reply.losses.len() >= CALL_LOSSES || handles.now() >= ends_at {
            break;
        }
    }
    reply.next = next.map(position_bytes);
    reply.verdict = Some(serde_json::to_vec(&verdict).unwrap_or_default());
    Ok(reply)
}

/// A whole search of this site, by the calls that the primary would make.
pub(crate) async fn examine(handles: &Handles) -> Result<CopyExamination, PartError> {
    let began_at = handles.now();
    let mut findings = SearchFindings::default();
    let mut from = None;
    loop {
        let reply = answer(handles, wire::LossesCall { from, wants_spot_check: false }).await?;
        findings.take(&reply)?;
        from = reply.next;
        if from.is_none() {
            let verdict = findings.verdict.unwrap_or(CopyVerdict::unknown(CopyDoubt::NotExamined));
            let verdict = verdict.aged(handles.now().saturating_sub(began_at));
            return Ok(CopyExamination {
                verdict,
                missing: SearchFindings::shortfalls(&[&findings], None),
            });
        }
    }
}
