//! MinIO's `metadata=true`: a listing shows the headers, the lock and the tags of each object, if the caller may read all of them.

use objects::{ListedDetails, ListedObject, VersionName};
use tenancy::action::{
    Action, GetObject, GetObjectLegalHold, GetObjectRetention, GetObjectTagging, GetObjectVersion,
    GetObjectVersionTagging,
};
use tenancy::{ObjectRef, Requester};
use types::{StorageClass, percent};
use xml::Writer;

use crate::call::Call;
use crate::condition_keys::KeyScope;
use crate::dates::iso8601_millis;
use crate::error::ApiResult;
use crate::features::lock;
use crate::mapping;

/// With the largest metadata, a page of this many objects fits its place in memory.
pub(super) const PAGE_MAX: usize = 250;

/// Removes the details that the caller may not read. A decision that depends on the object counts as a denial.
pub(super) async fn hide_forbidden(
    call: &Call,
    mut page: Vec<(&mut ListedObject, Option<VersionName>)>,
) -> ApiResult<()> {
    page.retain(|(object, _)| object.details.is_some());
    if page.is_empty() {
        return Ok(());
    }
    let (reads, reads_tags) = match page[0].1 {
        None => (ask::<GetObject>(call, &page).await?, ask::<GetObjectTagging>(call, &page).await?),
        Some(_) => (
            ask::<GetObjectVersion>(call, &page).await?,
            ask::<GetObjectVersionTagging>(call, &page).await?,
        ),
    };
    let (retentions, holds) = (
        ask::<GetObjectRetention>(call, &page).await?,
        ask::<GetObjectLegalHold>(call, &page).await?,
    );
    for (index, (object, _)) in page.into_iter().enumerate() {
        object.details.take_if(|it| {
            !reads[index]
                || (!it.tags.is_empty() && !reads_tags[index])
                || (it.lock.retention.is_some() && !retentions[index])
                || (it.lock.legal_hold.is_some() && !holds[index])
        });
    }
    Ok(())
}

async fn ask<A: Action<Resource = ObjectRef>>(
    call: &Call,
    page: &[(&mut ListedObject, Option<VersionName>)],
) -> ApiResult<Vec<bool>> {
    let entries = Vec::from_iter(
        page.iter().map(|(it, name)| (it.key.as_str(), call.keys(KeyScope::Source(*name)))),
    );
    let (gate, requester) =
        (&call.shared.config.gate, Requester::new(call.principal.as_ref(), &call.context));
    Box::pin(gate.permits_entries::<A>(requester, call.bucket()?.clone(), &entries))
        .await
        .map_err(mapping::refusal)
}

pub(super) fn write(xml: &mut Writer, object: &ListedObject) {
    let Some(ListedDetails { headers, tags, lock }) = object.details.as_deref() else { return };
    xml.open("UserMetadata");
    // A header's name may have characters that an element's name may not.
    let is_name =
        |name: &str| name.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_.".contains(&it));
    for (name, value) in headers.user.iter().filter(|(name, _)| is_name(name)) {
        xml.text(&capitalized(&format!("x-amz-meta-{name}")), value);
    }
    let until = lock.retention.map(|it| iso8601_millis(it.until));
    for (name, value) in [
        ("content-type", headers.content_type.as_deref().or(Some("binary/octet-stream"))),
        ("content-encoding", headers.content_encoding.as_deref()),
        ("content-disposition", headers.content_disposition.as_deref()),
        ("content-language", headers.content_language.as_deref()),
        ("cache-control", headers.cache_control.as_deref()),
        (
            "x-amz-storage-class",
            (object.class != StorageClass::STANDARD).then(|| object.class.as_str()),
        ),
        ("x-amz-object-lock-mode", lock.retention.map(|it| lock::mode_name(it.mode))),
        ("x-amz-object-lock-retain-until-date", until.as_deref()),
        ("x-amz-object-lock-legal-hold", lock.legal_hold.map(lock::hold_name)),
    ] {
        xml.optional(name, value);
    }
    xml.close("UserMetadata");
    let encoded = |text| String::from_iter(percent::encode(text, percent::COMPONENT));
    let pairs = Vec::from_iter(
        tags.iter().map(|(key, value)| format!("{}={}", encoded(key), encoded(value))),
    );
    xml.optional("UserTags", (!pairs.is_empty()).then(|| pairs.join("&")).as_deref());
}

/// Such as `X-Amz-Meta-My-Key`.
fn capitalized(name: &str) -> String {
    let mut name = name.to_owned();
    let starts =
        Vec::from_iter([0].into_iter().chain(name.match_indices('-').map(|(at, _)| at + 1)));
    for at in starts {
        name.get_mut(at..=at).into_iter().for_each(str::make_ascii_uppercase);
    }
    name
}
