//! Access keys.

use iam::KeyInfo;

use crate::call::Call;
use crate::error::ApiResult;
use crate::params::invalid;
use crate::xml::Xml;

/// The label under which the operator sees the keys that this API made.
const LABEL: &str = "iam";

fn write_key(xml: Xml, KeyInfo { key, user }: &KeyInfo) -> Xml {
    xml.optional("UserName", user.as_deref())
        .text("AccessKeyId", &key.id)
        .text("Status", if key.is_disabled { "Inactive" } else { "Active" })
        .time("CreateDate", key.created_at)
}

pub(super) async fn create(call: &Call) -> ApiResult<Xml> {
    let user = call.params.get("UserName");
    let (info, made) = call.iam().create_key(&call.actor()?, user, LABEL).await?;
    Ok(Xml::default().nest("AccessKey", |xml| {
        write_key(xml, &info).text("SecretAccessKey", made.key.secret.expose())
    }))
}

pub(super) async fn list(call: &Call) -> ApiResult<Xml> {
    let page = call.page()?;
    let keys = call.iam().list_keys(&call.actor()?, call.params.get("UserName")).await?;
    let page = page.cut(keys, |info| info.key.id.to_string());
    Ok(Xml::default().page("AccessKeyMetadata", &page, write_key))
}

pub(super) async fn update(call: &Call) -> ApiResult<Xml> {
    let (user, id) = (call.params.get("UserName"), call.params.required("AccessKeyId")?);
    let is_disabled = call.params.choice("Status", &[("Active", false), ("Inactive", true)])?;
    let is_disabled = is_disabled.ok_or_else(|| invalid("Status", "not be null"))?;
    call.iam().set_key_disabled(&call.actor()?, user, id, is_disabled).await?;
    Ok(Xml::default())
}

pub(super) async fn delete(call: &Call) -> ApiResult<Xml> {
    let (user, id) = (call.params.get("UserName"), call.params.required("AccessKeyId")?);
    call.iam().delete_key(&call.actor()?, user, id).await?;
    Ok(Xml::default())
}

pub(super) async fn last_use(call: &Call) -> ApiResult<Xml> {
    let id = call.params.required("AccessKeyId")?;
    let (info, used) = call.iam().key_last_use(&call.actor()?, id).await?;
    let xml = Xml::default().optional("UserName", info.user.as_deref());
    Ok(xml.nest("AccessKeyLastUsed", |xml| match &used {
        Some(used) => xml
            .time("LastUsedDate", used.at)
            .text("ServiceName", &used.service)
            .text("Region", &call.config.region),
        None => xml.text("ServiceName", "N/A").text("Region", "N/A"),
    }))
}
