//! The policies of a user or a group. The query's `name` is the holder.

use iam::{EntityKind, EntityRef, IamError};
use serde::Serialize;
use serde_json::{Value, json};
use tenancy::identity::DISABLING_POLICY;

use super::documents::{self, ShownDocument};
use super::grants::{self, ChosenGrant};
use super::listing;
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

pub(super) fn named(visit: &Visit, kind: EntityKind) -> Result<EntityRef<'_>, Problem> {
    let absent = || Problem::not_found(format!("The address names no {}.", kind.word()));
    Ok(kind.named(visit.query.optional("name").ok_or_else(absent)?))
}

pub(super) fn link(holder: EntityRef<'_>) -> Link {
    Link::to(["access", holder.kind.word()]).with("name", holder.name)
}

/// The ARN of a holder that the visitor may not read, as IAM judges a missing one.
pub(super) fn assumed_arn(visit: &Visit, holder: EntityRef<'_>) -> Result<String, Problem> {
    let account = &visit.login()?.who.account;
    Ok(format!("arn:aws:iam::{account}:{}/{}", holder.kind.word(), holder.name))
}

/// Asks [`Visit::may`] about any entity of a kind.
pub(super) fn any_arn(visit: &Visit, kind: EntityKind) -> Result<String, Problem> {
    assumed_arn(visit, kind.named("*"))
}

/// The names of a holder's policies. A list is `None` if the visitor may not read it.
#[derive(Default, Serialize)]
pub(super) struct HeldPolicies {
    /// Pairs of name and ARN.
    attached: Option<Vec<(String, String)>>,
    inline: Option<Vec<String>>,
}

impl HeldPolicies {
    pub(super) async fn read(visit: &Visit, holder: EntityRef<'_>) -> Result<Self, Problem> {
        let (iam, actor) = visit.iam()?;
        let attached = iam.list_attached(&actor, holder, "/").await.unless_denied()?;
        let attached = attached.map(|all| all.into_iter().map(|it| (it.name, it.arn)).collect());
        Ok(Self { attached, inline: iam.list_inline(&actor, holder).await.unless_denied()? })
    }

    pub(super) fn has_disabling(&self) -> bool {
        self.inline.iter().flatten().any(|name| name == DISABLING_POLICY)
    }

    /// Leaves out the policy that marks a user as disabled, which pages show as a state.
    pub(super) fn without_disabling(mut self) -> Self {
        self.inline.iter_mut().for_each(|names| names.retain(|name| name != DISABLING_POLICY));
        self
    }

    /// The value `permissions` of templates: the policies with their texts, and the choices of the forms.
    pub(super) async fn describe(
        self,
        visit: &Visit,
        holder: EntityRef<'_>,
    ) -> Result<Value, Problem> {
        let ((iam, actor), mut inline) = (visit.iam()?, Vec::new());
        for name in self.inline.iter().flatten() {
            let text = iam.get_inline(&actor, holder, name).await.unless_denied()?;
            let document = text.map(|text| ShownDocument::new(visit, &text));
            inline.push(json!({ "name": name, "document": document }));
        }
        Ok(json!({
            "is_complete": self.attached.is_some() && self.inline.is_some(),
            "attached": self.attached.unwrap_or_default(),
            "inline": inline,
            "choices": listing::policy_choices(visit).await?,
            "buckets": grants::bucket_choices(visit).await?,
        }))
    }
}

/// Deletes an entity. If it has dependents, `survey` reads them and `clear` removes them first.
///
/// A visitor who may not delete the entity, or not read its dependents, changes nothing.
pub(super) async fn delete_after<Dependents, Clearing>(
    visit: &Visit,
    target: EntityRef<'_>,
    survey: impl Future<Output = Result<Dependents, Problem>>,
    clear: impl FnOnce(Dependents) -> Clearing,
) -> Result<(), Problem>
where
    Clearing: Future<Output = Result<(), Problem>>,
{
    let (iam, actor) = visit.iam()?;
    match iam.delete(&actor, target).await {
        Err(IamError::DeleteConflict(_)) => {}
        other => return Ok(other?),
    }
    let dependents = Box::pin(survey).await.map_err(|problem| {
        let message = format!("Nothing was changed. {}", problem.message);
        Problem { message, ..problem }
    })?;
    let steps = async {
        Box::pin(clear(dependents)).await?;
        Ok(iam.delete(&actor, target).await?)
    };
    steps.await.map_err(|problem: Problem| {
        let (word, cause) = (target.kind.word(), &problem.message);
        let message = format!(
            "The {word} still exists, but its deletion has begun and is incomplete. {cause}"
        );
        Problem { message, ..problem }
    })
}

/// Blames the field `document` for a policy that is malformed or too large, and `name` for the rest.
pub(super) fn blame(error: IamError, name: &str) -> Problem {
    let field = match &error {
        IamError::MalformedPolicy(_) => "document",
        IamError::LimitExceeded(message) if message.contains("PolicySize") => "document",
        _ => name,
    };
    Problem::from(error).at(field)
}

pub(super) async fn grant(visit: &Visit, kind: EntityKind) -> Outcome {
    let ((iam, actor), holder) = (visit.iam()?, named(visit, kind)?);
    let grant = ChosenGrant::posted(visit).await?;
    if matches!(grant, ChosenGrant::Nothing) {
        return Err(Problem::invalid("Choose one of these.").at("grant"));
    }
    if let Some(name) = grant.inline_name() {
        require_unused(visit, holder, name).await.map_err(|problem| problem.at("bucket"))?;
    }
    grant.give(iam, &actor, holder).await?;
    Ok(Reply::Back)
}

pub(super) async fn attach(visit: &Visit, kind: EntityKind) -> Outcome {
    let (iam, actor) = visit.iam()?;
    let attached = iam.attach(&actor, named(visit, kind)?, visit.form.required("policy")?).await;
    attached.map_err(|error| Problem::from(error).at("policy"))?;
    Ok(Reply::Back)
}

pub(super) async fn detach(visit: &Visit, kind: EntityKind) -> Outcome {
    let (iam, actor) = visit.iam()?;
    iam.detach(&actor, named(visit, kind)?, visit.form.required("policy")?).await?;
    Ok(Reply::Back)
}

pub(super) async fn put_inline(visit: &Visit, kind: EntityKind) -> Outcome {
    let ((iam, actor), holder) = (visit.iam()?, named(visit, kind)?);
    let (name, text) = (visit.form.required("policy")?, documents::posted(visit)?);
    if !visit.form.is_checked("replace") {
        require_unused(visit, holder, name).await.map_err(|problem| problem.at("policy"))?;
    }
    iam.put_inline(&actor, holder, name, &text).await.map_err(|error| blame(error, "policy"))?;
    Ok(Reply::Back)
}

pub(super) async fn delete_inline(visit: &Visit, kind: EntityKind) -> Outcome {
    let (iam, actor) = visit.iam()?;
    iam.delete_inline(&actor, named(visit, kind)?, visit.form.required("policy")?).await?;
    Ok(Reply::Back)
}

/// IAM replaces an inline policy of the same name without a word.
async fn require_unused(visit: &Visit, holder: EntityRef<'_>, name: &str) -> Result<(), Problem> {
    let (iam, actor) = visit.iam()?;
    let taken = iam.list_inline(&actor, holder).await.unless_denied()?.unwrap_or_default();
    if taken.iter().any(|taken| taken == name) {
        return Err(Problem::invalid(format!("The {holder} already has a policy {name}.")));
    }
    Ok(())
}
