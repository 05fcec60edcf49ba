//! `undercroft meta copy`: moves metadata from one engine to another: here while the store is stopped; a running
//! one is asked to do it.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use clap::Args;
use host::cluster::{AtRest, CLOSE_DEADLINE, Remake, Target, metadata_at_rest};
use host::metadata::MetadataUrl;
use host::metadata::{Store, Wishes, copy_at_rest};
use host::records::tell_moved;
use runtime::Runtime;
use runtime::disk::Disk;
use serde_json::json;
use tenancy::Secret;

use super::moving::{Private, telling};
use super::online::{self, Ask};
use super::place::StorePlace;
use super::{PlainArgs, say_progress, show};

/// `copy`.
#[derive(Debug, Args)]
pub(crate) struct CopyArgs {
    /// Where metadata is: a URL as for --metadata of `serve`, or `local` for the store's own directories.
    #[arg(long, value_name = "URL", value_parser = crate::cli::secret)]
    from: Secret,
    /// Where it is to be: the same. Nothing may be there yet.
    #[arg(long, value_name = "URL", value_parser = crate::cli::secret)]
    to: Secret,
    /// How many replicas are made with `--to local`: 1, 3 or 5. [default: as for a first start]
    #[arg(long, value_name = "N")]
    metadata_replicas: Option<usize>,
    #[command(flatten)]
    plain: PlainArgs,
}

const LOCAL: &str = "local";

fn url(text: &Secret) -> anyhow::Result<Option<MetadataUrl>> {
    match text.expose() {
        LOCAL => Ok(None),
        url => MetadataUrl::parse(url).map(Some),
    }
}

/// Copies, compares, and switches.
pub(super) async fn run(disk: &Arc<dyn Disk>, args: CopyArgs) -> anyhow::Result<()> {
    let (from, to) = (url(&args.from).context("--from")?, url(&args.to).context("--to")?);
    if from.as_ref().map(MetadataUrl::shown) == to.as_ref().map(MetadataUrl::shown) {
        bail!("--from and --to are the same. Nothing was changed");
    }
    let place = args.plain.store.resolve()?;
    let private = |url: &MetadataUrl| Private(url.whole().to_owned());
    let ask = match &to {
        Some(to) => Ask::Move { from: from.as_ref().map(private), to: private(to) },
        None => Ask::Holds,
    };
    match online::ask(&place.meta, &ask, &mut say_progress).await? {
        Some(done) if to.is_some() => {
            return show(args.plain.json, &done, || {
                done["text"].as_str().unwrap_or_default().to_owned()
            });
        }
        Some(_) => bail!("the store is running: stop it first. Nothing was changed"),
        None => {}
    }
    let runtime = Runtime::real();
    let wishes = |url| Wishes { replicas: args.metadata_replicas, url, ..Wishes::default() };
    let (mode, meta) = (&place.mode, &place.meta);
    let source = metadata_at_rest(disk, mode, meta, &wishes(from), runtime.clone()).await?;
    let record = source.record.as_ref().context("the metadata has no record of its cluster")?;
    let cluster = record.id.clone();
    if let Some(to) = &to {
        crate::tables::check_move(&*source.kv(), to).await?;
    }
    let moved = copy_to(disk, &place, &source, &cluster, wishes(to), &runtime).await;
    let closed = source.close().await;
    let (records, aside) = moved?;
    closed?;
    let done = json!({
        "cluster": cluster,
        "records": records,
        "put_aside": shown(&aside),
    });
    show(args.plain.json, &done, || {
        format!(
            "Moved {records} records and compared them. From now on the store starts with its metadata there; the former \
             place was told that it is old, is else as it was, and can be removed once all is well.\n"
        )
    })
}

/// Fills the new place and writes down that it counts; how many records, and what was put aside.
async fn copy_to(
    disk: &Arc<dyn Disk>,
    place: &StorePlace,
    source: &AtRest,
    cluster: &str,
    wishes: Wishes,
    runtime: &Runtime,
) -> anyhow::Result<(u64, Vec<PathBuf>)> {
    let remake = Remake::begin(disk, &place.mode, &place.meta)?;
    remake.check_cluster(cluster)?;
    let target = remake.prepare(cluster, &wishes, runtime).await.context("nothing was changed")?;
    // With an outside source, what is in the directories is of before it was moved there.
    let aside = match &wishes.url {
        None => remake.put_aside(runtime, None)?,
        Some(_) => Vec::new(),
    };
    let records = fill(&remake, source, cluster, target, runtime).await.with_context(|| {
        format!(
            "the metadata was not moved: the old place counts as before. Remove what is in the new one, and try again. \
             Older metadata was renamed: [{}]",
            shown(&aside).join(", ")
        )
    })?;
    let to = wishes.url.as_ref().map_or(LOCAL, MetadataUrl::shown);
    match &source.store {
        Store::Outside(outside, url) => {
            if let Err(error) = tell_moved(outside.kv(), runtime.clone(), to).await {
                eprintln!(
                    "{url} could not be told that it is old: {error:#}. Drop what is there, so that nothing starts on it."
                );
            }
        }
        Store::Single(_) | Store::Replicas(_) => remake.tell_moved(cluster, to),
    }
    Ok((records, aside))
}

async fn fill(
    remake: &Remake<'_>,
    source: &AtRest,
    cluster: &str,
    target: Target,
    runtime: &Runtime,
) -> anyhow::Result<u64> {
    let target = remake.make(cluster, target, runtime).await?;
    let mut telling = telling(runtime, |text| say_progress(&text));
    let mut on_progress = |progress| {
        telling(progress);
        Ok(())
    };
    let copied = copy_at_rest(source.kv(), target.kv(), runtime, &mut on_progress).await;
    let closed = target.close(CLOSE_DEADLINE).await;
    let records = copied?.count;
    closed?;
    remake.mark(cluster, target.engine())?;
    Ok(records)
}

fn shown(paths: &[PathBuf]) -> Vec<String> {
    paths.iter().map(|path| path.display().to_string()).collect()
}
