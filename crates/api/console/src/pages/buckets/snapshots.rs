//! A bucket's snapshots and forks, and its inventories.

use http::Method;
use serde_json::{Value, json};
use types::percent;
use xml::Element;

use super::listing::ListPage;
use super::stored::{BucketStore, SettingKind};
use crate::pages::objects::snapshots;
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

const INVENTORIES: SettingKind = SettingKind("inventory", "ListInventoryConfigurationsResult");
const SNAPSHOT: &str = "x-tigris-snapshot";
const ACTIONS: [&str; 3] =
    ["s3:CreateBucketSnapshot", "s3:DeleteBucketSnapshot", "s3:ListBucketVersions"];
/// Each snapshot brings its dialogs.
const PER_PAGE: usize = 10;

pub(super) async fn view(visit: &Visit, store: &BucketStore<'_>) -> Result<Value, Problem> {
    let listed = snapshots::list(&store.client, store.bucket).await?;
    let snapshots = listed.map(|all| ListPage::of(all, visit.query.text("snapshots"), PER_PAGE));
    let mut may = visit.may_each(&ACTIONS, &format!("arn:aws:s3:::{}", store.bucket)).await?;
    may.insert("CreateBucket", visit.may("s3:CreateBucket", "arn:aws:s3:::*").await?);
    let inventories = store.read(INVENTORIES).await.unless_denied()?;
    let inventories =
        inventories.map(|root| Vec::from_iter(root.all("InventoryConfiguration").map(inventory)));
    Ok(json!({ "snapshots": snapshots, "inventories": inventories, "may": may }))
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
    let store = BucketStore::of(visit)?;
    let name = visit.form.text("name").trim();
    let name = percent::encode(name, percent::COMPONENT);
    let call = store
        .client
        .bucket(Method::PUT, store.bucket)
        .header(SNAPSHOT, &format!("true; name*=UTF-8''{name}"));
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
