//! Creates, reads, lists, renames, tags and deletes entities of every kind, and changes OIDC providers.

use iam::{
    EntityKind, EntitySpec, IdentityRecord, KeyHolder, NewEntity, PageRequest, PolicyUsage,
    ProviderChange, quotas,
};

use super::wire::by_name;
use crate::call::Call;
use crate::error::ApiResult;
use crate::xml::Xml;

pub(super) async fn create(call: &Call, kind: EntityKind) -> ApiResult<Xml> {
    let params = &call.params;
    let text = |name| params.required(name).map(str::to_owned);
    let (name, spec) = match kind {
        EntityKind::User => ("UserName", EntitySpec::User),
        EntityKind::Group => ("GroupName", EntitySpec::Group),
        EntityKind::Role => {
            let max_session_seconds = params.number("MaxSessionDuration")?.unwrap_or(3600);
            let trust = text("AssumeRolePolicyDocument")?;
            ("RoleName", EntitySpec::Role { trust, max_session_seconds })
        }
        EntityKind::Policy => {
            ("PolicyName", EntitySpec::Policy { document: text("PolicyDocument")? })
        }
        EntityKind::Provider => {
            let (client_ids, thumbprints) =
                (params.list("ClientIDList"), params.list("ThumbprintList"));
            ("Url", EntitySpec::Provider { client_ids, thumbprints })
        }
    };
    let has_boundary = matches!(kind, EntityKind::User | EntityKind::Role);
    let new = NewEntity {
        name: text(name)?,
        path: params.get("Path").unwrap_or("/").to_owned(),
        tags: if kind == EntityKind::Group { Vec::new() } else { params.tags()? },
        boundary: params.get("PermissionsBoundary").filter(|_| has_boundary).map(str::to_owned),
        description: params.get("Description").map(str::to_owned),
        spec,
    };
    let (made, xml) = (call.iam().create(&call.actor()?, &new).await?, Xml::default());
    Ok(match kind {
        EntityKind::Provider => xml.text("OpenIDConnectProviderArn", &made.arn).tags(&new.tags),
        EntityKind::Policy => {
            xml.nest("Policy", |it| it.detailed(&made).usage(PolicyUsage::default()))
        }
        _ => xml.nest(kind.title(), |xml| xml.detailed(&made)),
    })
}

pub(super) async fn get(call: &Call, kind: EntityKind) -> ApiResult<Xml> {
    let found = call.iam().get(&call.actor()?, call.target(kind)?).await?;
    let IdentityRecord::Provider(provider) = &found.record else {
        return Ok(Xml::default().nest(kind.title(), |xml| xml.detailed(&found)));
    };
    // AWS omits `https://`, and Terraform expects that.
    Ok(Xml::default()
        .text("Url", provider.url.strip_prefix("https://").unwrap_or(&provider.url))
        .texts("ClientIDList", &provider.client_ids)
        .texts("ThumbprintList", &provider.thumbprints)
        .time("CreateDate", provider.head.created_at_ms)
        .tags(&provider.head.tags))
}

pub(super) async fn get_user(call: &Call) -> ApiResult<Xml> {
    let name = call.params.get("UserName");
    let holder = call.iam().read_holder(&call.actor()?, call.action()?, name).await?;
    Ok(Xml::default().nest("User", |xml| match &holder {
        KeyHolder::User(user) => xml.detailed(user),
        KeyHolder::Root { account, created_at } => {
            xml.text("UserId", account).text("Arn", holder.arn()).time("CreateDate", *created_at)
        }
    }))
}

pub(super) async fn get_group(call: &Call) -> ApiResult<Xml> {
    let (actor, page) = (call.actor()?, call.page()?);
    let (group, users) = call.iam().members(&actor, call.params.required("GroupName")?).await?;
    let xml = Xml::default().nest("Group", |xml| xml.listed(&group));
    Ok(xml.page("Users", &page.cut(users, by_name), |xml, user| {
        let arn = format!("arn:aws:iam::{}:user{}{}", actor.account(), user.path, user.name);
        xml.head(EntityKind::User, user, &arn)
    }))
}

pub(super) async fn list(call: &Call, kind: EntityKind) -> ApiResult<Xml> {
    let page = call.iam().list(&call.actor()?, kind, call.path_prefix(), &call.page()?).await?;
    Ok(Xml::default().page(&format!("{}s", kind.title()), &page, Xml::listed))
}

pub(super) async fn list_providers(call: &Call) -> ApiResult<Xml> {
    let (actor, all) = (call.actor()?, PageRequest::all());
    let providers = call.iam().list(&actor, EntityKind::Provider, "/", &all).await?.items;
    Ok(Xml::default()
        .members("OpenIDConnectProviderList", &providers, |xml, it| xml.text("Arn", &it.arn)))
}

pub(super) async fn rename(call: &Call, kind: EntityKind) -> ApiResult<Xml> {
    let name = call.params.get(&format!("New{}Name", kind.title()));
    call.iam().rename(&call.actor()?, call.target(kind)?, name, call.params.get("NewPath")).await?;
    Ok(Xml::default())
}

pub(super) async fn delete(call: &Call, kind: EntityKind) -> ApiResult<Xml> {
    call.iam().delete(&call.actor()?, call.target(kind)?).await?;
    Ok(Xml::default())
}

pub(super) async fn tag(call: &Call, kind: EntityKind) -> ApiResult<Xml> {
    call.iam().tag(&call.actor()?, call.target(kind)?, &call.params.tags()?).await?;
    Ok(Xml::default())
}

pub(super) async fn untag(call: &Call, kind: EntityKind) -> ApiResult<Xml> {
    call.iam().untag(&call.actor()?, call.target(kind)?, &call.params.list("TagKeys")).await?;
    Ok(Xml::default())
}

pub(super) async fn list_tags(call: &Call, kind: EntityKind) -> ApiResult<Xml> {
    let page = call.page()?;
    let found = call.iam().read(&call.actor()?, call.action()?, call.target(kind)?).await?;
    // A marker must stay short and in ASCII, which a tag's key need not be.
    let mut tags = found.head().tags.clone();
    tags.sort_unstable();
    let page =
        page.cut(tags.into_iter().zip(0..).collect(), |(_, at): &(_, u8)| format!("{at:02}"));
    let tags: Vec<_> = page.items.into_iter().map(|(tag, _)| tag).collect();
    Ok(Xml::default().tags(&tags).marker(page.marker.as_deref()))
}

pub(super) async fn set_client_id(call: &Call, is_added: bool) -> ApiResult<Xml> {
    let id = call.params.required("ClientID")?;
    let change = match is_added {
        true => ProviderChange::AddClientId(id),
        false => ProviderChange::RemoveClientId(id),
    };
    change_provider(call, change).await
}

pub(super) async fn set_thumbprints(call: &Call) -> ApiResult<Xml> {
    change_provider(call, ProviderChange::SetThumbprints(&call.params.list("ThumbprintList"))).await
}

async fn change_provider(call: &Call, change: ProviderChange<'_>) -> ApiResult<Xml> {
    let provider = call.target(EntityKind::Provider)?.name;
    call.iam().change_provider(&call.actor()?, provider, change).await?;
    Ok(Xml::default())
}

pub(super) async fn summary(call: &Call) -> ApiResult<Xml> {
    let counts = call.iam().summary(&call.actor()?).await?;
    let counts = counts.into_iter().map(|(kind, count)| (kind.quota().name.to_owned(), count));
    let limits = quotas::ALL.iter().map(|quota| (format!("{}Quota", quota.name), quota.max));
    let absent = ["AccountMFAEnabled", "InstanceProfiles", "MFADevices", "ServerCertificates"];
    let entries = counts.chain(limits).chain(absent.map(|name| (name.to_owned(), 0)));
    Ok(Xml::default().nest("SummaryMap", |xml| {
        entries.fold(xml, |xml, (key, value)| {
            xml.nest("entry", |xml| xml.text("key", key).text("value", value))
        })
    }))
}
