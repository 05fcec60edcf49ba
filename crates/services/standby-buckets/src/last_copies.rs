//! Sends the removals of unreadable versions whose bucket was deleted before they had arrived.
//!
//! The standby keeps such a version for good, and a deleted bucket only for a while.

use objects::{BucketSurvey, Evidence, LastCopyNote, SlotChange};
use standby::PartError;
use types::ErrorKind;

use crate::fault::part_error;
use crate::line::Line;
use crate::wire;

/// Must precede all rounds under the ticket of `listed`, because a new bucket of the same name sets the former one aside.
pub(crate) async fn save(
    line: &Line,
    listed: &wire::ListReply,
    survey: &BucketSurvey,
) -> Result<(), PartError> {
    let engine = &line.handles.engine;
    // What cannot be read here is unknown, and not deleted.
    let is_damaged = |name: &str| survey.damaged.iter().any(|damaged| damaged.as_str() == name);
    for note in engine.buckets_with_last_copies().await? {
        if survey.buckets.iter().any(|bucket| bucket.identity() == note.identity) {
            continue;
        }
        match listed.buckets.iter().find(|it| it.identity == note.identity.get()) {
            Some(address) if is_damaged(&address.name) => continue,
            Some(address) => send_removals(line, note, address).await?,
            None => {}
        }
        engine.forget_last_copies(note.identity).await.map_err(part_error)?;
    }
    Ok(())
}

async fn send_removals(
    line: &Line,
    note: LastCopyNote,
    address: &wire::Address,
) -> Result<(), PartError> {
    let handles = &line.handles;
    let address = wire::Address { as_of: Some(handles.kv.revision().await?.0), ..address.clone() };
    let mut after = None;
    loop {
        let page = handles.engine.unreadable_removals(note, after).await.map_err(part_error)?;
        let mut slots = Vec::new();
        for (key, name) in page.slots {
            slots.push(wire::Slot::new(&SlotChange {
                key: wire::object_key(&key)?,
                name,
                version: None,
                source: None,
                evidence: Evidence::Witnessed,
                is_reported_lost: false,
                is_last_copy: true,
            }));
        }
        if !slots.is_empty() {
            let call =
                wire::ApplyCall { address: address.clone(), slots, restrictions: Vec::new() };
            let reply: wire::ApplyReply = line.call(wire::APPLY, call).await?;
            if let Some(cause) = reply.slots.into_iter().find_map(|slot| slot.failure) {
                let message = format!(
                    "the standby cannot keep a last copy of bucket {}: {cause}",
                    address.name
                );
                return Err(PartError::new(ErrorKind::Unavailable, message));
            }
        }
        after = page.next;
        if after.is_none() {
            return Ok(());
        }
    }
}
