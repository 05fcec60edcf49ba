//! The common permissions that a form offers, so that most users need no JSON.

use http::{Method, StatusCode};
use iam::{Actor, EntityRef, Iam, IamResult};
use serde::Deserialize;
use serde_json::json;
use types::BucketName;

use crate::problem::{Problem, UnlessDenied as _};
use crate::visit::Visit;

const READ_ALL_ARN: &str = "arn:aws:iam::aws:policy/readonly";
const ADMINISTRATOR_ARN: &str = "arn:aws:iam::aws:policy/admin";
const SUGGESTIONS_MAX: &str = "200";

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

/// A policy on a misspelt bucket would grant nothing, and say nothing.
async fn posted_bucket(visit: &Visit) -> Result<BucketName, Problem> {
    let name = visit.form.required("bucket")?;
    let bucket = BucketName::new(name).map_err(|error| Problem::invalid(error).at("bucket"))?;
    match visit.client()?.bucket(Method::HEAD, name).send().await.unless_denied() {
        Err(problem) if problem.status == StatusCode::NOT_FOUND => {
            Err(Problem::invalid(format!("There is no bucket {name}.")).at("bucket"))
        }
        found => found.map(|_| bucket),
    }
}

/// Suggestions for the field `bucket`.
pub(super) async fn bucket_names(visit: &Visit) -> Result<Vec<String>, Problem> {
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "PascalCase")]
    struct ListingNode {
        buckets: Option<Box<ListingNode>>,
        bucket: Vec<ListingNode>,
        name: String,
    }
    let client = visit.client()?;
    let call = client.bucket(Method::GET, "").query("max-buckets", SUGGESTIONS_MAX);
    let buckets = call.xml::<ListingNode>().await.unless_denied()?.and_then(|root| root.buckets);
    Ok(buckets.into_iter().flat_map(|list| list.bucket).map(|bucket| bucket.name).collect())
}
