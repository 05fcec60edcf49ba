//! Keeps the buckets of a standby site equal to those of its primary.
//!
//! The primary sends *state*. An entry of a bucket's feed only names a *slot*, which is a key and the name of a version, and
//! the sender then sends the version that has the name now, or that none has it. A comparison of both sites opens slots in
//! the same way: it makes the first copy, closes a gap in the feed, and verifies each bucket once a day. A slot can be sent
//! any number of times, so nothing but a cursor and a few notes is stored.
//!
//! | word | meaning |
//! |---|---|
//! | line | the calls to the standby, with their budgets of bytes |
//! | survey | one reading of all buckets of the primary |
//! | sighting | the end of a bucket's feed and its settings in one survey; the standby is complete at its time once it has both |
//! | ticket | the standby's revision at a listing of its buckets; it lets no late call create a bucket that is gone |
//! | carriage | the way of a slot's bytes: in the call, or in a transfer before it |
//! | notes | what is stored with a bucket's cursor: its comparison, and its failed slots |
//! | window | the number of slots that a bucket may have open |
//!
//! | module | contents |
//! |---|---|
//! | `part` | the trait of the pair; `left_behind` names what is never sent |
//! | `sender` | one step over all buckets; it starts a `round` for each that has work |
//! | `backlog` | a bucket's open slots, and what is stored of them |
//! | `comparison`, `delivery`, `transfer` | open slots; send them; send the bytes of large versions |
//! | `search` | examines a site's bytes, and sums up the pages of that |
//! | `losses`, `healing` | send again what the standby has lost; fetch what the primary has lost |
//! | `last_copies` | has the standby keep the unreadable versions of a deleted bucket |
//! | `restrictions` | keeps a call from overtaking its tenant's public access block |
//! | `line`, `wire`, `receiver` | make the calls; their messages; answer them |
//!
//! Not here: what a call does to the standby's records, and why a late one undoes nothing (`objects/src/site`).

mod backlog;
mod comparison;
mod delivery;
mod fault;
mod healing;
mod last_copies;
mod left_behind;
mod line;
mod losses;
mod part;
mod receiver;
mod restrictions;
mod round;
mod search;
mod sender;
#[cfg(test)]
mod tests;
mod transfer;
mod tuning;
mod wire;

pub use part::BucketsPart;
