//! Whether a start would find its metadata store.

use std::sync::Arc;

use host::cluster::metadata_refusal;
use runtime::disk::{Disk, RealDisk};

use crate::MachineSetup;
use crate::probe::TimeLimit;
use crate::report::DoctorFinding;
use crate::report::FindingTopic::Settings;
use crate::server::ServerFacts;

/// The refusal that a stopped server would meet. A directory that fails or hangs has a finding already.
pub(crate) async fn refusal(
    setup: &MachineSetup,
    server: &ServerFacts,
    is_node: bool,
    limit: TimeLimit,
) -> Option<DoctorFinding> {
    let ServerFacts::Stopped = server else { return None };
    let (setup, disk): (_, Arc<dyn Disk>) = (setup.clone(), Arc::new(RealDisk));
    let ask = move || metadata_refusal(&disk, &setup.mode, &setup.meta, &setup.wishes, is_node);
    let why = limit.blocking(ask).await?.ok()??;
    let advice = "give this command the server's settings, --metadata included";
    Some(Settings.error(format!("a start is refused: {why}"), advice))
}
