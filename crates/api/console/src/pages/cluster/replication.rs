//! The replication targets of all buckets, and their backlog.

use control::SecretUrl;
use control::buckets::links::{AddLink, FetchLink, ListLinks, RemoveLink, ResyncLink};
use serde_json::json;
use types::units::ByteSize;

use super::paging::ListPage;
use crate::problem::Problem;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

pub(super) async fn list(visit: &Visit) -> Outcome {
    let links = ListPage::asked(visit, visit.operate(ListLinks).await?)?;
    Reply::page("cluster/replication.html", json!({ "links": links }))
}

pub(super) async fn add(visit: &Visit) -> Outcome {
    let (form, (bucket, name)) = (&visit.form, link(visit)?);
    let request = AddLink {
        bucket,
        name,
        url: SecretUrl(form.required("url")?.to_owned()),
        access_key_id: form.optional("key_id").map(str::to_owned),
        secret_access_key: form.optional("secret").map(|secret| SecretUrl(secret.to_owned())),
        session_token: None,
        region: form.optional("region").map(str::to_owned),
        kind: None,
        prefix: Some(form.text("prefix").to_owned()).filter(|prefix| !prefix.is_empty()),
        class: None,
        bandwidth: form.parsed::<ByteSize>("bandwidth")?.map(|limit| limit.0),
        keeps_deleted: form.is_checked("keeps_deleted").then_some(true),
        only_new: None,
        replace: form.is_checked("replace"),
    };
    visit.operate(request).await?;
    Ok(Reply::Back)
}

pub(super) async fn resync(visit: &Visit) -> Outcome {
    let (bucket, name) = link(visit)?;
    visit.operate(ResyncLink { bucket, name, revives: visit.form.is_checked("revives") }).await?;
    Ok(Reply::Back)
}

pub(super) async fn fetch(visit: &Visit) -> Outcome {
    let (bucket, name) = link(visit)?;
    visit.operate(FetchLink { bucket, name }).await?;
    Ok(Reply::Back)
}

pub(super) async fn remove(visit: &Visit) -> Outcome {
    let (bucket, name) = link(visit)?;
    visit.operate(RemoveLink { bucket, name }).await?;
    Ok(Reply::Back)
}

fn link(visit: &Visit) -> Result<(String, Option<String>), Problem> {
    Ok((visit.form.required("bucket")?.to_owned(), visit.form.optional("name").map(str::to_owned)))
}
