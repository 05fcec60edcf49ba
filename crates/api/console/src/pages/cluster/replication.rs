//! The replication targets of all buckets, and their backlog.

use std::collections::BTreeSet;

use control::SecretUrl;
use control::accounting::usage::GetUsage;
use control::buckets::links::{AddLink, FetchLink, ListLinks, RemoveLink, ResyncLink};
use serde_json::json;
use types::units::ByteSize;
use usage::{GroupBy, UsageQuery};

use super::paging::ListPage;
use crate::problem::Problem;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

/// With more buckets than this, the form has a text field instead of a list.
const CHOICES_MAX: usize = 1000;

pub(super) async fn list(visit: &Visit) -> Outcome {
    let links = ListPage::asked(visit, visit.operate(ListLinks).await?)?;
    let data = json!({
        "links": links,
        "buckets": bucket_names(visit).await,
        "chosen": visit.query.text("bucket"),
    });
    Reply::page("cluster/replication.html", data)
}

/// The buckets of all tenants; `None` if they are too many or cannot be listed.
async fn bucket_names(visit: &Visit) -> Option<BTreeSet<String>> {
    let query = UsageQuery {
        by: Some(GroupBy::Bucket),
        period: Some("today".to_owned()),
        limit: Some(CHOICES_MAX + 1),
        ..UsageQuery::default()
    };
    let rows = Box::pin(visit.operate(GetUsage { tenant: None, query })).await.ok()?.rows;
    let is_whole = rows.len() <= CHOICES_MAX;
    let names = rows.into_iter().filter(|row| !row.is_deleted).filter_map(|row| row.bucket);
    is_whole.then(|| names.collect())
}

pub(super) async fn add(visit: &Visit) -> Outcome {
    save(visit, request(visit)?).await
}

pub(super) async fn change(visit: &Visit) -> Outcome {
    let request = AddLink { replace: true, ..request(visit)? };
    if request.prefix.is_some() {
        require_one_prefix(visit, &request).await?;
    }
    save(visit, request).await
}

/// A new prefix replaces that of every rule. The tenant may have added rules since the page was shown.
async fn require_one_prefix(visit: &Visit, request: &AddLink) -> Result<(), Problem> {
    let mut links = visit.operate(ListLinks).await?;
    links.retain(|it| it.bucket == request.bucket && Some(&it.name) == request.name.as_ref());
    if BTreeSet::from_iter(links.iter().flat_map(|it| &it.prefixes)).len() > 1 {
        return Err(Problem::invalid(
            "Nothing was changed: the bucket's rules for this target have several prefixes, and yours would replace them all.",
        ));
    }
    Ok(())
}

async fn save(visit: &Visit, request: AddLink) -> Outcome {
    visit.operate(request).await.map_err(in_words_of_the_form)?;
    Ok(Reply::Back)
}

/// An option whose field still has the value that the page showed is left out, so a target keeps it exactly.
fn request(visit: &Visit) -> Result<AddLink, Problem> {
    let form = &visit.form;
    let is_changed = |field: &str| form.text(field) != form.text(&format!("shown_{field}"));
    let (bucket, name) = link(visit)?;
    let mut bandwidth = None;
    if is_changed("bandwidth") {
        bandwidth = Some(form.parsed::<ByteSize>("bandwidth")?.map_or(0, |limit| limit.0));
    }
    Ok(AddLink {
        bucket,
        name,
        url: SecretUrl(form.required("url")?.to_owned()),
        access_key_id: form.optional("key_id").map(str::to_owned),
        secret_access_key: form.optional("secret").map(|secret| SecretUrl(secret.to_owned())),
        session_token: None,
        region: form.optional("region").map(str::to_owned),
        kind: None,
        prefix: is_changed("prefix").then(|| form.text("prefix").to_owned()),
        class: None,
        bandwidth,
        keeps_deleted: is_changed("keeps_deleted").then(|| form.is_checked("keeps_deleted")),
        only_new: None,
        replace: false,
    })
}

/// The operation's refusals name flags of the command line.
fn in_words_of_the_form(problem: Problem) -> Problem {
    let says = |words| problem.message.contains(words);
    let message = if says("--key-file") {
        "A new target needs an access key and its secret."
    } else if says("--name") {
        "This bucket may have this target already, under another name. Edit that target, or name a new one under More options."
    } else if says("--replace") {
        "This bucket has a target of this name. Edit that target, or choose another name under More options."
    } else if says("--keep-deleted") {
        "The target has no versioning, so it cannot keep deleted versions. Clear that box to replicate without them."
    } else {
        return problem;
    };
    Problem { message: message.to_owned(), ..problem }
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
