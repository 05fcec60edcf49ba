//! `undercroft meta holds`: what holds collection back.

use std::fmt::Write as _;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use clap::Args;
use host::cluster::metadata_at_rest;
use host::records::commit_alone;
use kv::{Batch, Direction, Entry, Key, Kv, Write as Change};
use objects::schema::Record as _;
use objects::schema::hold::{self, Hold, Orphans, Switch};
use runtime::Runtime;
use runtime::disk::Disk;
use serde_json::{Value, json};
use types::{Revision, UnixMillis};

use super::online::{self, Ask};
use super::{PlainArgs, say_progress, show};

/// Holds in one page.
const PAGE: usize = 256;

/// `holds`.
#[derive(Debug, Args)]
pub(crate) struct HoldsArgs {
    /// Removes this hold: what the backup names and is deleted since may be collected, and the backup then restores
    /// objects whose bytes are gone.
    #[arg(long, value_name = "ID")]
    remove: Option<String>,
    #[command(flatten)]
    plain: PlainArgs,
}

/// Lists or removes.
pub(super) async fn run(disk: &Arc<dyn Disk>, args: HoldsArgs) -> anyhow::Result<()> {
    let (place, json) = (args.plain.store.resolve()?, args.plain.json);
    let ask = match &args.remove {
        Some(id) => Ask::RemoveHold { id: id.clone() },
        None => Ask::Holds,
    };
    let done = match online::ask(&place.meta, &ask, &mut say_progress).await? {
        Some(done) => done,
        None => {
            let runtime = Runtime::real();
            let (mode, meta, wishes) = (&place.mode, &place.meta, &place.wishes);
            let at_rest = metadata_at_rest(disk, mode, meta, wishes, runtime.clone()).await?;
            let done = match &args.remove {
                Some(id) => remove(&at_rest.kv(), id, &runtime).await,
                None => of(&*at_rest.kv(), runtime.clock.now()).await,
            };
            let closed = at_rest.close().await;
            let done = done?;
            closed?;
            done
        }
    };
    show(json, &done, || text(&done))
}

fn text(done: &Value) -> String {
    let mut text = String::new();
    if let Some(id) = done["removed"].as_str() {
        let _ = writeln!(text, "Hold {id} was removed.");
        return text;
    }
    let holds = done["holds"].as_array().cloned().unwrap_or_default();
    if holds.is_empty() {
        text.push_str("Nothing holds collection back.\n");
    }
    for hold in holds {
        let field = |name: &str| hold[name].as_str().unwrap_or_default().to_owned();
        if let Some(why) = hold["unreadable"].as_str() {
            let _ = writeln!(
                text,
                "{}  unreadable ({why}), and so nothing is collected; if nobody needs it, remove it",
                field("id")
            );
            continue;
        }
        let left = match hold["left_s"].as_u64() {
            Some(0) | None => "has ended by itself".to_owned(),
            Some(seconds) => format!("ends in {} h {} min", seconds / 3600, seconds / 60 % 60),
        };
        let revision = &hold["revision"];
        // Writing to a String does not fail.
        let _ = writeln!(text, "{}  revision {revision}, {left}: {}", field("id"), field("reason"));
    }
    text
}

/// The key of the hold with an id as it is shown. Ids are 16 hexadecimal digits; other names are what somebody has put
/// there who is not this program, and can be removed as well.
pub(super) fn key_of(id: &str) -> anyhow::Result<Key> {
    let wrong = || format!("{id:?} is no hold's id: that is 16 hexadecimal digits");
    kv::control::HOLD.key(&[&id]).with_context(wrong)
}

/// All holds of a store.
pub(super) async fn of(kv: &dyn Kv, now: UnixMillis) -> anyhow::Result<Value> {
    let mut holds = Vec::new();
    let mut range = Some(hold::range());
    while let Some(rest) = range.take() {
        let page = kv.scan(&rest, PAGE, Direction::Forward).await?;
        for entry in &page.entries {
            holds.push(shown(entry, now));
        }
        let last = page.entries.last().filter(|_| page.more);
        range = last.and_then(|last| rest.starting_at(last.key.successor()));
    }
    Ok(json!({ "holds": holds }))
}

fn shown(entry: &Entry, now: UnixMillis) -> Value {
    let key = entry.key.as_bytes();
    let name = key.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
    let id = String::from_utf8_lossy(name);
    let hold = match (hold::parse_key(key), Hold::decode(&entry.value)) {
        (Some(_), Ok(hold)) => hold,
        (Some(_), Err(error)) => return json!({ "id": id, "unreadable": error.to_string() }),
        (None, _) => return json!({ "id": id, "unreadable": "its key is malformed" }),
    };
    json!({
        "id": id,
        "reason": hold.reason,
        "revision": hold.revision.0,
        "created_at_ms": hold.created_at_ms.0,
        "until_ms": hold.until_ms.0,
        "left_s": hold.until_ms.0.saturating_sub(now.0) / 1000,
    })
}

/// Until when a hold of a backup stands that ends now.
pub(super) fn until(runtime: &Runtime, retain_s: u64) -> UnixMillis {
    UnixMillis(runtime.clock.now().0.saturating_add(retain_s.saturating_mul(1000)))
}

/// Until when a hold stands while its backup is being made, which takes a day at most: if that is cut short, it ends by
/// itself all the same.
pub(super) fn until_at_most(runtime: &Runtime, retain_s: u64) -> UnixMillis {
    const DAY_S: u64 = 24 * 3600;
    until(runtime, retain_s.saturating_add(DAY_S))
}

/// The backup is there, and its hold has not got its end.
pub(super) const STANDS_ON: &str =
    "the backup was made, but its hold may end up to a day late: see `undercroft meta holds`";

/// Gives a hold of a store that is not running another end.
pub(super) async fn end_at(
    kv: &Arc<dyn Kv>,
    id: u64,
    until: UnixMillis,
    runtime: &Runtime,
) -> anyhow::Result<()> {
    let found = kv.get(&hold::key(id)).await?.context("the hold has gone")?;
    let hold = Hold { until_ms: until, ..Hold::decode(&found.value)? };
    let mut batch = Batch::default();
    batch.unchanged(hold::key(id), Some(found.revision)).put(hold::key(id), hold.encode());
    commit_alone(kv.clone(), runtime.clone(), batch).await.map(drop)
}

/// Puts a hold into a store that is not running.
pub(super) async fn put(
    kv: &Arc<dyn Kv>,
    reason: String,
    until: UnixMillis,
    runtime: &Runtime,
) -> anyhow::Result<u64> {
    let id = runtime.entropy.nonzero_u64();
    let (revision, now) = (kv.revision().await?, runtime.clock.now());
    let hold = Hold { v: 1, revision, reason, created_at_ms: now, until_ms: until, session: None };
    let mut batch = Batch::default();
    batch.unchanged(hold::key(id), None).put(hold::key(id), hold.encode());
    commit_alone(kv.clone(), runtime.clone(), batch).await?;
    Ok(id)
}

/// Lets no shard be collected as an orphan until `undercroft meta reconcile` has shown what there is, and somebody has
/// agreed: for records that are older than what is on the drives.
pub(super) async fn keep_orphans(
    kv: &Arc<dyn Kv>,
    reason: &str,
    runtime: &Runtime,
) -> anyhow::Result<Revision> {
    let switch = Switch { v: 1, orphans: Orphans::Off, reason: reason.to_owned() };
    let found = kv.get(&hold::switch_key()).await?;
    let mut batch = Batch::default();
    batch.unchanged(hold::switch_key(), found.map(|found| found.revision));
    batch.put(hold::switch_key(), switch.encode());
    commit_alone(kv.clone(), runtime.clone(), batch).await
}

/// Removes a hold from a store that is not running.
pub(super) async fn remove(kv: &Arc<dyn Kv>, id: &str, runtime: &Runtime) -> anyhow::Result<Value> {
    let key = key_of(id)?;
    if kv.get(&key).await?.is_none() {
        bail!("there is no hold {id}; undercroft meta holds lists them");
    }
    let mut batch = Batch::default();
    batch.write(Change::Delete(key));
    commit_alone(kv.clone(), runtime.clone(), batch).await.context("the hold may still stand")?;
    Ok(json!({ "removed": id }))
}

#[cfg(test)]
mod tests {
    use kv::lsm::{Lsm, LsmOptions};

    use super::*;

    #[tokio::test]
    async fn what_cannot_be_read_is_listed_and_can_be_removed() {
        let (dir, runtime) = (tempfile::tempdir().expect("a directory"), Runtime::real());
        let store = Lsm::open(dir.path(), runtime.clone(), LsmOptions::default()).expect("opens");
        let kv: Arc<dyn Kv> = store;
        let whole = put(&kv, "a backup".to_owned(), UnixMillis(9), &runtime).await.expect("put");
        let (newer, strange) = ("00000000000000ff", "mine");
        for name in [newer, strange] {
            let mut batch = Batch::default();
            batch.put(key_of(name).expect("a key"), r#"{"v":2}"#);
            commit_alone(kv.clone(), runtime.clone(), batch).await.expect("committed");
        }
        let listed = of(&*kv, UnixMillis(0)).await.expect("lists");
        let unreadable = |id: &str| {
            let holds = listed["holds"].as_array().expect("holds");
            let found = holds.iter().find(|hold| hold["id"] == id).expect("is listed");
            !found["unreadable"].is_null()
        };
        let whole = format!("{whole:016x}");
        assert_eq!([newer, strange, &whole].map(unreadable), [true, true, false]);
        assert!(text(&listed).contains("mine  unreadable"), "{}", text(&listed));
        for id in [newer, strange, &whole] {
            remove(&kv, id, &runtime).await.expect("removed");
            assert!(remove(&kv, id, &runtime).await.is_err());
        }
        assert_eq!(of(&*kv, UnixMillis(0)).await.expect("lists")["holds"], json!([]));
        for wrong in ["", "../cluster", "a/b"] {
            assert!(key_of(wrong).is_err(), "{wrong}");
        }
    }
}
