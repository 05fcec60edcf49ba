//! The list of managed policies, and a policy's page with its text, its holders and its versions.

use iam::{
    EntityKind, EntitySpec, IamError, Identity, IdentityRecord, NewEntity, PageRequest,
    PolicyFilter, PolicyUsage,
};
use serde_json::{Value, json};
use tenancy::action::iam::IamAction;
use types::{ErrorKind, UnixMillis};

use super::documents::{self, ShownDocument, version_in_force};
use super::holders;
use super::listing::{PAGE_ROWS, Paging};
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

const OFFERS: &[&str] =
    &["iam:CreatePolicyVersion", "iam:SetDefaultPolicyVersion", "iam:DeletePolicy"];

pub(super) async fn list(visit: &Visit) -> Outcome {
    let ((iam, actor), mut paging) = (visit.iam()?, Paging::of(visit));
    let only = |is_canned| PolicyFilter { is_canned: Some(is_canned), ..PolicyFilter::default() };
    let own = iam.list_policies(&actor, &only(false), &paging.request(visit)).await;
    let own = own.unless_denied()?.map(|page| paging.take(page, |(policy, _)| policy));
    let mut built_in = Vec::new();
    if own.is_some() && paging.is_first {
        built_in = iam.list_policies(&actor, &only(true), &PageRequest::all()).await?.items;
        built_in.retain(|(policy, _)| paging.matches(&policy.head().name));
    }
    let may_create =
        visit.may("iam:CreatePolicy", &holders::any_arn(visit, EntityKind::Policy)?).await?;
    let rows = |policies: Vec<_>| Vec::from_iter(policies.iter().map(summary));
    let data = json!({
        "own": own.map(rows),
        "built_in": rows(built_in),
        "paging": paging,
        "may_create": may_create,
    });
    Reply::page("access/policies.html", data)
}

fn summary((policy, usage): &(Identity, PolicyUsage)) -> Value {
    let description = match &policy.record {
        IdentityRecord::Policy(record) => record.description.as_deref(),
        _ => None,
    };
    json!({
        "name": policy.head().name,
        "arn": policy.arn,
        "description": description,
        "is_built_in": policy.is_canned(),
        "uses": usage.attachments + usage.boundaries,
        "version": version_in_force(policy),
    })
}

pub(super) async fn create(visit: &Visit) -> Outcome {
    let ((iam, actor), name) = (visit.iam()?, visit.form.required("name")?);
    let new = NewEntity {
        description: visit.form.optional("description").map(str::to_owned),
        ..NewEntity::new(name, EntitySpec::Policy { document: documents::posted(visit)? })
    };
    let policy = iam.create(&actor, &new).await.map_err(|error| {
        let is_description = error.to_string().contains("for description");
        holders::blame(error, if is_description { "description" } else { "name" })
    })?;
    Ok(Reply::Go(Link::to(["access", "policy"]).with("arn", &policy.arn)))
}

fn named(visit: &Visit) -> Result<&str, Problem> {
    visit.query.optional("arn").ok_or_else(|| Problem::not_found("The address names no policy."))
}

/// The numbers and times of the versions that are not in force, oldest first.
async fn other_versions(visit: &Visit, arn: &str) -> Result<Vec<(u32, UnixMillis)>, Problem> {
    let ((iam, actor), target) = (visit.iam()?, EntityKind::Policy.named(arn));
    let policy = iam.read(&actor, IamAction::ListPolicyVersions, target).await?;
    let IdentityRecord::Policy(policy) = policy.record else { return Ok(Vec::new()) };
    let others = policy.versions.iter().filter(|it| it.number != policy.default_version);
    Ok(others.map(|version| (version.number, version.created_at_ms)).collect())
}

pub(super) async fn show(visit: &Visit) -> Outcome {
    let ((iam, actor), arn) = (visit.iam()?, named(visit)?);
    let policy = iam.get_policy(&actor, arn).await?;
    let mut versions = Vec::new();
    for (number, created_at) in
        other_versions(visit, arn).await.unless_denied()?.unwrap_or_default()
    {
        let version = iam.get_version(&actor, arn, number).await.unless_denied()?;
        let text = version.map(|(version, _)| documents::indented(&version.text));
        versions.push(json!({ "number": number, "created_at": created_at, "text": text }));
    }
    let in_force =
        iam.get_version(&actor, arn, version_in_force(&policy.0)).await.unless_denied()?;
    let holders = iam.policy_holders(&actor, arn, None).await.unless_denied()?;
    let shown = holders.iter().flatten().take(PAGE_ROWS).map(|it| (it.kind.word(), &it.head.name));
    let data = json!({
        "policy": summary(&policy),
        "may": visit.may_each(OFFERS, &policy.0.arn).await?,
        "document": in_force.map(|(version, _)| ShownDocument::new(visit, &version.text)),
        "versions": versions,
        "holders": Vec::from_iter(shown),
        "holder_count": holders.as_ref().map(Vec::len),
    });
    Reply::page("access/policy.html", data)
}

/// Puts a new version in force. The oldest gives way only after IAM has accepted the caller and the text.
pub(super) async fn edit(visit: &Visit) -> Outcome {
    let ((iam, actor), arn, text) = (visit.iam()?, named(visit)?, documents::posted(visit)?);
    if let Some(seen) = visit.form.parsed::<u32>("version")?
        && seen != version_in_force(&iam.get(&actor, EntityKind::Policy.named(arn)).await?)
    {
        let message = "The policy has changed since you opened it. Save again to replace it.";
        return Err(Problem::of_kind(ErrorKind::Conflict, message));
    }
    let mut saved = iam.create_version(&actor, arn, &text, true).await;
    if matches!(&saved, Err(IamError::LimitExceeded(quota)) if quota.contains("VersionsPerPolicy"))
        && let Some(&(oldest, _)) = other_versions(visit, arn).await?.first()
    {
        iam.delete_version(&actor, arn, oldest).await?;
        saved = iam.create_version(&actor, arn, &text, true).await;
    }
    saved.map_err(|error| Problem::from(error).at("document"))?;
    Ok(Reply::Back)
}

pub(super) async fn restore(visit: &Visit) -> Outcome {
    let (iam, actor) = visit.iam()?;
    let number = visit.form.parsed("version")?.unwrap_or_default();
    iam.set_default_version(&actor, named(visit)?, number).await?;
    Ok(Reply::Back)
}

pub(super) async fn delete(visit: &Visit) -> Outcome {
    let ((iam, actor), arn) = (visit.iam()?, named(visit)?);
    if iam.get_policy(&actor, arn).await?.1 != PolicyUsage::default() {
        let message = "The policy is in use. Detach it from its users, groups and roles first.";
        return Err(Problem::of_kind(ErrorKind::Conflict, message));
    }
    let policy = EntityKind::Policy.named(arn);
    let actor = &actor;
    holders::delete_after(visit, policy, other_versions(visit, arn), |versions| async move {
        for (number, _) in versions {
            iam.delete_version(actor, arn, number).await?;
        }
        Ok(())
    })
    .await?;
    Ok(Reply::Go(Link::to(["access", "policies"])))
}
