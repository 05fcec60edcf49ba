//! Brings all machines of a cluster over to restored metadata, so that two stores never both acknowledge writes.
//!
//! `meta restore` leaves a *pending* restore on one machine, its origin. Machines exchange the newest restore that they
//! know. A machine that learns of a newer one stops serving and *fences* itself: it promises durably never to open its
//! former store again. The origin makes the restore *active* once the fenced machines prove that the former store can
//! commit nothing. No machine opens the restored store before that.
//!
//! `rules.rs` decides, `exchange.rs` talks to the peers, `origin.rs` is the command's part and `fence.rs` the server's.
//! Not here: the records of machines and drives that changed since the backup (`cluster/restored.rs`).

mod exchange;
mod fence;
mod origin;
mod rules;

pub use fence::{RestoreFence, Superseded};
pub use origin::{RestoreOrigin, answering_machines, answers_at, removed_machines};
