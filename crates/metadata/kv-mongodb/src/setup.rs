//! Finds missing rights and fragile replica sets, for health. It changes no document.

use mongodb::bson::{Document, doc};

use crate::lock::IdleScope;
use crate::rows::claim_id;
use crate::shared::Shared;
use crate::wire::{Fault, Statement, Until};

const NO_MONITOR: &str = "MongoDB's user lacks the role clusterMonitor, so a router that dies in a commit blocks \
    writes for over a minute: grant it";
const NEEDS_MAJORITY: &str = "reads and writes need a majority with data, so a lost member can stop both: use three \
    members with data, and no arbiter";

/// The result of the last inspection.
#[derive(Clone, Default)]
pub(crate) struct SetupFindings {
    pub(crate) warnings: Vec<String>,
    pub(crate) write_refusal: Option<String>,
}

impl Shared {
    /// Renews the findings. One that cannot be checked stays as it was.
    pub(crate) async fn inspect_setup(&self) -> Result<(), Fault> {
        // No claim has a negative rank.
        let nothing = doc! { "_id": claim_id(self.present().lowest()), "r": -1 };
        let update = Statement::update(nothing, doc! { "$set": { "r": -1 } }, false);
        let refusal = denial(self.wire.write_alone("update", vec![update], Until::Taken).await)?;
        self.findings.lock().write_refusal = refusal.map(|why| {
            format!("it takes no writes ({why}): check the role readWrite and any block on writes")
        });

        let warnings = self.setup_warnings().await?;
        let mut findings = self.findings.lock();
        for warning in warnings.iter().filter(|warning| !findings.warnings.contains(warning)) {
            tracing::warn!("{warning}");
        }
        findings.warnings = warnings;
        Ok(())
    }

    async fn setup_warnings(&self) -> Result<Vec<String>, Fault> {
        if !self.wire.is_sharded {
            let hello = self.wire.admin(doc! { "hello": 1 }).await?;
            let has_arbiter = hello.get_array("arbiters").is_ok_and(|all| !all.is_empty());
            let warning = format!("MongoDB's replica set has an arbiter; {NEEDS_MAJORITY}");
            return Ok(Vec::from_iter(has_arbiter.then_some(warning)));
        }
        let shards = self.wire.list("config", doc! { "find": "shards" }).await?;
        let mut warnings = Vec::from_iter(shards.iter().filter_map(shard_warning));
        if denial(self.idle_turns(IdleScope::AllShards).await)?.is_some() {
            warnings.push(NO_MONITOR.to_owned());
        }
        Ok(warnings)
    }
}

fn denial<T>(result: Result<T, Fault>) -> Result<Option<String>, Fault> {
    match result {
        Ok(_) => Ok(None),
        Err(Fault::Denied(why)) => Ok(Some(why)),
        Err(fault) => Err(fault),
    }
}

/// A router lists no arbiters, so a shard with one shows only its other two members.
fn shard_warning(shard: &Document) -> Option<String> {
    let name = shard.get_str("_id").ok()?;
    let members = shard.get_str("host").ok()?.split(',').count();
    (members == 2)
        .then(|| format!("MongoDB's shard {name} lists two members with data; {NEEDS_MAJORITY}"))
}
