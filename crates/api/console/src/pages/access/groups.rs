//! The list of groups, a group's page, and membership.

use iam::{EntityKind, EntitySpec, NewEntity};
use serde_json::json;

use super::bonds::HolderBonds;
use super::holders::{self, HeldPolicies};
use super::listing::{self, Paging};
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

const OFFERS: &[&str] = &[
    "iam:PutGroupPolicy",
    "iam:DeleteGroupPolicy",
    "iam:AttachGroupPolicy",
    "iam:DetachGroupPolicy",
    "iam:AddUserToGroup",
    "iam:RemoveUserFromGroup",
    "iam:DeleteGroup",
];

pub(super) async fn list(visit: &Visit) -> Outcome {
    let (groups, paging) = listing::page(visit, EntityKind::Group).await?;
    let mut rows = Vec::new();
    for group in groups.iter().flatten() {
        let head = group.head();
        let policies = HeldPolicies::read(visit, EntityKind::Group.named(&head.name)).await?;
        rows.push(
            json!({ "name": head.name, "created_at": head.created_at_ms, "policies": policies }),
        );
    }
    let may_create =
        visit.may("iam:CreateGroup", &holders::any_arn(visit, EntityKind::Group)?).await?;
    let data =
        json!({ "groups": groups.map(|_| rows), "paging": paging, "may_create": may_create });
    Reply::page("access/groups.html", data)
}

pub(super) async fn create(visit: &Visit) -> Outcome {
    let ((iam, actor), name) = (visit.iam()?, visit.form.required("name")?);
    let created = iam.create(&actor, &NewEntity::new(name, EntitySpec::Group)).await;
    created.map_err(|error| Problem::from(error).at("name"))?;
    Ok(Reply::Go(holders::link(EntityKind::Group.named(name))))
}

pub(super) async fn show(visit: &Visit) -> Outcome {
    let ((iam, actor), group) = (visit.iam()?, holders::named(visit, EntityKind::Group)?);
    let (identity, members) = iam.members(&actor, group.name).await.unless_denied()?.unzip();
    let names = members.map(|all| Vec::from_iter(all.into_iter().map(|member| member.name)));
    let mut choices = listing::names(visit, EntityKind::User).await?;
    if let Some((choices, names)) = choices.as_mut().zip(names.as_ref()) {
        choices.retain(|user| !names.contains(user));
    }
    let (count, mut paging) = (names.as_ref().map(Vec::len), Paging::of(visit));
    let request = paging.request(visit);
    let page = names.map(|names| request.cut(names, |name| name.to_ascii_lowercase()));
    paging.next = page.as_ref().and_then(|page| page.marker.clone());
    let assumed = holders::assumed_arn(visit, group)?;
    let arn = identity.as_ref().map_or(&assumed, |identity| &identity.arn);
    let data = json!({
        "may": visit.may_each(OFFERS, arn).await?,
        "name": identity.as_ref().map_or(group.name, |identity| &identity.head().name),
        "arn": identity.as_ref().map(|identity| &identity.arn),
        "permissions": HeldPolicies::read(visit, group).await?.describe(visit, group).await?,
        "members": page.map(|page| page.items),
        "member_count": count,
        "paging": paging,
        "user_choices": choices,
    });
    Reply::page("access/group.html", data)
}

/// The group, the user, and the field of the form. The page of `kind` names one of them, and its form the other.
fn membership(visit: &Visit, kind: EntityKind) -> Result<(&str, &str, &'static str), Problem> {
    let own = holders::named(visit, kind)?.name;
    Ok(match kind {
        EntityKind::Group => (own, visit.form.required("user")?, "user"),
        _ => (visit.form.required("group")?, own, "group"),
    })
}

pub(super) async fn join(visit: &Visit, kind: EntityKind) -> Outcome {
    let ((iam, actor), (group, user, field)) = (visit.iam()?, membership(visit, kind)?);
    iam.add_member(&actor, group, user).await.map_err(|error| Problem::from(error).at(field))?;
    Ok(Reply::Back)
}

pub(super) async fn leave(visit: &Visit, kind: EntityKind) -> Outcome {
    let ((iam, actor), (group, user, _)) = (visit.iam()?, membership(visit, kind)?);
    iam.remove_member(&actor, group, user).await?;
    Ok(Reply::Back)
}

pub(super) async fn delete(visit: &Visit) -> Outcome {
    let ((iam, actor), group) = (visit.iam()?, holders::named(visit, EntityKind::Group)?);
    // Only a group with dependents needs the list, so a denial waits until then.
    let members = iam.members(&actor, group.name).await.map(|(_, members)| members);
    let own = visit.login()?.who.user.as_ref();
    if members.iter().flatten().any(|member| Some(&member.name) == own) {
        // The later steps may need the rights that the first ones take away.
        return Err(Problem::invalid("You are a member of this group. Leave it first."));
    }
    let survey = async { Ok((members?, HolderBonds::read(visit, group).await?)) };
    let actor = &actor;
    holders::delete_after(visit, group, survey, |(members, bonds)| async move {
        // The members go first, so that none keeps the group's allows without its denies.
        for member in members {
            iam.remove_member(actor, group.name, &member.name).await?;
        }
        bonds.remove(visit).await
    })
    .await?;
    Ok(Reply::Go(Link::to(["access", "groups"])))
}
