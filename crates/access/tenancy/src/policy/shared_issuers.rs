//! OIDC issuers that sign tokens for all customers of a service. A role that trusts one must name the customer.
//!
//! Like AWS, the server checks a trust policy when it is set, and leaves stored ones alone.

use super::condition::KeyCondition;
use super::operand::ConditionOperand;
use super::principal::PolicyPrincipal;
use super::{Policy, PolicyError};

const GITHUB_CLAIMS: &str =
    "job_workflow_ref repository repository_id repository_owner repository_owner_id";

/// Each issuer, the claim that names the customer in all its tokens, and other claims that can.
const SHARED_ISSUERS: [(&str, &str, &str); 15] = [
    ("agent.buildkite.com", "sub", "organization_id organization_slug"),
    ("api.pulumi.com/oidc", "aud", "sub"),
    ("app.terraform.io", "sub", "terraform_organization_id"),
    ("cognito-identity.amazonaws.com", "aud", ""),
    ("gitlab.com", "sub", "namespace_id namespace_path project_id project_path"),
    ("oidc-configuration.audit-log.githubusercontent.com", "sub", ""),
    ("oidc.codefresh.io", "sub", ""),
    ("oidc.vercel.com", "aud", "sub"),
    ("proidc.upbound.io", "sub", ""),
    ("sandboxes.cloud", "aud", ""),
    ("scalr.io", "sub", ""),
    ("studio.datachain.ai/api", "sub", ""),
    ("token.actions.githubusercontent.com", "sub", GITHUB_CLAIMS),
    ("tokens.cloud.shisho.dev", "sub", ""),
    ("vstoken.actions.githubusercontent.com", "sub", GITHUB_CLAIMS),
];

impl Policy {
    /// Refuses a trust policy that admits every customer of a shared OIDC issuer.
    ///
    /// # Errors
    /// [`PolicyError`], which names the missing condition.
    pub fn check_shared_issuers(&self) -> Result<(), PolicyError> {
        for (at, statement) in self.statements.iter().enumerate().filter(|(_, it)| it.is_allow) {
            let principals = statement.principals.iter().flat_map(|list| &list.items);
            for shared @ (issuer, claim, _) in principals.filter_map(shared_issuer) {
                if !statement.conditions.iter().any(|it| names_customer(it, shared)) {
                    let message = format!(
                        "All customers of {issuer} share this issuer: the trust policy must narrow {issuer}:{claim} \
                         to yours with StringEquals or StringLike"
                    );
                    return Err(PolicyError {
                        message,
                        place: format!("Statement[{at}].Condition"),
                    });
                }
            }
        }
        Ok(())
    }
}

fn shared_issuer(principal: &PolicyPrincipal) -> Option<(&str, &str, &str)> {
    let PolicyPrincipal::Provider(arn) = principal else { return None };
    let name = arn.split_once(":oidc-provider/").map_or(arn.as_str(), |(_, name)| name);
    SHARED_ISSUERS.into_iter().find(|(it, ..)| it.eq_ignore_ascii_case(name.trim_end_matches('/')))
}

fn names_customer(condition: &KeyCondition, (issuer, usual, others): (&str, &str, &str)) -> bool {
    let Some((provider, claim)) = condition.key.name.lower().rsplit_once(':') else { return false };
    let is_binding = (claim == usual && condition.restricts_value())
        || (others.split_whitespace().any(|it| it == claim) && condition.requires_match());
    provider.trim_end_matches('/') == issuer
        && is_binding
        && condition.operands.iter().all(is_narrow)
}

/// A wildcard may follow only a name: `repo:acme/*` and `acme/*` have one, `repo:*` and `https://HOST/*` do not.
fn is_narrow(operand: &ConditionOperand) -> bool {
    let (ConditionOperand::Text(pattern) | ConditionOperand::TextIgnoringCase(pattern)) = operand
    else {
        return false;
    };
    let start = pattern.fixed_start();
    let name = match start.split_once("://") {
        Some((_, address)) => address.split_once('/').map(|(_, path)| path),
        None => start
            .split_once(':')
            .map(|(_, name)| name)
            .or(start.split_once('/').map(|(name, _)| name)),
    };
    pattern.literal().is_some() || name.is_some_and(|name| !name.is_empty())
}
