//! The running server: its process, and the problems that it reports.

use std::path::{Path, PathBuf};

use control::health::{HealthSummary, MetadataHealth, Status};
use control::process::machine::{DescribeMachine, MachineDescription};
use control::status::GetStatus;
use control::topology::nodes::ListedNode;
use control::transport::client;
use futures::future::join_all;
use host::places::META_INSIDE;

use crate::hard_disks::ReplicaFacts;
use crate::probe::TimeLimit;
use crate::report::DoctorFinding;
use crate::report::FindingTopic::Server;

pub(crate) enum ServerFacts {
    Stopped,
    /// The control socket cannot be reached, for this reason.
    Unknown(String),
    Running {
        /// `None` when the server is in another namespace of processes.
        process: Option<u32>,
        answer: Result<ServerAnswer, String>,
    },
}

pub(crate) struct ServerAnswer {
    status: Status,
    problems: Vec<String>,
    warnings: Vec<String>,
    tolerance: String,
    replicas: ReplicaFacts,
    pub(crate) nodes: Vec<ListedNode>,
}

impl ServerFacts {
    pub(crate) fn process(&self) -> Option<u32> {
        match self {
            Self::Running { process, .. } => *process,
            Self::Stopped | Self::Unknown(_) => None,
        }
    }

    pub(crate) fn replicas(&self) -> Option<&ReplicaFacts> {
        match self {
            Self::Running { answer, .. } => answer.as_ref().ok().map(|answer| &answer.replicas),
            Self::Stopped | Self::Unknown(_) => None,
        }
    }
}

pub(crate) async fn gather(meta: &Path, limit: TimeLimit) -> ServerFacts {
    let meta = meta.to_owned();
    let patience = TimeLimit(limit.0 + limit.0 / 4);
    let facts = on_own_runtime(patience, async move { ask(&meta, limit).await }).await;
    let facts = facts.unwrap_or_else(|| Err("the metadata directory hangs".to_owned()));
    facts.unwrap_or_else(ServerFacts::Unknown)
}

/// The setup of the server with a control socket in `socket_dir`. `None` if it does not answer, if its release has no
/// such request, or if its paths mean other directories here, as outside its container.
pub(crate) async fn describe(socket_dir: &Path, limit: TimeLimit) -> Option<MachineDescription> {
    let dir = socket_dir.to_owned();
    let ask = async move { client::call(&dir, &DescribeMachine, &|_| {}).await.ok()? };
    let machine = on_own_runtime(limit, ask).await??;
    let process_at = |dir: PathBuf| async move {
        let ask = async move { Some(client::server_credentials(&dir).await.ok()??.pid()) };
        on_own_runtime(limit, ask).await?
    };
    let process = process_at(socket_dir.to_owned()).await?;
    let in_drives = machine.drives.iter().map(|drive| drive.join(META_INSIDE));
    let found = join_all(in_drives.chain([machine.meta.clone()]).map(process_at)).await;
    found.contains(&Some(process)).then_some(machine)
}

/// Connecting looks up a path, which may hang, so the client gets a thread and a runtime of its own.
async fn on_own_runtime<T: Send + 'static>(
    limit: TimeLimit,
    work: impl Future<Output = T> + Send + 'static,
) -> Option<T> {
    let run = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        Some(runtime.ok()?.block_on(work))
    };
    limit.blocking(run).await?
}

async fn ask(meta: &Path, limit: TimeLimit) -> Result<ServerFacts, String> {
    let peer = client::server_credentials(meta).await;
    let peer =
        peer.map_err(|error| format!("the control socket in {}: {error}", meta.display()))?;
    let Some(peer) = peer else { return Ok(ServerFacts::Stopped) };
    let answer = match limit.wait(client::call(meta, &GetStatus, &|_| {})).await {
        Some(Ok(Some(reply))) => {
            let tolerance = reply.tolerance_in_words();
            let replicas = replica_facts(&reply.health.metadata);
            let HealthSummary { status, problems, warnings, .. } = reply.health;
            Ok(ServerAnswer { status, problems, warnings, tolerance, replicas, nodes: reply.nodes })
        }
        Some(Ok(None)) => return Ok(ServerFacts::Stopped),
        Some(Err(error)) => Err(error.to_string()),
        None => Err("it does not answer in time".to_owned()),
    };
    let process = peer.pid().and_then(|id| u32::try_from(id).ok()).filter(|id| *id > 0);
    Ok(ServerFacts::Running { process, answer })
}

fn replica_facts(metadata: &MetadataHealth) -> ReplicaFacts {
    ReplicaFacts {
        drives: metadata.members.iter().filter_map(|member| member.drive.parse().ok()).collect(),
        are_commits_fast: metadata.speed.is_some_and(|speed| !speed.waits_for_slow_drives),
    }
}

pub(crate) fn judge(facts: &ServerFacts) -> Vec<DoctorFinding> {
    let name =
        facts.process().map_or("the server".to_owned(), |id| format!("the server (process {id})"));
    let answer = match facts {
        ServerFacts::Stopped => return vec![Server.ok("no server is serving these drives now")],
        ServerFacts::Unknown(reason) => {
            let message = format!("it is unknown whether a server runs: {reason}");
            return vec![
                Server.warning(
                    message,
                    "run this as the server's user, and see the findings on disks",
                ),
            ];
        }
        ServerFacts::Running { answer: Err(reason), .. } => {
            let message = format!("{name} gives no status: {reason}");
            return vec![Server.error(message, "read its log, and restart it if it is frozen")];
        }
        ServerFacts::Running { answer: Ok(answer), .. } => answer,
    };
    let advice = "`undercroft status` shows the details and the progress of repair";
    let problem = |problem: &String| match answer.status {
        Status::Unhealthy => Server.error(problem, advice),
        Status::Healthy | Status::Degraded => Server.warning(problem, advice),
    };
    let running = Server.ok(format!("{name} runs and answers; the cluster {}", answer.tolerance));
    let warnings =
        answer.warnings.iter().map(|risk| Server.warning(risk, "do so, or accept the risk"));
    std::iter::once(running).chain(answer.problems.iter().map(problem)).chain(warnings).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FindingLevel as Level;

    #[test]
    fn the_servers_problems_weigh_as_its_status_does() {
        let running = |answer| judge(&ServerFacts::Running { process: Some(7), answer });
        for (status, level) in
            [(Status::Degraded, Level::Warning), (Status::Unhealthy, Level::Error)]
        {
            let problems = vec!["a drive is offline".to_owned()];
            let (warnings, tolerance) = (vec!["one replica".to_owned()], String::new());
            let findings = running(Ok(ServerAnswer {
                status,
                problems,
                warnings,
                tolerance,
                replicas: ReplicaFacts::default(),
                nodes: Vec::new(),
            }));
            findings[0].assert_is(Level::Ok, "process 7");
            findings[1].assert_is(level, "a drive is offline");
            findings[2].assert_is(Level::Warning, "one replica");
        }
        running(Err("late".into()))[0].assert_is(Level::Error, "restart it");
        judge(&ServerFacts::Stopped)[0].assert_is(Level::Ok, "no server");
        judge(&ServerFacts::Unknown("denied".into()))[0].assert_is(Level::Warning, "denied");
    }
}
