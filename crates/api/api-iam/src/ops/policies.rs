//! Managed policies and their versions.

use iam::{EntityKind, IdentityRecord, PolicyFilter, UsageKind};
use tenancy::identity::PolicyVersion;

use super::wire::by_name;
use crate::call::Call;
use crate::error::ApiResult;
use crate::params::invalid;
use crate::xml::Xml;

fn version_number(call: &Call) -> ApiResult<u32> {
    let digits = call.params.required("VersionId")?.strip_prefix('v');
    let digits = digits.filter(|digits| !digits.starts_with(['0', '+']));
    digits.and_then(|it| it.parse().ok()).ok_or_else(|| invalid("VersionId", "be v and a number"))
}

fn usage_filter(call: &Call) -> ApiResult<Option<UsageKind>> {
    let words = [
        ("PermissionsPolicy", UsageKind::Attachment),
        ("PermissionsBoundary", UsageKind::Boundary),
    ];
    call.params.choice("PolicyUsageFilter", &words)
}

fn write_version(xml: Xml, version: &PolicyVersion, is_default: bool) -> Xml {
    xml.text("VersionId", format!("v{}", version.number))
        .text("IsDefaultVersion", is_default)
        .time("CreateDate", version.created_at_ms)
}

pub(super) async fn get(call: &Call) -> ApiResult<Xml> {
    let arn = call.params.required("PolicyArn")?;
    let (policy, usage) = call.iam().get_policy(&call.actor()?, arn).await?;
    Ok(Xml::default().nest("Policy", |xml| xml.detailed(&policy).usage(usage)))
}

pub(super) async fn list(call: &Call) -> ApiResult<Xml> {
    let scopes = [("All", None), ("AWS", Some(true)), ("Local", Some(false))];
    let only_attached = call.params.flag("OnlyAttached")?.then_some(UsageKind::Attachment);
    let filter = PolicyFilter {
        path_prefix: Some(call.path_prefix().to_owned()),
        is_canned: call.params.choice("Scope", &scopes)?.flatten(),
        used_as: usage_filter(call)?.or(only_attached),
    };
    let page = call.iam().list_policies(&call.actor()?, &filter, &call.page()?).await?;
    Ok(Xml::default()
        .page("Policies", &page, |xml, (policy, usage)| xml.listed(policy).usage(*usage)))
}

pub(super) async fn list_holders(call: &Call) -> ApiResult<Xml> {
    let kinds = [EntityKind::Group, EntityKind::Role, EntityKind::User];
    let (arn, page) = (call.params.required("PolicyArn")?, call.page()?);
    let [groups, roles, users] = kinds.map(|kind| (kind.title(), Some(kind)));
    let filters = [groups, roles, users, ("LocalManagedPolicy", None), ("AWSManagedPolicy", None)];
    let wanted = call.params.choice("EntityFilter", &filters)?.flatten();
    let mut all = call.iam().policy_holders(&call.actor()?, arn, usage_filter(call)?).await?;
    all.retain(|holder| {
        wanted.is_none_or(|kind| kind == holder.kind)
            && holder.head.path.starts_with(call.path_prefix())
    });
    let page = page.cut(all, |holder| format!("{} {}", holder.kind.word(), by_name(&holder.head)));
    let write = |xml: Xml, kind: EntityKind| {
        let holders: Vec<_> = page.items.iter().filter(|holder| holder.kind == kind).collect();
        xml.members(&format!("Policy{}s", kind.title()), &holders, |xml, holder| {
            xml.name_and_id(kind, &holder.head)
        })
    };
    Ok(kinds.into_iter().fold(Xml::default(), write).marker(page.marker.as_deref()))
}

pub(super) async fn create_version(call: &Call) -> ApiResult<Xml> {
    let (arn, text) = (call.params.required("PolicyArn")?, call.params.required("PolicyDocument")?);
    let is_default = call.params.flag("SetAsDefault")?;
    let version = call.iam().create_version(&call.actor()?, arn, text, is_default).await?;
    Ok(Xml::default().nest("PolicyVersion", |xml| write_version(xml, &version, is_default)))
}

pub(super) async fn get_version(call: &Call) -> ApiResult<Xml> {
    let (arn, number) = (call.params.required("PolicyArn")?, version_number(call)?);
    let (version, is_default) = call.iam().get_version(&call.actor()?, arn, number).await?;
    Ok(Xml::default().nest("PolicyVersion", |xml| {
        write_version(xml.document("Document", &version.text), &version, is_default)
    }))
}

pub(super) async fn list_versions(call: &Call) -> ApiResult<Xml> {
    let (target, page) = (call.target(EntityKind::Policy)?, call.page()?);
    let found = call.iam().read(&call.actor()?, call.action()?, target).await?;
    let IdentityRecord::Policy(policy) = found.record else { return Ok(Xml::default()) };
    let newest_first = page.cut(policy.versions, |it| format!("{:010}", u32::MAX - it.number));
    Ok(Xml::default().page("Versions", &newest_first, |xml, version| {
        write_version(xml, version, version.number == policy.default_version)
    }))
}

pub(super) async fn set_default_version(call: &Call) -> ApiResult<Xml> {
    let (arn, number) = (call.params.required("PolicyArn")?, version_number(call)?);
    call.iam().set_default_version(&call.actor()?, arn, number).await?;
    Ok(Xml::default())
}

pub(super) async fn delete_version(call: &Call) -> ApiResult<Xml> {
    let (arn, number) = (call.params.required("PolicyArn")?, version_number(call)?);
    call.iam().delete_version(&call.actor()?, arn, number).await?;
    Ok(Xml::default())
}
