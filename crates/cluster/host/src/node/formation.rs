//! Holds back the first readiness of a cluster that `--join` founds, until the listed machines have joined and the
//! metadata replicas vote. Before that, a client would write to a cluster that tolerates no loss.
//!
//! The founder puts its list into the cluster's record, and the first machine that finds the cluster complete removes
//! it. The records of nodes cannot replace that list: they look the same when an operator adds a URL to the `--join` of
//! a cluster in service, which must stay ready. A cluster without the list never waits, whatever is down.

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError};

use anyhow::Context as _;
use kv::{Batch, Kv, MemberState, control};
use membership::nodes::{self, Node as Recorded, NodeState};
use net::NodeAddress;
use placement::{Drive, FailureDomains};
use runtime::Runtime;
use types::{DriveId, NodeId, Revision};

use super::Node;
use super::sync::ClusterSync;
use crate::records::{ClusterRecord, commit_alone, read_layout, read_record};

const FORMING: &str = "the cluster is still forming";

/// Records the machines that a new or recovered cluster waits for, if the machine at `own` is the first of several in
/// `listed`. It must run before the first account is recorded and the first machine joins, so that a crash repeats it.
///
/// # Errors
/// When the cluster's record cannot be read or written.
#[runtime::boxed]
pub async fn await_listed_machines<'a>(
    kv: &'a Arc<dyn Kv>,
    runtime: &'a Runtime,
    own: Option<&'a NodeAddress>,
    listed: &'a [NodeAddress],
) -> anyhow::Result<()> {
    let is_founder = listed.len() > 1 && listed.first() == own;
    // Any other machine writes an empty list, because a backup may have the list of the former site.
    let urls: Vec<String> = listed.iter().filter(|_| is_founder).map(ToString::to_string).collect();
    let (record, revision) = cluster_record(&**kv).await?;
    if record.forming != urls {
        commit_alone(kv.clone(), runtime.clone(), with_list(record, revision, urls)?).await?;
    }
    Ok(())
}

async fn cluster_record(kv: &dyn Kv) -> anyhow::Result<(ClusterRecord, Revision)> {
    read_record(kv).await?.context("the cluster's record is gone")
}

fn with_list(record: ClusterRecord, read_at: Revision, urls: Vec<String>) -> anyhow::Result<Batch> {
    let record = ClusterRecord { forming: urls, ..record };
    let mut batch = Batch::default();
    control::put(&mut batch, control::CLUSTER.key(&[])?, Some(read_at), &record)?;
    Ok(batch)
}

impl Node {
    /// What a cluster that has never been ready still waits for, as a sentence.
    pub fn forming(&self) -> Option<String> {
        self.forming.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Reads whether the cluster is still forming. A start calls it before it answers `/readyz`.
    pub(super) async fn read_forming(&self, kv: &dyn Kv) -> anyhow::Result<()> {
        let (record, _) = cluster_record(kv).await?;
        let forming = (!record.forming.is_empty()).then(|| FORMING.to_owned());
        *self.forming.lock().unwrap_or_else(PoisonError::into_inner) = forming;
        Ok(())
    }

    /// Takes the result of [`ClusterSync::finish_forming`], and logs it if it is new.
    pub(super) fn note_forming(&self, obstacle: Option<String>) {
        let forming = obstacle.map(|obstacle| format!("{FORMING}: {obstacle}"));
        let mut known = self.forming.lock().unwrap_or_else(PoisonError::into_inner);
        if *known != forming {
            tracing::info!("{}", forming.as_deref().unwrap_or("the cluster has formed"));
            *known = forming;
        }
    }
}

impl ClusterSync {
    /// Removes the list from the cluster's record once the cluster is complete. Until then it returns the obstacle.
    pub(super) async fn finish_forming(
        &self,
        records: &membership::Records,
    ) -> anyhow::Result<Option<String>> {
        let (record, revision) = cluster_record(records.kv()).await?;
        if record.forming.is_empty() {
            return Ok(None);
        }
        // A machine has its drives in the layout before its node leaves the state `joining`, so the nodes are read first.
        let nodes = nodes::list(records).await?;
        let joined = nodes.iter().filter(|node| node.state != NodeState::Joining);
        let joined = joined.flat_map(|node| &node.facts.addresses).map(ToString::to_string);
        let awaited = awaited_urls(&record.forming, &self.node.reach.url, &self.listed);
        if let Some(obstacle) = missing_machines(&awaited, &joined.collect()) {
            return Ok(Some(obstacle));
        }
        if let Some(obstacle) = self.replica_obstacle(records.kv(), &nodes).await? {
            return Ok(Some(obstacle));
        }
        let is_removed = records.commit(with_list(record, revision, Vec::new())?).await?;
        Ok((!is_removed).then(|| "its record has just changed".to_owned()))
    }

    async fn replica_obstacle(
        &self,
        kv: &dyn Kv,
        nodes: &[Recorded],
    ) -> anyhow::Result<Option<String>> {
        let status = kv.status().await?;
        if status.engine != "raft" {
            return Ok(None);
        }
        let (layout, _) = read_layout(kv).await?.context("the layout is gone")?;
        // A machine that is down and one that joined meanwhile count as one, so the cluster would be ready too narrow.
        if let Some(offline) = layout.stand_ins.keys().next() {
            return Ok(Some(offline_machine(*offline)));
        }
        let votes = |state| matches!(state, MemberState::Leader | MemberState::Follower);
        let voters = status.members.iter().filter(|member| votes(member.state));
        let voters: Vec<DriveId> = voters.map(|member| member.drive).collect();
        let drives = self.replica_drives(&layout, nodes);
        let wanted = self.wanted_voters(&layout, &drives);
        // A gateway need not know `--metadata-replicas`, so it leaves the decision to the others.
        let decides = layout.nodes().contains(&self.id);
        let undecided = || (!decides).then(|| "no machine with drives has confirmed it".to_owned());
        let Some(missing) = missing_voters(&drives, wanted, &voters) else {
            return Ok(undecided());
        };
        let silent = self.node.directory.silent();
        Ok(Some(match layout.nodes().into_iter().find(|id| silent.contains(id)) {
            Some(offline) => format!("{missing}, and {}", offline_machine(offline)),
            None => missing,
        }))
    }
}

fn offline_machine(id: NodeId) -> String {
    format!("machine {id} does not answer. Start it, or run `undercroft node remove {id} --forced`")
}

/// The `recorded` URLs. The first machine leaves out those that an operator has since removed from its own list.
fn awaited_urls(recorded: &[String], own: &NodeAddress, listed: &[NodeAddress]) -> Vec<String> {
    let first = listed.first().map(ToString::to_string).or_else(|| recorded.first().cloned());
    let is_first = first == Some(own.to_string());
    let is_listed = |url: &String| listed.iter().any(|it| it.to_string() == *url);
    recorded.iter().filter(|url| !is_first || is_listed(url)).cloned().collect()
}

fn missing_machines(awaited: &[String], joined: &BTreeSet<String>) -> Option<String> {
    let missing = awaited.iter().filter(|url| !joined.contains(*url));
    let missing: Vec<&str> = missing.map(String::as_str).collect();
    (!missing.is_empty()).then(|| {
        format!(
            "it waits for {} to join. To go on without a machine, restart the first one without that URL in --join",
            missing.join(", ")
        )
    })
}

/// Why the `voters` that answer are not yet the `wanted` replicas on `drives`.
fn missing_voters(drives: &[&Drive], wanted: usize, voters: &[DriveId]) -> Option<String> {
    if voters.len() < wanted {
        return Some(format!("{} of {wanted} metadata replicas vote", voters.len()));
    }
    // A founder with several drives has all the first voters, and they move one at a time.
    let levels = FailureDomains::of(drives.iter().copied());
    let domains = levels.first().filter(|domains| domains.width(wanted / 2) >= wanted)?;
    let is_crowded = domains.count(voters.iter().copied()).largest() > wanted / 2;
    is_crowded.then(|| "one machine or zone still has most of the metadata replicas".to_owned())
}

#[cfg(test)]
mod tests {
    use kv::memory::Memory;
    use placement::{DriveRole, DriveTier};

    use super::*;
    use crate::metadata::SessionOwner;
    use crate::records::Control;

    fn urls() -> [NodeAddress; 3] {
        ["a", "b", "c"].map(|host| format!("grpc://{host}:1").parse().expect("a URL"))
    }

    /// Machine 1 has the drives 10, 11 and so on.
    fn drives(machines: &[u64]) -> Vec<Drive> {
        let drive = |node: u64, number: u64| Drive {
            id: DriveId::new(10 * node + number),
            node: NodeId::new(node),
            zone: String::new(),
            tier: DriveTier::default(),
            capacity_bytes: 1,
            state: DriveRole::Active,
            path_hint: String::new(),
        };
        let of_machine = |(node, count): (u64, &u64)| (0..*count).map(move |at| drive(node, at));
        (1..).zip(machines).flat_map(of_machine).collect()
    }

    fn obstacle(machines: &[u64], wanted: usize, voters: &[u64]) -> Option<String> {
        let drives = drives(machines);
        let drives: Vec<&Drive> = drives.iter().collect();
        let voters: Vec<DriveId> = voters.iter().copied().map(DriveId::new).collect();
        missing_voters(&drives, wanted, &voters)
    }

    #[test]
    fn the_replicas_must_vote_and_survive_a_machine_where_they_can() {
        let few = obstacle(&[1, 1, 1, 1], 3, &[10]);
        assert_eq!(few.as_deref(), Some("1 of 3 metadata replicas vote"));
        assert_eq!(obstacle(&[1, 1, 1, 1], 3, &[10, 20, 40]), None);
        assert!(obstacle(&[3, 3, 3], 5, &[10, 11, 12, 20, 30]).is_some());
        assert_eq!(obstacle(&[3, 3, 3], 5, &[10, 11, 20, 21, 30]), None);
        assert_eq!(obstacle(&[2, 2], 3, &[10, 11, 20]), None, "two machines cannot");
        assert_eq!(obstacle(&[6, 1, 1], 5, &[10, 11, 12, 20, 30]), None, "these five cannot");
        assert_eq!(obstacle(&[1, 1, 1], 1, &[10]), None, "an operator asked for one");
    }

    #[test]
    fn only_the_first_machine_can_shorten_the_list_and_none_can_lengthen_it() {
        let all = urls();
        let recorded = all.each_ref().map(ToString::to_string);
        assert_eq!(awaited_urls(&recorded, &all[0], &all[..2]), recorded[..2]);
        assert_eq!(awaited_urls(&recorded, &all[1], &all[..2]), recorded);
        assert_eq!(awaited_urls(&recorded, &all[1], &[]), recorded);
        assert_eq!(awaited_urls(&recorded, &all[0], &[]), [""; 0]);
        assert_eq!(awaited_urls(&recorded[..2], &all[0], &all), recorded[..2]);

        let joined: BTreeSet<String> = recorded[..2].iter().cloned().collect();
        assert_eq!(missing_machines(&recorded[..2], &joined), None);
        let missing = missing_machines(&recorded, &joined).expect("one is missing");
        assert!(missing.starts_with("it waits for grpc://c:1 to join."), "{missing}");
    }

    #[tokio::test]
    async fn the_founder_records_its_list_and_a_recovery_without_one_drops_the_former() {
        let runtime = Runtime::real();
        let kv: Arc<dyn Kv> = Memory::new();
        let mut control = Control::new(kv.clone(), runtime.clone(), SessionOwner::FirstStart);
        control.create_record("c".to_owned(), membership::version::FIRST).await.expect("a record");
        let all = urls();
        let list_after = async |own: Option<&NodeAddress>, listed: &[NodeAddress]| {
            await_listed_machines(&kv, &runtime, own, listed).await.expect("it is recorded");
            cluster_record(&*kv).await.expect("a record").0.forming
        };
        assert_eq!(list_after(Some(&all[0]), &all[..1]).await, [""; 0]);
        assert_eq!(list_after(Some(&all[0]), &all[..2]).await, ["grpc://a:1", "grpc://b:1"]);
        assert_eq!(list_after(None, &[]).await, [""; 0]);
    }
}
