//! The sources of `/health`, `status` and the gauges.

use std::sync::Arc;
use std::time::Duration;

use control::Control;
use control::health::{HealthSource, Report, ServerHealth};
use control::metadata::ShardSearch;
use host::keyring::Secrets;
use host::metadata::Whereabouts;
use objects::Engine;
use runtime::{Worker, Workers};

use super::Start;

/// The health of this process. Services add their checks to it.
pub(super) fn health_source(
    start: &Start<'_>,
    engine: &Engine,
    whereabouts: &Whereabouts,
    workers: &Arc<Workers>,
    secrets: &Secrets,
) -> Arc<ServerHealth> {
    let expiry = start.expiring.watch(start.node, workers);
    let (whereabouts, workers) = (whereabouts.clone(), workers.clone());
    let keyring = secrets.files.clone();
    let health =
        ServerHealth::new(start.cluster, engine.clone(), whereabouts, workers, start.node, keyring);
    health.add_check(expiry);
    health.add_check(start.cluster.maker.files().clone());
    Arc::new(health)
}

/// A health check of the S3 listener, which answers with the verdict of `judge`.
pub(super) fn health_check(
    source: Arc<dyn HealthSource>,
    judge: fn(&Report) -> bool,
) -> api_s3::HealthCheck {
    Arc::new(move || {
        let source = source.clone();
        Box::pin(async move { judge(&source.report().await) })
    })
}

/// Adds the search for shards that follows a restore to `workers` and to `health`.
pub(super) async fn with_shard_search(
    workers: Vec<Box<dyn Worker>>,
    control: &Control,
    health: &ServerHealth,
    patience: Duration,
) -> Vec<Box<dyn Worker>> {
    let search = ShardSearch::new(control);
    health.add_check(search.clone());
    search.with_worker(workers, control.membership.as_ref().map(|it| it.id), patience).await
}
