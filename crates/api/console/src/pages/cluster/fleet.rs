//! The status, arranged by zone, machine and drive.

use control::health::Replica;
use control::status::{ClusterStatus, DrainProgress, GetStatus};
use control::topology::drives::DriveInfo;
use control::topology::nodes::ListedNode;
use http::uri::{Authority, Uri};
use serde::Serialize;
use types::NodeId;

use super::verdict::HealthVerdict;
use crate::guards;
use crate::problem::Problem;
use crate::visit::Visit;

pub(super) struct FleetView {
    pub(super) status: ClusterStatus,
    /// `None` on a server that other machines cannot join. All its drives are local.
    pub(super) this: Option<NodeId>,
}

#[derive(Serialize)]
pub(super) struct MachineView<'a> {
    id: Option<NodeId>,
    name: String,
    zone: &'a str,
    /// `None` on a lone server, and until the metadata has answered.
    record: Option<&'a ListedNode>,
    pub(super) is_this: bool,
    drives: Vec<DriveView<'a>>,
}

#[derive(Serialize)]
pub(super) struct DriveView<'a> {
    #[serde(flatten)]
    pub(super) info: &'a DriveInfo,
    drain: Option<&'a DrainProgress>,
    replica: Option<&'a Replica>,
    /// The share of its size that takes no more shards; `None` while it is away.
    fill_percent: Option<u64>,
}

impl FleetView {
    pub(super) async fn ask(visit: &Visit) -> Result<Self, Problem> {
        let this = visit.config.control.membership.as_ref().map(|member| member.id);
        Ok(Self { status: visit.operate(GetStatus).await?, this })
    }

    pub(super) fn verdict(&self) -> HealthVerdict {
        HealthVerdict::of(&self.status)
    }

    /// In the order of zones and names.
    pub(super) fn machines(&self) -> Vec<MachineView<'_>> {
        let ClusterStatus { nodes, drives, .. } = &self.status;
        let ids = nodes.iter().map(|it| it.node.id).chain(drives.iter().map(|drive| drive.node));
        let ids: std::collections::BTreeSet<_> = ids.map(|id| self.this.and(Some(id))).collect();
        let mut machines: Vec<_> = ids.into_iter().map(|id| self.machine(id)).collect();
        machines.sort_by(|a, b| (a.zone, &a.name).cmp(&(b.zone, &b.name)));
        machines
    }

    /// On a lone server, every `id` gives that server.
    pub(super) fn machine(&self, id: Option<NodeId>) -> MachineView<'_> {
        let id = self.this.and(id);
        let record = self.status.nodes.iter().find(|it| Some(it.node.id) == id);
        let own = self.status.drives.iter().filter(|drive| id.is_none_or(|id| drive.node == id));
        let mut drives: Vec<_> = own.map(|drive| self.view(drive)).collect();
        drives.sort_by_key(|drive| (drive.info.path.len(), &drive.info.path));
        let zone = record.map(|it| &it.node.zone).or(drives.first().map(|drive| &drive.info.zone));
        let name = record.map(|it| it.node.name.clone()).or(id.map(|id| id.to_string()));
        let name = name.unwrap_or_else(|| "This machine".to_owned());
        MachineView {
            id,
            name,
            zone: zone.map_or("", |it| it),
            record,
            is_this: id == self.this,
            drives,
        }
    }

    /// The machine that the path names.
    pub(super) fn asked_machine(
        &self,
        visit: &Visit,
    ) -> Result<(NodeId, MachineView<'_>), Problem> {
        let mut all =
            self.machines().into_iter().filter_map(|machine| Some((machine.id?, machine)));
        let found = all.find(|(id, _)| id.to_string() == visit.path.text("id"));
        found.ok_or_else(|| Problem::not_found("The cluster has no such machine."))
    }

    /// The drive that the path names, and its machine.
    pub(super) fn asked_drive(
        &self,
        visit: &Visit,
    ) -> Result<(DriveView<'_>, MachineView<'_>), Problem> {
        let found = self.status.drives.iter().find(|it| it.id.to_string() == visit.path.text("id"));
        let drive = found.ok_or_else(|| Problem::not_found("The cluster has no such drive."))?;
        Ok((self.view(drive), self.machine(Some(drive.node))))
    }

    fn view<'a>(&'a self, info: &'a DriveInfo) -> DriveView<'a> {
        let (id, size) = (info.id.to_string(), u128::from(info.capacity_bytes));
        let free_percent =
            info.free_bytes.and_then(|free| (100 * u128::from(free)).checked_div(size));
        DriveView {
            info,
            drain: self.status.draining.iter().find(|drain| drain.drive == info.id),
            replica: self.status.health.metadata.members.iter().find(|member| member.drive == id),
            fill_percent: free_percent.map(|free| 100 - free.min(100) as u64),
        }
    }
}

impl MachineView<'_> {
    /// The host and port at which another machine's console listens, if it has the settings of this one.
    pub(super) fn console_address(&self, visit: &Visit) -> Option<String> {
        let url: Uri = self.record?.node.urls.first()?.parse().ok()?;
        let here: Authority = guards::host(&visit.head)?.parse().ok()?;
        let (host, port) = (url.host()?, here.port()?);
        let is_direct = visit.config.public_url.is_none();
        (is_direct && !self.is_this && host != here.host()).then(|| format!("{host}:{port}"))
    }
}
