//! Keeps removed drives out of a start. Their directories may still be among `--data`: with the old disk, or as an empty
//! mount point that would fill the file system above it. Only `drive add` admits either again.

use placement::{Layout, RemovedDrive};
use types::NodeId;

use super::survey::Seen;

/// Splits what this `node` has `seen` into the places that count, and a note for each of the others.
pub(super) fn leave_out(
    layout: &Layout,
    node: Option<NodeId>,
    mut seen: Vec<Seen>,
) -> (Vec<Seen>, Vec<String>) {
    let mut notes = Vec::new();
    // A store without any drive cannot start, so it could not run `drive add` either.
    if !layout.drives.is_empty() {
        seen.retain(|seen| {
            let Some(RemovedDrive { id, .. }) = removed_at(layout, node, seen) else { return true };
            let path = seen.slot.path.display();
            notes.push(format!(
                "Drive {id} was removed, so {path} is not used: take it out of --data, or run \
                 `undercroft drive add {path}` to use it again."
            ));
            false
        });
    }
    (seen, notes)
}

fn removed_at<'a>(
    layout: &'a Layout,
    node: Option<NodeId>,
    seen: &Seen,
) -> Option<&'a RemovedDrive> {
    let is_here =
        |of: NodeId, hint: &str| node.is_none_or(|node| node == of) && hint == seen.slot.hint;
    let mut removed = layout.removed.iter().rev();
    match seen.identity() {
        Some(identity) => removed.find(|drive| drive.id == identity.drive),
        None if layout.drives.iter().any(|drive| is_here(drive.node, &drive.path_hint)) => None,
        None => removed.find(|drive| is_here(drive.node, &drive.path_hint)),
    }
}
