//! `undercroft meta reconcile`: after a step back of the metadata, what is on the drives and named by no record is shown,
//! and collected once somebody has agreed. Until then it is kept: `restore` sees to that, and `--hold-back` does it for
//! databases that were set back by their own means.

use std::process::ExitCode;
use std::sync::Arc;

use anyhow::bail;
use clap::Args;
use host::cluster::metadata_at_rest;
use runtime::Runtime;
use runtime::disk::Disk;
use serde_json::json;

use super::online::{self, Ask};
use super::{PlainArgs, confirmed, holds, say_progress, show};

/// Nobody has agreed.
const NOT_AGREED: u8 = 1;
/// For people who wonder why orphans are kept.
const SET_BACK: &str = "metadata that was set back to an older state (reconcile --hold-back)";

/// `reconcile`.
#[derive(Debug, Args)]
pub(crate) struct ReconcileArgs {
    /// Agrees to what is shown.
    #[arg(long, conflicts_with = "hold_back")]
    yes: bool,
    /// Shows nothing, and lets nothing be collected that no record names, until reconcile was agreed to. For metadata
    /// that was set back to an older state by other means than `restore`, before the store is started again on it.
    #[arg(long)]
    hold_back: bool,
    #[command(flatten)]
    plain: PlainArgs,
}

/// Reconciles, or makes ready for it.
pub(super) async fn run(disk: &Arc<dyn Disk>, args: ReconcileArgs) -> anyhow::Result<ExitCode> {
    if args.hold_back {
        return hold_back(disk, args.plain).await;
    }
    let (place, json) = (args.plain.store.resolve()?, args.plain.json);
    let look = Ask::Reconcile { settle: None };
    let Some(found) = online::ask(&place.meta, &look, &mut say_progress).await? else {
        bail!(
            "the store is not running. Nothing was changed. Start it, so that its drives can be asked what they hold, \
             and reconcile then. After a restore it collects no orphans until that is done; after metadata was set back \
             by other means, see --hold-back first"
        );
    };
    show(json, &found, || found["text"].as_str().unwrap_or_default().to_owned())?;
    if !args.yes && !confirmed("Collect them, and let orphans be collected again?")? {
        eprintln!("Nothing was changed: what no record names is kept.");
        return Ok(ExitCode::from(NOT_AGREED));
    }
    let settle = Some(found["sessions"].clone());
    let done = online::ask(&place.meta, &Ask::Reconcile { settle }, &mut say_progress).await?;
    if done.is_none() {
        bail!("the server has ended meanwhile. Nothing was changed; start it and reconcile again");
    }
    eprintln!("Agreed: collection takes them from now on.");
    Ok(ExitCode::SUCCESS)
}

async fn hold_back(disk: &Arc<dyn Disk>, args: PlainArgs) -> anyhow::Result<ExitCode> {
    let (place, json) = (args.store.resolve()?, args.json);
    let ask = Ask::KeepOrphans { reason: SET_BACK.to_owned() };
    let done = match online::ask(&place.meta, &ask, &mut say_progress).await? {
        Some(done) => done,
        None => {
            let runtime = Runtime::real();
            let (mode, meta, wishes) = (&place.mode, &place.meta, &place.wishes);
            let at_rest = metadata_at_rest(disk, mode, meta, wishes, runtime.clone()).await?;
            let kept = holds::keep_orphans(&at_rest.kv(), SET_BACK, &runtime).await;
            let closed = at_rest.close().await;
            let revision = kept?;
            closed?;
            json!({ "orphan_collection": "off", "revision": revision.0 })
        }
    };
    show(json, &done, || {
        "What no record names is kept from now on. Next: start the store, run `undercroft meta verify`, and then \
         `undercroft meta reconcile`.\n"
            .to_owned()
    })?;
    Ok(ExitCode::SUCCESS)
}
