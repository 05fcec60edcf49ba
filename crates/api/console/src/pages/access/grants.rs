//! The common permissions that a form offers, so that most users need no JSON.

use http::{Method, StatusCode};
use iam::{Actor, EntityRef, Iam, IamResult};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use types::BucketName;

use crate::problem::{Problem, UnlessDenied as _};
use crate::visit::Visit;

const READ_ALL_ARN: &str = "arn:aws:iam::aws:policy/readonly";
const ADMINISTRATOR_ARN: &str = "arn:aws:iam::aws:policy/admin";
/// With more buckets than this, a form has a text field instead of a list.
const CHOICES_MAX: &str = "1000";

const BUCKET_READS: &[&str] = &["s3:ListBucket*", "s3:GetBucketLocation", "s3:GetBucketVersioning"];
const OBJECT_READS: &[&str] = &["s3:GetObject*"];
/// Without `s3:DeleteObjectVersion`, versioning protects the bucket from this user.
const OBJECT_WRITES: &[&str] = &[
    "s3:GetObject*",
    "s3:PutObject",
    "s3:DeleteObject",
    "s3:PutObjectTagging",
    "s3:DeleteObjectTagging",
    "s3:AbortMultipartUpload",
    "s3:ListMultipartUploadParts",
];

/// The policy behind a choice.
pub(super) enum ChosenGrant {
    Nothing,
    Inline { name: String, text: String },
    Managed(&'static str),
}

/// A choice of one bucket, as a page retells it.
#[derive(Serialize)]
pub(super) struct BucketGrant {
    verb: &'static str,
    bucket: BucketName,
}

impl BucketGrant {
    /// The choice that has exactly this policy, if there is one.
    pub(super) fn of_policy(policy: &str) -> Option<Self> {
        let document: Value = serde_json::from_str(policy).ok()?;
        let arn = document["Statement"][0]["Resource"].as_str()?;
        let bucket = BucketName::new(arn.strip_prefix("arn:aws:s3:::")?).ok()?;
        let is_it = |(verb, actions): &(&str, &[&str])| {
            let choice = ChosenGrant::on_bucket(verb, &bucket, actions);
            matches!(choice, ChosenGrant::Inline { text, .. } if text == policy)
        };
        let (verb, _) =
            [("read", OBJECT_READS), ("write", OBJECT_WRITES)].into_iter().find(is_it)?;
        Some(Self { verb, bucket })
    }
}

impl ChosenGrant {
    /// Reads the fields `grant` and `bucket`.
    pub(super) async fn posted(visit: &Visit) -> Result<Self, Problem> {
        match visit.form.text("grant") {
            "" | "nothing" => Ok(Self::Nothing),
            "read" => Ok(Self::on_bucket("read", &posted_bucket(visit).await?, OBJECT_READS)),
            "write" => Ok(Self::on_bucket("write", &posted_bucket(visit).await?, OBJECT_WRITES)),
            "read-all" => Ok(Self::Managed(READ_ALL_ARN)),
            "administrator" => Ok(Self::Managed(ADMINISTRATOR_ARN)),
            _ => Err(Problem::invalid("Choose one of these.").at("grant")),
        }
    }

    fn on_bucket(verb: &str, bucket: &BucketName, on_objects: &[&str]) -> Self {
        let allow = |actions: &[&str], suffix: &str| {
            let (actions, arn) = (json!(actions), json!(format!("arn:aws:s3:::{bucket}{suffix}")));
            format!(r#"{{"Effect":"Allow","Action":{actions},"Resource":{arn}}}"#)
        };
        let statements = [allow(BUCKET_READS, ""), allow(on_objects, "/*")].join(",");
        let text = format!(r#"{{"Version":"2012-10-17","Statement":[{statements}]}}"#);
        Self::Inline { name: format!("{verb}-{bucket}"), text }
    }

    pub(super) fn inline_name(&self) -> Option<&str> {
        if let Self::Inline { name, .. } = self { Some(name) } else { None }
    }

    pub(super) async fn give(&self, iam: &Iam, actor: &Actor, to: EntityRef<'_>) -> IamResult<()> {
        match self {
            Self::Nothing => Ok(()),
            Self::Inline { name, text } => iam.put_inline(actor, to, name, text).await,
            Self::Managed(arn) => iam.attach(actor, to, arn).await,
        }
    }

    pub(super) async fn revoke(
        &self,
        iam: &Iam,
        actor: &Actor,
        from: EntityRef<'_>,
    ) -> IamResult<()> {
        match self {
            Self::Nothing => Ok(()),
            Self::Inline { name, .. } => iam.delete_inline(actor, from, name).await,
            Self::Managed(arn) => iam.detach(actor, from, arn).await,
        }
    }
}

/// The field `bucket`, if that bucket exists: a policy on a misspelt one would silently grant nothing.
pub(in crate::pages) async fn posted_bucket(visit: &Visit) -> Result<BucketName, Problem> {
    let unchosen = || Problem::invalid("Choose a bucket.").at("bucket");
    let name = visit.form.optional("bucket").ok_or_else(unchosen)?;
    let bucket = BucketName::new(name).map_err(|error| Problem::invalid(error).at("bucket"))?;
    match visit.client()?.bucket(Method::HEAD, name).send().await.unless_denied() {
        Err(problem) if problem.status == StatusCode::NOT_FOUND => {
            Err(Problem::invalid(format!("There is no bucket {name}.")).at("bucket"))
        }
        found => found.map(|_| bucket),
    }
}

/// The choices of the field `bucket`; `None` if they are too many or the visitor may not list them.
pub(in crate::pages) async fn bucket_choices(
    visit: &Visit,
) -> Result<Option<Vec<String>>, Problem> {
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "PascalCase")]
    struct ListingNode {
        buckets: Option<Box<ListingNode>>,
        bucket: Vec<ListingNode>,
        name: String,
        continuation_token: String,
    }
    let client = visit.client()?;
    let call = client.bucket(Method::GET, "").query("max-buckets", CHOICES_MAX);
    let listing = call.xml::<ListingNode>().await.unless_denied()?;
    Ok(listing.filter(|root| root.continuation_token.is_empty()).map(|root| {
        root.buckets.into_iter().flat_map(|list| list.bucket).map(|bucket| bucket.name).collect()
    }))
}
