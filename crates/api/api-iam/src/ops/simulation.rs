//! SimulatePrincipalPolicy.

use iam::{SimulationRequest, SimulationResult};

use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::params::invalid;
use crate::xml::Xml;

const BOUNDARIES: &str = "PermissionsBoundaryPolicyInputList";

pub(super) async fn of_principal(call: &Call) -> ApiResult<Xml> {
    let params = &call.params;
    let source = params.required("PolicySourceArn")?;
    if params.get("CallerArn").is_some_and(|caller| !caller.is_empty() && caller != source) {
        let message = "A simulation with another CallerArn is not implemented.";
        return Err(ApiError::new(Code::NotImplemented, message));
    }
    let (resources, mut boundaries) = (params.list("ResourceArns"), params.list(BOUNDARIES));
    if boundaries.len() > 1 {
        return Err(invalid(BOUNDARIES, "have at most one policy"));
    }
    let request = SimulationRequest {
        source: source.to_owned(),
        actions: params.list("ActionNames"),
        resources: if resources.is_empty() { vec!["*".to_owned()] } else { resources },
        policies: params.list("PolicyInputList"),
        boundary: boundaries.pop(),
        keys: params.context_entries()?,
    };
    let page = call.iam().simulate(&call.actor()?, &request, &call.page()?).await?;
    Ok(Xml::default().page("EvaluationResults", &page, write))
}

fn write(xml: Xml, SimulationResult { action, resource, decision }: &SimulationResult) -> Xml {
    let word = match (decision.is_allowed, &decision.policy) {
        (true, _) => "allowed",
        (false, Some(_)) => "explicitDeny",
        (false, None) => "implicitDeny",
    };
    xml.text("EvalActionName", action)
        .text("EvalResourceName", resource)
        .text("EvalDecision", word)
        .members("MatchedStatements", decision.policy.as_slice(), |xml, name| {
            xml.text("SourcePolicyId", name)
        })
}
