//! The policies and boundaries of users, groups and roles, the members of groups, and the settings of roles.

use iam::EntityKind;

use super::wire::by_name;
use crate::call::Call;
use crate::error::ApiResult;
use crate::xml::Xml;

pub(super) async fn put_inline(call: &Call, kind: EntityKind) -> ApiResult<Xml> {
    let (name, text) =
        (call.params.required("PolicyName")?, call.params.required("PolicyDocument")?);
    call.iam().put_inline(&call.actor()?, call.target(kind)?, name, text).await?;
    Ok(Xml::default())
}

pub(super) async fn get_inline(call: &Call, kind: EntityKind) -> ApiResult<Xml> {
    let (holder, name) = (call.target(kind)?, call.params.required("PolicyName")?);
    let text = call.iam().get_inline(&call.actor()?, holder, name).await?;
    Ok(Xml::default()
        .text(&format!("{}Name", kind.title()), holder.name)
        .text("PolicyName", name)
        .document("PolicyDocument", &text))
}

pub(super) async fn list_inline(call: &Call, kind: EntityKind) -> ApiResult<Xml> {
    let page = call.page()?;
    let names = call.iam().list_inline(&call.actor()?, call.target(kind)?).await?;
    let page = page.cut(names, String::clone);
    Ok(Xml::default().texts("PolicyNames", &page.items).marker(page.marker.as_deref()))
}

pub(super) async fn delete_inline(call: &Call, kind: EntityKind) -> ApiResult<Xml> {
    let name = call.params.required("PolicyName")?;
    call.iam().delete_inline(&call.actor()?, call.target(kind)?, name).await?;
    Ok(Xml::default())
}

pub(super) async fn set_attached(
    call: &Call,
    kind: EntityKind,
    is_attached: bool,
) -> ApiResult<Xml> {
    let (actor, holder) = (call.actor()?, call.target(kind)?);
    let policy = call.params.required("PolicyArn")?;
    match is_attached {
        true => call.iam().attach(&actor, holder, policy).await?,
        false => call.iam().detach(&actor, holder, policy).await?,
    }
    Ok(Xml::default())
}

pub(super) async fn list_attached(call: &Call, kind: EntityKind) -> ApiResult<Xml> {
    let (actor, page) = (call.actor()?, call.page()?);
    let all = call.iam().list_attached(&actor, call.target(kind)?, call.path_prefix()).await?;
    // A canned policy and one of the tenant may share a name; the beginning of their ARNs differs.
    let page = page.cut(all, |policy| format!("{} {:.16}", policy.name, policy.arn));
    Ok(Xml::default().page("AttachedPolicies", &page, |xml, policy| {
        xml.text("PolicyName", &policy.name).text("PolicyArn", &policy.arn)
    }))
}

pub(super) async fn set_boundary(call: &Call, kind: EntityKind, is_set: bool) -> ApiResult<Xml> {
    let policy = is_set.then(|| call.params.required("PermissionsBoundary")).transpose()?;
    call.iam().set_boundary(&call.actor()?, call.target(kind)?, policy).await?;
    Ok(Xml::default())
}

pub(super) async fn set_member(call: &Call, is_member: bool) -> ApiResult<Xml> {
    let (group, user) = (call.params.required("GroupName")?, call.params.required("UserName")?);
    match is_member {
        true => call.iam().add_member(&call.actor()?, group, user).await?,
        false => call.iam().remove_member(&call.actor()?, group, user).await?,
    }
    Ok(Xml::default())
}

pub(super) async fn groups_of(call: &Call) -> ApiResult<Xml> {
    let page = call.page()?;
    let groups = call.iam().groups_of(&call.actor()?, call.params.required("UserName")?).await?;
    Ok(Xml::default().page("Groups", &page.cut(groups, |it| by_name(it.head())), Xml::listed))
}

pub(super) async fn update_role(call: &Call) -> ApiResult<Xml> {
    let (role, description) = (call.params.required("RoleName")?, call.params.get("Description"));
    let seconds = call.params.number("MaxSessionDuration")?;
    call.iam().update_role(&call.actor()?, role, description, seconds).await?;
    Ok(Xml::default())
}

pub(super) async fn set_description(call: &Call) -> ApiResult<Xml> {
    let (role, text) = (call.params.required("RoleName")?, call.params.required("Description")?);
    let role = call.iam().set_role_description(&call.actor()?, role, text).await?;
    Ok(Xml::default().nest("Role", |xml| xml.detailed(&role)))
}

pub(super) async fn set_trust(call: &Call) -> ApiResult<Xml> {
    let (role, text) = (call.params.required("RoleName")?, call.params.required("PolicyDocument")?);
    call.iam().set_trust(&call.actor()?, role, text).await?;
    Ok(Xml::default())
}
