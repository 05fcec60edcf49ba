//! Asks the gate what the visitor may do, so that a page offers nothing else.

use tenancy::ExplainedCaller;
use tenancy::policy::Decision;

use crate::problem::Problem;
use crate::visit::Visit;

impl Visit {
    /// Whether a page offers `action` on the resource `arn`. This grants nothing, because the face decides each request.
    pub(crate) async fn may(&self, action: &str, arn: &str) -> Result<bool, Problem> {
        let caller = ExplainedCaller::Signer(self.login()?.key.principal());
        let keys = front::client_keys(&self.head.headers);
        let gate = &self.config.control.gate;
        let explained = gate.explain(&caller, (action, arn), &self.context(), &keys).await;
        let explained = explained.map_err(|refusal| Problem::of_kind(refusal.kind(), refusal))?;
        Ok(explained.decision == Decision::Allow)
    }
}
