//! `--dialect minio`, and the variables of MinIO that only it reads.

use std::ffi::OsStr;

use minio_forms::MinioDialect;
use minio_forms::anonymous::AnonymousAccess;
use settings::{EnvironmentVariables, refusal};

use crate::variables::default_buckets;

/// In the dialect, a drive lies in this folder of its volume. The volume's other folders name buckets.
pub const DRIVE_FOLDER: &str = ".undercroft";
const VARIABLE: &str = "UNDERCROFT_DIALECT";
const CORS: &str = "MINIO_API_CORS_ALLOW_ORIGIN";
const WEBHOOK: &str = "MINIO_NOTIFY_WEBHOOK_";
const WEBHOOK_FIELDS: [&str; 6] =
    ["ENABLE", "ENDPOINT", "AUTH_TOKEN", "QUEUE_DIR", "QUEUE_LIMIT", "COMMENT"];

/// The server whose behaviour clients get where the two differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Dialect {
    /// Amazon S3.
    Aws,
    /// MinIO.
    Minio,
}

/// The settings of a server in MinIO's dialect.
#[derive(Clone, Debug, Default)]
pub struct MinioSettings {
    /// Those of the S3 face.
    pub s3: MinioDialect,
    /// The targets of events that each start sets.
    pub webhooks: Vec<MinioWebhook>,
    /// The buckets that are public from their creation on.
    pub public_buckets: Vec<(String, AnonymousAccess)>,
}

/// A target from `MINIO_NOTIFY_WEBHOOK_*`.
#[derive(Clone)]
pub struct MinioWebhook {
    /// The end of its variables' names, or `_`.
    pub name: String,
    /// Its URL.
    pub endpoint: String,
    /// Its bearer token.
    pub token: Option<String>,
}

impl std::fmt::Debug for MinioWebhook {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("MinioWebhook").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Whether the flag, or else the variable, names MinIO.
pub(crate) fn is_minio(flag: Option<&OsStr>, environment: &EnvironmentVariables) -> bool {
    flag.or(environment.get(VARIABLE)).is_some_and(|it| it == "minio")
}

/// Whether the dialect reads this variable.
pub(crate) fn reads(name: &str) -> bool {
    name == CORS
        || name
            .strip_prefix(WEBHOOK)
            .is_some_and(|rest| WEBHOOK_FIELDS.iter().any(|it| rest.starts_with(it)))
}

impl MinioSettings {
    /// Reads the environment.
    ///
    /// # Errors
    /// When a webhook's variables are incomplete.
    pub fn read(environment: &EnvironmentVariables) -> Result<Self, clap::Error> {
        let variable = |name: &str| {
            let text = environment.get(name)?.to_string_lossy();
            Some(text.trim().trim_matches(['"', '\'']).to_owned()).filter(|text| !text.is_empty())
        };
        let origins = variable(CORS).unwrap_or_else(|| "*".to_owned());
        let cors_origins = origins.split(',').map(|it| it.trim().to_owned()).collect();
        let (switch, mut webhooks) = (format!("{WEBHOOK}ENABLE"), Vec::new());
        for end in environment.names().filter_map(|name| name.strip_prefix(&switch)) {
            let field = |name| variable(&format!("{WEBHOOK}{name}{end}"));
            if field("ENABLE")
                .is_some_and(|it| ["on", "true", "1", "enabled"].contains(&&*it.to_lowercase()))
            {
                let missing = || refusal(format!("{switch}{end} needs {WEBHOOK}ENDPOINT{end}"));
                let token =
                    field("AUTH_TOKEN").map(|it| minio_forms::bearer_token(&it)).transpose();
                webhooks.push(MinioWebhook {
                    name: end.strip_prefix('_').unwrap_or("_").to_owned(),
                    endpoint: field("ENDPOINT").ok_or_else(missing)?,
                    token: token
                        .map_err(|why| refusal(format!("{WEBHOOK}AUTH_TOKEN{end}: {why}")))?,
                });
            }
        }
        let buckets = default_buckets(environment).into_iter();
        let public_buckets = buckets
            .filter_map(|(name, policy)| Some((name, AnonymousAccess::parse(&policy)?)))
            .collect();
        Ok(Self { s3: MinioDialect { cors_origins }, webhooks, public_buckets })
    }
}
