//! The single metadata store of a stopped server. A running server warns of it by itself.

use std::path::Path;

use host::metadata::{Engine, Marker};
use runtime::disk::RealDisk;

use crate::probe::TimeLimit;
use crate::report::DoctorFinding;
use crate::report::FindingTopic::Server;
use crate::server::ServerFacts;

pub(crate) async fn examine(
    meta: &Path,
    server: &ServerFacts,
    limit: TimeLimit,
) -> Option<DoctorFinding> {
    let dir = matches!(server, ServerFacts::Stopped).then(|| meta.to_owned())?;
    let marker = limit.blocking(move || Marker::read(&RealDisk, &dir).ok()?).await??;
    matches!(marker.engine, Engine::Single { .. }).then(|| {
        Server.warning(
            format!("metadata has one replica, in {}: if it is lost, so is every object", meta.display()),
            "back it up with `undercroft meta backup FILE`; from three drives on, it has replicas by default",
        )
    })
}
