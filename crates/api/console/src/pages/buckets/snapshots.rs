//! A bucket's snapshots and forks, and its inventories.

use http::Method;
use serde_json::{Value, json};
use xml::Element;

use super::listing::ListPage;
use super::stored::{BucketStore, SettingKind, parse};
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

const INVENTORIES: SettingKind = SettingKind("inventory", "ListInventoryConfigurationsResult");
const SNAPSHOT: &str = "x-tigris-snapshot";
/// Each snapshot brings its dialogs.
const PER_PAGE: usize = 10;

pub(super) async fn view(visit: &Visit, store: &BucketStore<'_>) -> Result<Value, Problem> {
    let listing = store.client.bucket(Method::GET, "").header(SNAPSHOT, store.bucket);
    let listed =
        Box::pin(listing.bytes()).await.unless_denied()?.map(|it| parse(&it)).transpose()?;
    let snapshots = listed.map(|root| {
        let all = root.all("Buckets").flat_map(|it| it.children.iter().rev().map(snapshot));
        ListPage::of(all.collect(), visit.query.text("snapshots"), PER_PAGE)
    });
    let inventories = store.read(INVENTORIES).await.unless_denied()?;
    let inventories =
        inventories.map(|root| Vec::from_iter(root.all("InventoryConfiguration").map(inventory)));
    Ok(json!({ "snapshots": snapshots, "inventories": inventories }))
}

fn snapshot(listed: &Element) -> Value {
    let text = listed.at("Name");
    let (id, name) = text.split_once("; name=").unwrap_or((text, ""));
    json!({ "id": id, "name": name, "created": listed.at("CreationDate") })
}

fn inventory(config: &Element) -> Value {
    json!({
        "id": config.at("Id"),
        "is_enabled": config.at("IsEnabled") == "true",
        "frequency": config.at("Schedule/Frequency"),
        "format": config.at("Destination/S3BucketDestination/Format"),
        "target": config.at("Destination/S3BucketDestination/Bucket").rsplit(':').next(),
    })
}

pub(super) async fn take(visit: &Visit) -> Outcome {
    let (store, name) = (BucketStore::of(visit)?, visit.form.text("name").trim());
    let call = store
        .client
        .bucket(Method::PUT, store.bucket)
        .header(SNAPSHOT, &format!("true; name={name}"));
    Box::pin(call.send()).await.map_err(|problem| problem.at("name"))?;
    Ok(Reply::Back)
}

pub(super) async fn fork(visit: &Visit) -> Outcome {
    let (store, fork) = (BucketStore::of(visit)?, visit.form.required("fork")?);
    let call = store
        .client
        .bucket(Method::PUT, fork)
        .header("x-tigris-fork-source-bucket", store.bucket)
        .header("x-tigris-fork-source-bucket-snapshot", visit.form.required("snapshot")?);
    Box::pin(call.send()).await.map_err(|problem| problem.at("fork"))?;
    Ok(Reply::Go(Link::to(["buckets"])))
}

pub(super) async fn delete(visit: &Visit) -> Outcome {
    let (store, snapshot) = (BucketStore::of(visit)?, visit.form.required("snapshot")?);
    let call = store
        .client
        .bucket(Method::DELETE, store.bucket)
        .header("x-tigris-snapshot-version", snapshot);
    Box::pin(call.send()).await?;
    Ok(Reply::Back)
}
