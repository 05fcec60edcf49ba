//! Confirms who is up before the voters change.
//!
//! A replica counts as up for seconds after its death. A plan that keeps such a voter and removes a live one leaves a
//! membership without a majority, which no later change can repair.

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::type_config::TypeConfigExt as _;

use super::Supervisor;
use crate::ids::ReplicaId;
use crate::members::{Picture, Step};
use crate::types::TypeConfig;

type Metrics = openraft::RaftMetrics<TypeConfig>;

impl Supervisor {
    /// The next step. For a change of the voters or the leader, only members that answer a new heartbeat count as up.
    pub(super) async fn confirmed_step(&self, picture: &mut Picture) -> Option<Step> {
        let needs_proof = |step: &Step| matches!(step, Step::SetVoters(_) | Step::Relieve(_));
        let step = picture.next()?;
        if picture.is_joint || !needs_proof(&step) {
            return Some(step);
        }
        let (leading, asked) = (self.shared.replica(picture.leader?)?, TypeConfig::now());
        let (leader, library) = (leading.id, &leading.library);
        let has_answered = |metrics: &Metrics, id: &ReplicaId| {
            let heard = metrics.heartbeat.as_ref().and_then(|all| *all.get(id)?);
            *id == leader || heard.is_some_and(|at| *at >= asked)
        };
        let all_answer = async {
            library.trigger().heartbeat().await.ok()?;
            let is_complete = |now: &Metrics| picture.up.iter().all(|id| has_answered(now, id));
            library.wait(None).metrics(is_complete, "roll call").await.ok().map(drop)
        };
        self.shared.within(self.shared.setup.patience(), all_answer).await;
        let metrics = library.metrics().borrow_watched().clone();
        picture.up.retain(|id| has_answered(&metrics, id));
        picture.next().filter(needs_proof)
    }
}
