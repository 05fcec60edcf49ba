//! SimulatePrincipalPolicy: decides described requests by the policies of a user, group or role.

use std::sync::Arc;

use tenancy::action::{self, iam::IamAction};
use tenancy::policy::{KeyValues, NamedPolicy, Policy, PolicyKind};
use tenancy::{Refusal, RequestContext, SimulatedDecision, SimulatedIdentity};

use crate::{Actor, EntityKind, EntityRef, Iam, IamError, IamResult, Page, PageRequest};

const ACTION_MAX_BYTES: usize = 128;
const ARN_MAX_BYTES: usize = 2048;

/// The requests to simulate: each action on each resource.
#[derive(Clone, Debug)]
pub struct SimulationRequest {
    /// The ARN of a user, group or role of the actor's account.
    pub source: String,
    /// Such as `s3:GetObject`.
    pub actions: Vec<String>,
    /// ARNs, or `*`.
    pub resources: Vec<String>,
    /// The texts of further identity policies.
    pub policies: Vec<String>,
    /// The text of a boundary that replaces the source's own.
    pub boundary: Option<String>,
    /// The condition keys of all requests.
    pub keys: KeyValues,
}

/// One simulated request.
#[derive(Clone, Debug)]
pub struct SimulationResult {
    /// Its action.
    pub action: String,
    /// Its resource.
    pub resource: String,
    /// The answer.
    pub decision: SimulatedDecision,
}

impl SimulationRequest {
    /// Checks all that needs no look-up, and returns the source.
    fn validate(&self) -> IamResult<EntityRef<'_>> {
        let is_action = |it: &String| {
            it.len() <= ACTION_MAX_BYTES && it.contains(':') && !it.contains(['*', '?'])
        };
        if self.actions.is_empty() || !self.actions.iter().all(is_action) {
            return Err(invalid(
                "ActionNames takes actions such as s3:GetObject, without wildcards.",
            ));
        }
        let is_arn =
            |it: &String| it == "*" || (it.len() <= ARN_MAX_BYTES && it.starts_with("arn:"));
        if !self.resources.iter().all(is_arn) {
            return Err(invalid("ResourceArns takes ARNs, or *."));
        }
        let source = self.source.splitn(6, ':').nth(5).and_then(|resource| {
            let (word, path) = resource.split_once('/')?;
            let kind = EntityKind::HOLDERS.into_iter().find(|kind| kind.word() == word)?;
            Some(kind.named(path.rsplit('/').next()?))
        });
        source.ok_or_else(|| invalid("PolicySourceArn must be the ARN of a user, group or role."))
    }
}

impl Iam {
    /// Decides one page of the requests. It changes nothing.
    #[runtime::boxed]
    pub async fn simulate(
        &self,
        actor: &Actor,
        request: &SimulationRequest,
        page: &PageRequest,
    ) -> IamResult<Page<SimulationResult>> {
        let (target, tx) = (request.validate()?, self.begin(actor).await?);
        let source = tx.load(IamAction::SimulatePrincipalPolicy, target, KeyValues::new()).await?;
        let id = source.head().id.clone();
        let identity = match target.kind {
            _ if source.arn != request.source => return Err(target.missing()),
            EntityKind::User => SimulatedIdentity::User(id),
            EntityKind::Group => SimulatedIdentity::Group(id),
            _ => SimulatedIdentity::Role(id),
        };
        let further = parse("PolicyInputList", &request.policies)?;
        let boundary =
            parse("PermissionsBoundaryPolicyInputList", request.boundary.as_slice())?.pop();
        let simulation = self.gate.simulation((tx.account, identity), further, boundary);
        let mut simulation = Box::pin(simulation).await.map_err(|refusal| match refusal {
            Refusal::NotPrimary(refusal) => refusal.into(),
            Refusal::Kv(error) => error.into(),
            Refusal::AccessDenied | Refusal::NoSuchBucket => target.missing(),
        })?;
        let start: usize = match page.marker.as_str() {
            "" => 0,
            marker => marker.parse().map_err(|_| invalid("Invalid Marker."))?,
        };
        let SimulationRequest { actions, resources, keys, .. } = request;
        let total = actions.len() * resources.len();
        let end = start.saturating_add(page.max_items).min(total);
        let context =
            RequestContext { is_secure: true, ..RequestContext::at(self.runtime.clock.now()) };
        let mut items = Vec::new();
        for at in start..end {
            let action = actions[at / resources.len()].clone();
            let resource = resources[at % resources.len()].clone();
            let name = action::find(&action).map_or(action.as_str(), |known| known.name);
            let decision = simulation.decide((name, &resource), &context, keys).await;
            items.push(SimulationResult { action, resource, decision });
        }
        Ok(Page { items, marker: (end < total).then(|| end.to_string()) })
    }
}

fn parse(list: &str, texts: &[String]) -> IamResult<Vec<NamedPolicy>> {
    let named = texts.iter().zip(1..).map(|(text, number)| {
        let name = format!("{list}.{number}");
        match Policy::parse(text, PolicyKind::Identity) {
            Ok(policy) => Ok(NamedPolicy { name, policy: Arc::new(policy) }),
            Err(error) => Err(invalid(&format!("{name} is malformed: {error}"))),
        }
    });
    named.collect()
}

fn invalid(message: &str) -> IamError {
    IamError::InvalidInput(message.to_owned())
}
