//! The forms that change one object: its versions, tags and locks.

use http::Method;
use time::Date;
use time::macros::format_description;
use xml::Element;

use super::{NamedObject, details, snapshots};
use crate::faces::FaceCall;
use crate::fields::Fields;
use crate::pages::buckets::stored::parse;
use crate::pages::tags::{self, TagChange};
use crate::problem::Problem;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

pub(super) async fn delete(visit: &Visit) -> Outcome {
    snapshots::refuse(visit)?;
    let object = NamedObject { version: "", ..NamedObject::of(visit)? };
    object.call(Method::DELETE)?.send().await?;
    Ok(Reply::Go(object.folder_link()))
}

pub(super) async fn delete_version(visit: &Visit) -> Outcome {
    let object =
        NamedObject { version: visit.form.required("version")?, ..NamedObject::of(visit)? };
    bypassing(object.call(Method::DELETE)?, &visit.form).send().await?;
    let left = Box::pin(details::versions(&object, "")).await;
    let is_gone = left.is_ok_and(|page| page.entries.is_empty());
    Ok(Reply::Go(if is_gone { object.folder_link() } else { object.link() }))
}

pub(super) async fn set_tag(visit: &Visit) -> Outcome {
    change_tag(visit, tags::typed(&visit.form)?).await.map_err(tags::blame)
}

pub(super) async fn delete_tag(visit: &Visit) -> Outcome {
    change_tag(visit, (visit.form.text("key"), None)).await
}

async fn change_tag(visit: &Visit, change: TagChange<'_>) -> Outcome {
    let object = NamedObject::of(visit)?;
    let stored = parse(&Box::pin(object.call(Method::GET)?.flag("tagging").bytes()).await?)?;
    let tagging = Element::branch("Tagging", [tags::changed(&stored, change)]);
    save(object.call(Method::PUT)?.flag("tagging"), &tagging).await
}

pub(super) async fn set_retention(visit: &Visit) -> Outcome {
    let (object, form) = (seen_version(visit)?, &visit.form);
    let mut retention = Element::leaf("Retention", "");
    if let Some(mode) = Some(form.required("mode")?).filter(|mode| *mode != "none") {
        let day = Date::parse(form.required("until")?, format_description!("[year]-[month]-[day]"))
            .map_err(|_| Problem::invalid("Write a date such as 2031-12-31.").at("until"))?;
        let until = Element::leaf("RetainUntilDate", &format!("{day}T23:59:59Z"));
        retention.children = vec![Element::leaf("Mode", mode), until];
    }
    let call = bypassing(object.call(Method::PUT)?.flag("retention"), form);
    save(call, &retention).await.map_err(|problem| problem.at("until"))
}

pub(super) async fn set_legal_hold(visit: &Visit) -> Outcome {
    let status = Element::leaf("Status", visit.form.required("status")?);
    let object = seen_version(visit)?;
    save(object.call(Method::PUT)?.flag("legal-hold"), &Element::branch("LegalHold", [status]))
        .await
}

/// A lock goes on the version that the page showed, even if a newer one has arrived since.
fn seen_version(visit: &Visit) -> Result<NamedObject<'_>, Problem> {
    let object = NamedObject::of(visit)?;
    Ok(NamedObject { version: visit.form.optional("version").unwrap_or(object.version), ..object })
}

async fn save(call: FaceCall<'_>, document: &Element) -> Outcome {
    Box::pin(call.body(document.to_string()).checksummed().send()).await?;
    Ok(Reply::Back)
}

fn bypassing<'a>(call: FaceCall<'a>, form: &Fields) -> FaceCall<'a> {
    if form.is_checked("bypass") {
        return call.header("x-amz-bypass-governance-retention", "true");
    }
    call
}
