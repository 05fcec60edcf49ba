//! The actions that the pages on objects offer their visitor.

use std::collections::BTreeMap;

use crate::problem::Problem;
use crate::visit::Visit;

const ON_OBJECTS: [&str; 8] = [
    "s3:GetObject",
    "s3:GetObjectVersion",
    "s3:PutObject",
    "s3:DeleteObject",
    "s3:DeleteObjectVersion",
    "s3:PutObjectTagging",
    "s3:PutObjectRetention",
    "s3:PutObjectLegalHold",
];

/// The visitor's rights on `key`, by the names of the actions. A key that ends with `*` stands for any key that begins like it.
///
/// `Read` is the right to read what the page shows, and `Copy` says that a copy could also have a target.
pub(super) async fn on(
    visit: &Visit,
    bucket: &str,
    key: &str,
) -> Result<BTreeMap<&'static str, bool>, Problem> {
    let arn = format!("arn:aws:s3:::{bucket}");
    let mut offers = visit.may_each(&ON_OBJECTS, &format!("{arn}/{key}")).await?;
    let is_current = ["snapshot", "version"].iter().all(|name| visit.query.text(name).is_empty());
    let may_read =
        offers.get(if is_current { "GetObject" } else { "GetObjectVersion" }) == Some(&true);
    // The second question misses what only this bucket's own policy allows.
    let has_target = visit.may("s3:PutObject", &format!("{arn}/*")).await?
        || visit.may("s3:PutObject", "arn:aws:s3:::*").await?;
    offers.insert("Read", may_read);
    offers.insert("Copy", may_read && has_target);
    offers.insert("ListBucketVersions", visit.may("s3:ListBucketVersions", &arn).await?);
    Ok(offers)
}
