//! The list of users, the form that creates one, and a user's page.

use iam::{
    EntityKind, EntitySpec, IamError, IamResult, Identity, IdentityRecord, KeyInfo, NewEntity,
};
use serde_json::{Value, json};
use tenancy::identity::{DISABLING_DOCUMENT, DISABLING_POLICY, PolicySet};

use super::bonds::HolderBonds;
use super::grants::{self, ChosenGrant};
use super::holders::{self, HeldPolicies};
use super::{keys, listing};
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

const OFFERS: &[&str] = &[
    "iam:PutUserPolicy",
    "iam:DeleteUserPolicy",
    "iam:AttachUserPolicy",
    "iam:DetachUserPolicy",
    "iam:CreateLoginProfile",
    "iam:UpdateLoginProfile",
    "iam:DeleteLoginProfile",
    "iam:SimulatePrincipalPolicy",
    "iam:DeleteUser",
];
/// The steps of the form that creates a user.
const CREATION_STEPS: &[&str] = &[
    "iam:CreateUser",
    "iam:CreateLoginProfile",
    "iam:PutUserPolicy",
    "iam:AttachUserPolicy",
    "iam:CreateAccessKey",
];
const MEMBERSHIP_OFFERS: &[&str] = &["iam:AddUserToGroup", "iam:RemoveUserFromGroup"];

pub(super) async fn list(visit: &Visit) -> Outcome {
    let (users, paging) = listing::page(visit, EntityKind::User).await?;
    let mut rows = Vec::new();
    for user in users.iter().flatten() {
        rows.push(row(visit, user).await?);
    }
    let may = visit.may_each(CREATION_STEPS, &holders::any_arn(visit, EntityKind::User)?).await?;
    let data = json!({
        "users": users.map(|_| rows),
        "paging": paging,
        "buckets": grants::bucket_choices(visit).await?,
        "may": may,
    });
    Reply::page("access/users.html", data)
}

fn is_disabling(holder: &Identity) -> bool {
    holder.record.policies().is_some_and(PolicySet::is_disabling)
}

/// The name of the first group that disables its members.
fn disabling_group(groups: Option<&[Identity]>) -> Option<&str> {
    groups?.iter().find(|group| is_disabling(group)).map(|group| group.head().name.as_str())
}

fn names_of(groups: Option<&[Identity]>) -> Option<Vec<&str>> {
    Some(groups?.iter().map(|group| group.head().name.as_str()).collect())
}

/// Each column needs a permission of its own. An empty column needs no call, and looks the same as a denied one.
async fn row(visit: &Visit, identity: &Identity) -> Result<Value, Problem> {
    let ((iam, actor), head) = (visit.iam()?, identity.head());
    let (mut policies, mut groups, mut keys) = (HeldPolicies::default(), None, None);
    // A group can disable its members, so without the groups the state is unknown.
    let mut are_groups_hidden = false;
    if let IdentityRecord::User(user) = &identity.record {
        if !user.policies.attached.is_empty() || !user.policies.inline.is_empty() {
            policies = HeldPolicies::read(visit, EntityKind::User.named(&head.name)).await?;
        }
        if !user.groups.is_empty() {
            groups = groups_of(visit, &head.name).await?;
            are_groups_hidden = groups.is_none();
        }
        if !user.keys.is_empty() {
            keys = iam.list_keys(&actor, Some(&head.name)).await.unless_denied()?;
        }
    }
    Ok(json!({
        "name": head.name,
        "created_at": head.created_at_ms,
        "is_disabled": is_disabling(identity) || disabling_group(groups.as_deref()).is_some(),
        "are_groups_hidden": are_groups_hidden,
        "policies": policies.without_disabling(),
        "groups": names_of(groups.as_deref()),
        "keys": keys.map(|keys| keys.len()),
    }))
}

async fn groups_of(visit: &Visit, user: &str) -> Result<Option<Vec<Identity>>, Problem> {
    let (iam, actor) = visit.iam()?;
    iam.groups_of(&actor, user).await.unless_denied()
}

pub(super) async fn create(visit: &Visit) -> Outcome {
    let ((iam, actor), name) = (visit.iam()?, visit.form.required("name")?);
    let password = Some(visit.form.text("password")).filter(|password| !password.is_empty());
    let checked = password.map_or(Ok(()), iam::validate_password);
    checked.map_err(|error| Problem::from(error).at("password"))?;
    let grant = ChosenGrant::posted(visit).await?;
    let created = iam.create(&actor, &NewEntity::new(name, EntitySpec::User)).await;
    created.map_err(|error| Problem::from(error).at("name"))?;
    let user = EntityKind::User.named(name);
    // The key comes last, because only this reply can show its secret.
    let equip = async {
        grant.give(iam, &actor, user).await?;
        if let Some(password) = password {
            iam.set_password(&actor, name, password).await?;
        }
        if !visit.form.is_checked("key") {
            return Ok(None);
        }
        IamResult::Ok(Some(iam.create_key(&actor, Some(name), "").await?.1))
    };
    let error = match equip.await {
        Ok(Some(made)) => {
            return keys::reveal(visit, Some(name), &made.key, Some(&made.token), true).await;
        }
        Ok(None) => return Ok(Reply::Go(holders::link(user))),
        Err(error) => error,
    };
    // Steps that were not reached fail here too. Only the deletion tells whether everything is undone.
    if password.is_some() {
        iam.remove_password(&actor, name).await.ok();
    }
    grant.revoke(iam, &actor, user).await.ok();
    let message = match iam.delete(&actor, user).await {
        Ok(()) => format!("The user was not created. {error}"),
        Err(_) => format!("The user {name} was created, but not set up. {error}"),
    };
    Err(Problem::of_kind(error.kind(), message))
}

pub(super) async fn show(visit: &Visit) -> Outcome {
    let ((iam, actor), user) = (visit.iam()?, holders::named(visit, EntityKind::User)?);
    let identity = iam.get(&actor, user).await.unless_denied()?;
    let name = identity.as_ref().map_or(user.name, |identity| &identity.head().name);
    let assumed = holders::assumed_arn(visit, user)?;
    let arn = identity.as_ref().map_or(&assumed, |identity| &identity.arn);
    let mut may = visit.may_each(OFFERS, arn).await?;
    let any_group = holders::any_arn(visit, EntityKind::Group)?;
    may.extend(visit.may_each(MEMBERSHIP_OFFERS, &any_group).await?);
    let policies = HeldPolicies::read(visit, user).await?;
    let is_disabled = identity.as_ref().is_some_and(is_disabling) || policies.has_disabling();
    let groups = groups_of(visit, name).await?;
    let data = json!({
        "name": name,
        "may": may,
        "is_disabled": is_disabled,
        "disabling_group": disabling_group(groups.as_deref()),
        "identity": identity.as_ref().map(|identity| json!({
            "arn": identity.arn,
            "created_at": identity.head().created_at_ms,
            "boundary": identity.boundary_arn,
        })),
        "permissions": policies.without_disabling().describe(visit, user).await?,
        "groups": names_of(groups.as_deref()),
        "group_choices": listing::names(visit, EntityKind::Group).await?,
        "keys": keys::rows(visit, Some(name)).await?,
        "key_offers": Box::pin(keys::offers(visit, arn)).await?,
        "now": visit.now(),
        "has_password": iam.has_password(&actor, name).await.unless_denied()?,
    });
    Reply::page("access/user.html", data)
}

pub(super) async fn set_password(visit: &Visit) -> Outcome {
    let ((iam, actor), user) = (visit.iam()?, holders::named(visit, EntityKind::User)?);
    let set = iam.set_password(&actor, user.name, visit.form.text("password")).await;
    set.map_err(|error| Problem::from(error).at("password"))?;
    Ok(Reply::Back)
}

pub(super) async fn remove_password(visit: &Visit) -> Outcome {
    let (iam, actor) = visit.iam()?;
    iam.remove_password(&actor, holders::named(visit, EntityKind::User)?.name).await?;
    Ok(Reply::Back)
}

fn is_visitor(visit: &Visit, user: &str) -> Result<bool, Problem> {
    Ok(visit.login()?.who.user.as_deref().is_some_and(|own| own.eq_ignore_ascii_case(user)))
}

/// Marks the user as `mc admin user disable` does, so either tool can enable it again.
pub(super) async fn disable(visit: &Visit) -> Outcome {
    let (iam, actor) = visit.iam()?;
    let user = holders::named(visit, EntityKind::User)?;
    if is_visitor(visit, user.name)? {
        return Err(Problem::invalid("You cannot disable the user that you are signed in as."));
    }
    let marked = iam.put_inline(&actor, user, DISABLING_POLICY, DISABLING_DOCUMENT).await;
    marked.map_err(|error| match error {
        IamError::LimitExceeded(_) => {
            let message = "The user was not disabled: that adds a short inline policy, and its \
                inline policies have reached their size limit. Shorten or delete one of them.";
            Problem::of_kind(error.kind(), message)
        }
        other => other.into(),
    })?;
    Ok(Reply::Back)
}

pub(super) async fn enable(visit: &Visit) -> Outcome {
    let (iam, actor) = visit.iam()?;
    iam.delete_inline(&actor, holders::named(visit, EntityKind::User)?, DISABLING_POLICY).await?;
    Ok(Reply::Back)
}

/// What keeps a user from being deleted.
struct UserDependents<'a> {
    has_password: bool,
    keys: Vec<KeyInfo>,
    bonds: HolderBonds<'a>,
}

impl UserDependents<'_> {
    async fn remove(self, visit: &Visit, user: &str) -> Result<(), Problem> {
        let (iam, actor) = visit.iam()?;
        // The credentials go first, because the loss of a policy that denies would widen their rights.
        if self.has_password {
            iam.remove_password(&actor, user).await?;
        }
        for info in self.keys {
            iam.delete_key(&actor, Some(user), info.key.id.as_str()).await?;
        }
        self.bonds.remove(visit).await
    }
}

pub(super) async fn delete(visit: &Visit) -> Outcome {
    let ((iam, actor), user) = (visit.iam()?, holders::named(visit, EntityKind::User)?);
    if is_visitor(visit, user.name)? {
        // The first steps would end the login that the later ones need.
        return Err(Problem::invalid("You cannot delete the user that you are signed in as."));
    }
    let survey = async {
        Ok(UserDependents {
            has_password: iam.has_password(&actor, user.name).await?,
            keys: iam.list_keys(&actor, Some(user.name)).await?,
            bonds: HolderBonds::read(visit, user).await?,
        })
    };
    holders::delete_after(visit, user, survey, |found| found.remove(visit, user.name)).await?;
    Ok(Reply::Go(Link::to(["access"])))
}
