//! The sources of `/health`, `status` and the gauges.

use std::sync::Arc;

use control::health::{HealthSource, ServerHealth, readiness};
use host::keyring::Secrets;
use host::metadata::Whereabouts;
use objects::Engine;
use runtime::Workers;

use super::Start;

/// The health of this process. Each part of the server that can need attention adds its check here.
pub(super) fn health_source(
    start: &Start<'_>,
    engine: &Engine,
    whereabouts: &Whereabouts,
    workers: &Arc<Workers>,
    secrets: &Secrets,
) -> Arc<ServerHealth> {
    let (whereabouts, workers) = (whereabouts.clone(), workers.clone());
    let keyring = secrets.files.clone();
    let health =
        ServerHealth::new(start.cluster, engine.clone(), whereabouts, workers, start.node, keyring);
    Arc::new(health)
}

/// What health checks on the S3 listener are answered from: the judgement of `GET /readyz`.
pub(super) fn health_check(source: Arc<dyn HealthSource>) -> api_s3::HealthCheck {
    Arc::new(move || {
        let source = source.clone();
        Box::pin(async move { readiness(&source.report().await).takes_writes })
    })
}
