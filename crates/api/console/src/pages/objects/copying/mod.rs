//! Copies, moves and renames objects, and restores them from a snapshot or from an older version.
//!
//! The script asks [`plan`] for the next pairs of source and target, and sends each pair to [`transfer`]. The server keeps no state
//! between the requests. Three rules keep data safe, whatever the script sends and wherever it stops:
//!
//! * Each write has a condition: that the target is absent, or still is the object that the user agreed to replace. Only the
//!   restore of a version has none, because its purpose is to supersede whatever is current.
//! * A move deletes its source only in the request that saw the copy's ETag, and only if the source's record still has the
//!   revision that this request read before the copy.
//! * No target is its own source, and the plan gives no target that lies in the selection.

mod original;
pub(super) mod plan;
pub(super) mod targets;
pub(super) mod transfer;

use types::BucketName;

use crate::problem::Problem;
use crate::visit::Visit;

/// The buckets of the source and of the target.
#[derive(Clone, Copy)]
struct BucketPair<'a> {
    from: &'a str,
    to: &'a str,
}

impl<'a> BucketPair<'a> {
    /// Only valid names can be compared: a slash would let two spellings name one object.
    fn of(visit: &'a Visit) -> Result<Self, Problem> {
        let from = visit.path.text("bucket");
        let to = visit.form.all("to_bucket").next().unwrap_or(from);
        if [from, to].into_iter().any(|name| BucketName::new(name).is_err()) {
            return Err(Problem::invalid("No bucket can have this name."));
        }
        Ok(Self { from, to })
    }

    fn is_one(self) -> bool {
        self.from == self.to
    }
}
