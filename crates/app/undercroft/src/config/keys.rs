//! The root account's access key, if the settings give one.

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use container::Dialect;
use host::secrets::{KeyPair, SECRET_MIN_CHARS, check_secret};
use minio_forms::DIALECT_HINT;
use settings::ResolvedSettings;
use tenancy::Secret;
use types::AccessKeyId;

use crate::values::secret;

/// MinIO's shortest password. Test suites use such passwords, as in `minio123`.
const MINIO_SECRET_MIN_CHARS: usize = 8;

/// The two halves of the key.
#[derive(Clone, Debug, Args)]
pub(crate) struct KeyArgs {
    /// Root access key, in addition to those in --credentials.
    ///
    /// Use 3 to 128 letters, digits, - and _.
    #[arg(
        long,
        value_name = "ID",
        env = "UNDERCROFT_ACCESS_KEY_ID",
        hide_env_values = true,
        value_parser = secret
    )]
    access_key_id: Option<Secret>,
    /// Secret of --access-key-id, at least 16 characters.
    #[arg(
        long,
        value_name = "SECRET",
        env = "UNDERCROFT_SECRET_ACCESS_KEY",
        hide_env_values = true,
        value_parser = secret
    )]
    secret_access_key: Option<Secret>,
    /// The places of the two values, for messages.
    #[arg(skip)]
    origins: [String; 2],
}

impl KeyArgs {
    /// Records the places of the values.
    pub(crate) fn locate(&mut self, resolved: &ResolvedSettings) {
        self.origins =
            ["access-key-id", "secret-access-key"].map(|name| resolved.origin(name).to_string());
    }

    /// Validates the key.
    ///
    /// # Errors
    /// When one half is missing or unusable.
    pub(crate) fn pair(self, is_dialect: bool) -> anyhow::Result<Option<KeyPair>> {
        let [of_id, of_secret] = self.origins;
        let (id, secret) = match (self.access_key_id, self.secret_access_key) {
            (None, None) => return Ok(None),
            (Some(id), Some(secret)) => (id, secret),
            (id, _) => bail!(
                "{} gives half a key: set both of UNDERCROFT_ACCESS_KEY_ID and UNDERCROFT_SECRET_ACCESS_KEY, or neither",
                if id.is_some() { of_id } else { of_secret }
            ),
        };
        let id = AccessKeyId::new(id.expose()).with_context(|| {
            format!("{of_id}: `access-key-id` needs 3 to 128 letters, digits, - and _")
        })?;
        ensure!(
            is_dialect || id.is_plain(),
            "{of_id}: `access-key-id` needs 3 to 128 letters, digits, - and _. {DIALECT_HINT}"
        );
        let is_minios = is_dialect || of_secret.contains("variable MINIO_");
        let min_chars = if is_minios { MINIO_SECRET_MIN_CHARS } else { SECRET_MIN_CHARS };
        let fits_dialect = secret.expose().chars().count() >= MINIO_SECRET_MIN_CHARS
            && !secret.expose().contains(char::is_control);
        if let Err(why) = check_secret(secret.expose(), min_chars)
            && !(is_dialect && fits_dialect)
        {
            let cure =
                if fits_dialect && is_minios { format!(". {DIALECT_HINT}") } else { String::new() };
            bail!("{of_secret}: `secret-access-key` is not usable: {why}{cure}");
        }
        Ok(Some(KeyPair { id, secret }))
    }

    /// A warning for users of `server`, who may expect MinIO's default key or use a weak one.
    pub(crate) fn minio_warning(&self, dialect: Dialect, has_own_file: bool) -> Option<String> {
        // Our own image runs `server` too, and its users know only our variables.
        let unset = match dialect {
            Dialect::Minio => {
                "MINIO_ROOT_USER and MINIO_ROOT_PASSWORD are not set, and minioadmin is no default"
            }
            Dialect::Aws => {
                "UNDERCROFT_ACCESS_KEY_ID and UNDERCROFT_SECRET_ACCESS_KEY are not set, and there is no default key"
            }
        };
        match &self.secret_access_key {
            None if has_own_file => None,
            None => Some(format!("{unset}: `undercroft secret credentials` prints the generated key")),
            Some(secret) => (secret.expose().len() < SECRET_MIN_CHARS).then(|| {
                format!("the secret key has fewer than {SECRET_MIN_CHARS} characters: use it only for tests")
            }),
        }
    }
}
