//! The live requests of the whole cluster.
//!
//! The caller polls. Its cursor holds its position on every machine, so the machine that receives a poll keeps no state for the
//! others, and any machine can take the next one. A poll needs no metadata, so it also works while that is unavailable.
//!
//! Servers that share a database without being members have neither a listener for nodes nor a certificate. They cannot be
//! asked, so the first reply counts them.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use futures::future::join_all;
use host::node::PeerTrace;
use request_trace::{TraceFilter, TracePage, TraceRead, TracedRequest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::NodeId;

use crate::handles::{Control, Membership};
use crate::operation::{Operation, Progress};
use crate::topology::upgrade::unseen_sessions;

/// The longest wait for another machine. Its requests wait for the next poll.
const PATIENCE: Duration = Duration::from_secs(1);

/// Returns the clients' requests that have ended on any machine since the last call. Call it again within ten seconds.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct TraceRequests {
    /// The requests to keep.
    #[serde(flatten)]
    pub filter: TraceFilter,
    /// The `cursor` of the last reply. A call without it begins a trace.
    #[serde(default)]
    pub cursor: Option<TraceCursor>,
}

/// The position of a trace. Pass it on unchanged.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct TraceCursor {
    /// The name of the trace.
    watch: String,
    /// The position on each machine that has answered.
    positions: BTreeMap<String, u64>,
}

/// The result of one poll.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct TraceBatch {
    /// The argument for the next call.
    pub cursor: TraceCursor,
    /// Every machine of the cluster.
    pub machines: Vec<MachineTrace>,
    /// The other servers on the same database that are not members, so that their requests are missing. It is `null` if the
    /// database did not answer, and in all replies but the first.
    pub unseen_gateways: Option<usize>,
}

/// One machine's part of a [`TraceBatch`].
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct MachineTrace {
    /// The node's id; `null` on a server without peers.
    #[schemars(with = "Option<String>")]
    pub node: Option<NodeId>,
    /// The host and port of its node URL; `null` on a server without peers.
    pub machine: Option<String>,
    /// Whether it takes part.
    pub state: TraceState,
    /// Its requests, in the order of their ends.
    pub requests: Vec<TracedRequest>,
    /// Matching requests before these that it has dropped, because they came faster than the calls.
    pub dropped: u64,
    /// Set if it has restarted or had no call for ten seconds, so that an unknown number of requests is missing.
    pub has_gap: bool,
}

/// A machine's part in a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TraceState {
    /// It reports its requests.
    Tracing,
    /// It did not answer in time.
    Unreachable,
    /// Its release has no trace.
    TooOld,
    /// It serves too many other traces.
    Busy,
}

impl TraceCursor {
    fn read(&self, node: Option<NodeId>, filter: &TraceFilter) -> TraceRead {
        let position = self.positions.get(&position_key(node)).copied();
        TraceRead { watch: self.watch.clone(), filter: filter.clone(), position }
    }

    /// Passes the page of a machine. One that gave none keeps its position.
    fn advance(
        &mut self,
        node: Option<NodeId>,
        url: Option<&str>,
        answer: PeerTrace,
    ) -> MachineTrace {
        let (state, page) = match answer {
            PeerTrace::Answered(Ok(page)) => {
                self.positions.insert(position_key(node), page.position);
                (TraceState::Tracing, page)
            }
            PeerTrace::Answered(Err(_)) => (TraceState::Busy, TracePage::default()),
            PeerTrace::TooOld => (TraceState::TooOld, TracePage::default()),
            PeerTrace::Unreachable => (TraceState::Unreachable, TracePage::default()),
        };
        let machine = url.and_then(|url| url.rsplit("://").next()).map(str::to_owned);
        let TracePage { requests, dropped, has_gap, .. } = page;
        MachineTrace { node, machine, state, requests, dropped, has_gap }
    }
}

fn position_key(node: Option<NodeId>) -> String {
    node.map_or_else(|| "alone".to_owned(), |node| node.to_string())
}

async fn count_unseen(control: &Control) -> Option<usize> {
    let members = control.membership.iter().flat_map(|member| member.node.machines().into_keys());
    let members: Vec<NodeId> = members.collect();
    let unseen = unseen_sessions(control, &members);
    Some(runtime::timeout(&*control.runtime.clock, PATIENCE, unseen).await?.ok()?.len())
}

impl Operation for TraceRequests {
    const NAME: &'static str = "trace";
    const IS_POLLED: bool = true;
    type Reply = TraceBatch;
    type Error = Infallible;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let unseen_gateways =
            if self.cursor.is_none() { count_unseen(control).await } else { None };
        let mut cursor = self.cursor.unwrap_or_else(|| TraceCursor {
            watch: format!("{:016x}", control.runtime.entropy.nonzero_u64()),
            positions: BTreeMap::new(),
        });
        let read_own = |read| PeerTrace::Answered(control.node_status.requests.read(read));
        let Some(Membership { node, id: own, .. }) = &control.membership else {
            let answer = read_own(cursor.read(None, &self.filter));
            let machines = vec![cursor.advance(None, None, answer)];
            return Ok(TraceBatch { cursor, machines, unseen_gateways });
        };
        let urls = node.machines();
        let mut questions = Vec::new();
        for id in urls.keys().copied() {
            let read = cursor.read(Some(id), &self.filter);
            questions.push(async move {
                if id == *own { read_own(read) } else { node.read_trace(id, read, PATIENCE).await }
            });
        }
        let answers = urls.iter().zip(join_all(questions).await);
        let machines = answers.map(|((id, url), it)| cursor.advance(Some(*id), Some(url), it));
        let machines = machines.collect();
        Ok(TraceBatch { cursor, machines, unseen_gateways })
    }
}
