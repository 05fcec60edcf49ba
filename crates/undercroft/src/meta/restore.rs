//! `undercroft meta restore`: metadata from a backup, or a new beginning from one replica. Both are for a store that is
//! stopped, ask before anything is changed, and put aside what was there.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, bail};
use clap::Args;
use host::cluster::{CLOSE_DEADLINE, Remake, Target};
use host::metadata::{Engine, Wishes};
use kv::Kv;
use kv::raft::HistoryId;
use kv::transfer::{Summary, read_record, restore, verify_file};
use objects::schema::Record as _;
use objects::schema::hold::{self, Orphans, Switch};
use placement::Layout;
use runtime::Runtime;
use runtime::disk::Disk;
use serde_json::{Value, json};
use types::Revision;

use super::online::{self, Ask};
use super::place::StorePlace;
use super::{PlainArgs, confirmed, holds, say_progress, show};

/// `restore`.
#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// A backup that `undercroft meta backup` made.
    #[arg(
        value_name = "FILE",
        required_unless_present = "force_from",
        conflicts_with = "force_from"
    )]
    file: Option<PathBuf>,
    /// Instead of a backup: makes a new beginning from this replica, when most replicas are lost for good. What only
    /// the others had is lost, the newest writes that were acknowledged among it.
    #[arg(long, value_name = "REPLICA")]
    force_from: Option<PathBuf>,
    /// How many replicas are made: 1, 3 or 5. [default: as for a first start]
    #[arg(long, value_name = "N", conflicts_with = "force_from")]
    metadata_replicas: Option<usize>,
    /// Agrees to what would be asked.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    plain: PlainArgs,
}

/// Restores.
pub(super) async fn run(disk: &Arc<dyn Disk>, args: RestoreArgs) -> anyhow::Result<()> {
    let RestoreArgs { file, force_from, metadata_replicas, yes, plain } = args;
    let place = plain.store.resolve()?;
    if online::ask(&place.meta, &Ask::Holds, &mut |_| {}).await?.is_some() {
        bail!("the store is running: stop it first. Nothing was changed");
    }
    match (file, force_from) {
        (_, Some(replica)) => force(disk, &place, &replica, yes, plain.json).await,
        (Some(file), None) => {
            let (replicas, url) = (metadata_replicas, place.wishes.url.clone());
            let wishes = Wishes { replicas, url, ..Wishes::default() };
            from_backup(disk, &place, &file, &wishes, yes, plain.json).await
        }
        (None, None) => bail!("give a backup, or --force-from REPLICA"),
    }
}

async fn from_backup(
    disk: &Arc<dyn Disk>,
    place: &StorePlace,
    file: &Path,
    wishes: &Wishes,
    yes: bool,
    is_json: bool,
) -> anyhow::Result<()> {
    let runtime = Runtime::real();
    let summary = verify_file(&**disk, file).context("nothing was changed")?;
    let cluster = summary.header.cluster.clone();
    let remake = Remake::begin(disk, &place.mode, &place.meta)?;
    remake.check_cluster(&cluster).context("the backup is of other drives; nothing was changed")?;
    let concerns = concerns(disk, &remake, file, &summary, wishes)?;
    concerns.iter().for_each(|concern| eprintln!("{concern}"));
    if !concerns.is_empty() && !yes && !confirmed("Restore?")? {
        bail!("nothing was changed");
    }
    let target = remake.prepare(&cluster, wishes, &runtime).await;
    let target = target.context("nothing was changed")?;
    let aside = remake.put_aside(&runtime, None)?;
    let restored = fill(disk, &remake, file, &summary, target, &runtime).await;
    restored.with_context(|| {
        let kept = list(&aside);
        format!(
            "the metadata was not restored; restore it again. What was there is kept under new names: [{kept}]"
        )
    })?;
    let done = json!({
        "cluster": cluster,
        "revision": summary.header.revision.0,
        "records": summary.digest.count,
        "put_aside": shown(&aside),
    });
    show(is_json, &done, || restored_text(&done))
}

/// What a person has to agree to.
fn concerns(
    disk: &Arc<dyn Disk>,
    remake: &Remake<'_>,
    file: &Path,
    summary: &Summary,
    wishes: &Wishes,
) -> anyhow::Result<Vec<String>> {
    let mut concerns = Vec::new();
    let revision = summary.header.revision;
    let in_the_way = list(&remake.in_the_way());
    if !in_the_way.is_empty() {
        concerns.push(format!(
            "There is metadata already: {in_the_way}. It is put aside, and what was written after the backup (revision \
             {revision}) is not in the restored one."
        ));
    }
    let wanted = wishes.url.as_ref().map(|url| url.shown());
    if let Some(url) = remake.outside().filter(|url| Some(*url) != wanted) {
        concerns.push(format!(
            "The store uses the metadata in {url}. It is left as it is and not used any more, and what was written after \
             the backup (revision {revision}) is not in the restored one."
        ));
    }
    let layout = kv::control::LAYOUT.key(&[]).context("a control key is malformed")?;
    let layout = read_record(&**disk, file, &layout).context("nothing was changed")?;
    let layout: Option<Layout> =
        layout.map(|layout| serde_json::from_slice(&layout)).transpose().context(
            "the backup's record of the drives cannot be understood. Nothing was changed",
        )?;
    let missing = layout.map(|layout| remake.missing(&layout)).unwrap_or_default();
    if !missing.is_empty() {
        concerns.push(format!(
            "The backup is of more drives than were found: {} are missing. The metadata gets fewer replicas, or none, \
             without them, and what they have of old metadata is not put aside, so a later start with them is refused \
             until that is removed. Mount or name them first, unless they are lost.",
            missing.join(", ")
        ));
    }
    Ok(concerns)
}

/// Makes the store, fills it, and writes down that it counts.
async fn fill(
    disk: &Arc<dyn Disk>,
    remake: &Remake<'_>,
    file: &Path,
    summary: &Summary,
    target: Target,
    runtime: &Runtime,
) -> anyhow::Result<()> {
    let cluster = &summary.header.cluster;
    let store = remake.make(cluster, target, runtime).await?;
    let mut said = |text: &str| say_progress(text);
    let mut progress = online::telling("restore", runtime, &mut said);
    let switch = Switch {
        v: 1,
        orphans: Orphans::Off,
        reason: format!("restored from a backup as of revision {}", summary.header.revision),
    };
    let on_top = vec![(hold::switch_key(), switch.encode())];
    let restored = restore(&**disk, file, &*store.kv(), on_top, &mut progress).await;
    let closed = store.close(CLOSE_DEADLINE).await;
    restored?;
    closed?;
    remake.mark(cluster, store.engine())
}

fn restored_text(done: &Value) -> String {
    let mut text = format!(
        "Restored {} records as of revision {}, and compared them with the backup.\n",
        done["records"], done["revision"]
    );
    for path in done["put_aside"].as_array().into_iter().flatten() {
        text += &format!("Put aside: {}\n", path.as_str().unwrap_or_default());
    }
    text + "Next: start the store and run `undercroft meta verify`. Shards of what was written after the backup are kept \
            until `undercroft meta reconcile` has shown them and you have agreed.\n"
}

async fn force(
    disk: &Arc<dyn Disk>,
    place: &StorePlace,
    replica: &Path,
    yes: bool,
    is_json: bool,
) -> anyhow::Result<()> {
    let runtime = Runtime::real();
    let remake = Remake::begin(disk, &place.mode, &place.meta)?;
    let dir = remake.replica(replica)?;
    eprintln!(
        "This makes the replica in {} the only one that counts. A write is acknowledged when most replicas have it, and \
         this one may lack the newest: objects that were written or deleted last may be missing or there again, and \
         what it does not know of is not found again. Do this only when the missing replicas are lost for good; as \
         long as most of them may come back, bring them back instead. The others are put aside.",
        dir.display()
    );
    if let Some(to) = remake.moved(&dir).or_else(|| remake.outside()) {
        eprintln!(
            "Its records were moved to {to} once: what was written since is not in it, and is not used any more."
        );
    }
    if !yes && !confirmed("Go on?")? {
        bail!("nothing was changed");
    }
    let aside = remake.put_aside(&runtime, Some(&dir))?;
    let cluster = remake.cluster().unwrap_or_default().to_owned();
    // Until collection is off, nothing may start on it.
    let begun = remake.mark(&cluster, Engine::BeginningAgain);
    let forced = match begun {
        Ok(()) => remake.force_from(&dir, &runtime).await,
        Err(error) => Err(error),
    };
    let history = match forced {
        Ok((history, _)) => history,
        Err(error) => {
            // What failed is what a person must hear of; without this they are told to do the same again.
            let _ = remake.unmark();
            return Err(error).with_context(|| {
                format!("nothing was made anew. The other replicas were renamed; undo that if you need them: [{}]", list(&aside))
            });
        }
    };
    let revision = keep_orphans(&remake, &dir, history, &runtime).await.with_context(|| {
        format!("it has not come to its end: carry out the same command again. The other replicas were renamed: [{}]", list(&aside))
    })?;
    remake.unmove(&dir)?;
    remake.mark(&cluster, Engine::Replicas(history))?;
    let done = json!({
        "replica": dir.display().to_string(),
        "revision": revision.0,
        "put_aside": shown(&aside),
    });
    show(is_json, &done, || {
        let mut text = format!("{} counts now, at revision {revision}.\n", dir.display());
        for path in &aside {
            text += &format!("Put aside: {}\n", path.display());
        }
        text + "Next: start the store. It makes the other replicas anew; then run `undercroft meta verify`. Shards of what \
                the replica does not know of are kept until `undercroft meta reconcile` has shown them and you have \
                agreed.\n"
    })
}

/// Shards of what only the others knew look like orphans.
async fn keep_orphans(
    remake: &Remake<'_>,
    dir: &Path,
    history: HistoryId,
    runtime: &Runtime,
) -> anyhow::Result<Revision> {
    let alone = remake.open_alone(dir, history, runtime).await?;
    let kv: Arc<dyn Kv> = alone.clone();
    let reason = format!("a new beginning from the replica in {} alone", dir.display());
    let kept = holds::keep_orphans(&kv, &reason, runtime).await;
    let closed = alone.close(CLOSE_DEADLINE).await;
    let revision = kept?;
    closed?;
    Ok(revision)
}

fn shown(paths: &[PathBuf]) -> Vec<String> {
    paths.iter().map(|path| path.display().to_string()).collect()
}

fn list(paths: &[PathBuf]) -> String {
    shown(paths).join(", ")
}
