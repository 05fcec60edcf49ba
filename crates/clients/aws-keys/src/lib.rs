//! Finds the access key that the AWS CLI would use, and renews it if it is temporary.
//!
//! `aws-config` reads the profiles, and obtains the keys of roles, of single sign-on and of programs. `choice` only orders
//! its sources as the CLI does. A source that is configured and fails is an error, because the next one may have the key
//! of another account.
//!
//! Not here: key files (`commands`), and signatures (`s3-client`).

mod choice;
mod connector;
mod profiles;
mod renewal;

use std::sync::Arc;

use aws_config::Region;
use aws_config::ecs::EcsCredentialsProvider;
use aws_config::imds::credentials::ImdsCredentialsProvider;
use aws_config::profile::ProfileFileCredentialsProvider;
use aws_config::provider_config::ProviderConfig;
use aws_credential_types::provider::SharedCredentialsProvider;
use outbound::OutboundClient;
use runtime::Clock;
use s3_client::{ClientKey, DEFAULT_REGION};

use crate::choice::KeyOrigin;
use crate::connector::OutboundConnector;
use crate::profiles::ProfileFiles;
use crate::renewal::RenewedKey;

/// Tells operators which sources a search has not asked.
pub const UNASKED_SOURCES: &str =
    "for the role of an EC2 instance, set AWS_EC2_METADATA_DISABLED=false";

/// Reads a variable of the environment that is not empty.
pub(crate) type Variables<'a> = &'a (dyn Fn(&str) -> Option<String> + Sync);

/// A key, and the region that was configured with it.
#[derive(Clone, Debug)]
pub struct FoundKey {
    /// The key.
    pub key: ClientKey,
    /// A first guess, which the server's answers correct.
    pub region: Option<String>,
}

/// A configured source gives no key. No message quotes a secret.
#[derive(Debug, thiserror::Error)]
pub enum KeySearchError {
    /// The variables contradict each other.
    #[error("AWS_ACCESS_KEY_ID is set, but AWS_SECRET_ACCESS_KEY is not")]
    NoSecret,
    /// A profile has half a key.
    #[error("the profile {0} has aws_access_key_id, but no aws_secret_access_key in the same file")]
    HalfKey(String),
    /// A web identity has no role.
    #[error("a token file of a web identity is set, but neither AWS_ROLE_ARN nor role_arn is")]
    NoRole,
    /// A file exists, and cannot be read or parsed.
    #[error("AWS's config or credentials file cannot be used: {0}")]
    Files(String),
    /// The chosen profile does not exist, or has no key.
    #[error("AWS's config and credentials files have no key for the profile {0}")]
    NoProfile(String),
    /// The profile stems from `aws login`.
    #[error(
        "the profile {0} uses login_session, which Undercroft does not support: save the output of \
         `aws configure export-credentials --profile {0}`, and give that as the key file"
    )]
    LoginSession(String),
    /// A service or a program has given no key.
    #[error("cannot get a key from {origin}: {cause}")]
    Refused {
        /// The source.
        origin: String,
        /// Its answer.
        cause: String,
    },
}

/// The way to the services that give out keys.
pub struct KeySearch {
    /// A client without a guard, because the roles of containers and instances have link-local addresses.
    pub outbound: OutboundClient,
    /// Decides when a key is renewed.
    pub clock: Arc<dyn Clock>,
}

fn variable(name: &str) -> Option<String> {
    let value = std::env::var_os(name)?.to_string_lossy().into_owned();
    Some(value).filter(|value| !value.is_empty())
}

impl KeySearch {
    /// The key that the AWS CLI would use with this `--profile`. `None` if nothing is configured.
    ///
    /// # Errors
    /// [`KeySearchError`].
    #[runtime::boxed]
    pub async fn find(&self, profile: Option<String>) -> Result<Option<FoundKey>, KeySearchError> {
        let files = runtime::off_the_runtime(|| ProfileFiles::read(&variable));
        let Some(choice) = choice::choose(profile.as_deref(), &files, &variable).await? else {
            return Ok(None);
        };
        let region = choice.region.clone().unwrap_or_else(|| DEFAULT_REGION.to_owned());
        let config = ProviderConfig::without_region()
            .with_region(Some(Region::new(region)))
            .with_http_client(OutboundConnector::new(self.outbound.clone()));
        let origin = choice.origin.to_string();
        let of_profile = |name: String, overlay: &str| {
            let builder = ProfileFileCredentialsProvider::builder().configure(&config);
            let builder = builder.profile_name(name).profile_files(files.with(overlay)?);
            Ok::<_, KeySearchError>(SharedCredentialsProvider::new(builder.build()))
        };
        let provider = match choice.origin {
            KeyOrigin::Fixed(key) => {
                return Ok(Some(FoundKey { key: key.into(), region: choice.region }));
            }
            KeyOrigin::Profile(name) => of_profile(name, "")?,
            KeyOrigin::WebIdentity { profile, settings } => of_profile(profile, &settings)?,
            KeyOrigin::Container => SharedCredentialsProvider::new(
                EcsCredentialsProvider::builder().configure(&config).build(),
            ),
            KeyOrigin::Instance => SharedCredentialsProvider::new(
                ImdsCredentialsProvider::builder().configure(&config).build(),
            ),
        };
        let key = RenewedKey::obtain(provider, self.clock.clone()).await;
        let key = key.map_err(|cause| KeySearchError::Refused { origin, cause })?;
        Ok(Some(FoundKey { key, region: choice.region }))
    }
}
