//! The ticket in a function's URL of the original. It opens one revision of one object, for 15 minutes, on any machine.

use aws_lc_rs::hmac;
use serde::{Deserialize, Serialize};
use tenancy::{Author, Keychain};
use types::{AccountId, BucketId, UnixMillis, hex};

use crate::registry::FunctionSecrets;
use crate::{FunctionError, ObjectFunctions};

/// The query parameter that has the ticket. Logs hide it by its name.
pub const TICKET_PARAMETER: &str = "x-function-signature";
const TERM_MS: u64 = 15 * 60_000;

/// The revision of an object that a function may read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InputObject {
    /// The owner of its bucket and of the function.
    pub tenant: AccountId,
    /// Its bucket, whose name may get another owner.
    pub bucket: BucketId,
    /// Its ETag.
    pub etag: String,
    /// Its version, in a bucket that has versions.
    pub version: Option<String>,
    /// The snapshot through which the client has named it.
    pub snapshot: Option<String>,
    /// The client, as whom the function reads. A ticket from a machine of version 0.3 has none.
    pub reader: Option<InputReader>,
}

/// The client's request, as far as policies need it to decide the function's read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InputReader {
    /// The client.
    pub author: Author,
    /// The function that it has called.
    pub function: String,
    /// Whether it has named the version. Otherwise it has asked for the current object.
    pub names_version: bool,
}

#[derive(Serialize, Deserialize)]
struct Ticket {
    function: String,
    expires_at_ms: UnixMillis,
    object: InputObject,
}

fn signed_text(payload: &str, key: &str) -> String {
    format!("{payload}\n{key}")
}

impl FunctionSecrets {
    /// The keys of valid tickets. The first signs new ones. After a theft the stored key is known, so each is derived from it and
    /// from a key that the thief lacks.
    fn signers(&self, keychain: &Keychain) -> Vec<hmac::Key> {
        let stored = hmac::Key::new(hmac::HMAC_SHA256, self.ticket_key.as_bytes());
        let Some(unexposed) = keychain.keys_since_theft() else { return vec![stored] };
        let derived = unexposed.iter().map(|key| hmac::sign(&stored, key.expose()));
        derived.map(|secret| hmac::Key::new(hmac::HMAC_SHA256, secret.as_ref())).collect()
    }

    pub(crate) fn issue(
        &self,
        keychain: &Keychain,
        function: &str,
        object: InputObject,
        key: &str,
        now: UnixMillis,
    ) -> Result<String, FunctionError> {
        let signers = self.signers(keychain);
        let signer = signers.first().ok_or(FunctionError::NoKeyring)?;
        let ticket = Ticket {
            function: function.to_owned(),
            expires_at_ms: UnixMillis(now.0 + TERM_MS),
            object,
        };
        let payload = hex::encode(&serde_json::to_vec(&ticket).unwrap_or_default());
        let signature = hmac::sign(signer, signed_text(&payload, key).as_bytes());
        Ok(format!("{payload}.{}", hex::encode(signature.as_ref())))
    }
}

impl ObjectFunctions {
    /// The object that `ticket` opens under `key`; `None` if it is forged, for another key, expired or revoked.
    ///
    /// # Errors
    /// Those of the store and of the keyring.
    #[runtime::boxed]
    pub async fn verify(
        &self,
        ticket: &str,
        key: &str,
    ) -> Result<Option<InputObject>, FunctionError> {
        let parse = || {
            let (payload, signature) = ticket.split_once('.')?;
            let claim: Ticket = serde_json::from_slice(&hex::decode(payload)?).ok()?;
            Some((claim, signed_text(payload, key), hex::decode(signature)?))
        };
        let Some((claim, text, signature)) = parse() else { return Ok(None) };
        let secrets = match self.open(claim.object.tenant, &claim.function).await {
            Err(FunctionError::NotFound(_) | FunctionError::Invalid(_)) => return Ok(None),
            opened => opened?.1,
        };
        let has_signed = |signer| hmac::verify(signer, text.as_bytes(), &signature).is_ok();
        let signers = secrets.signers(&self.keychain);
        let is_signed = signers.iter().any(has_signed);
        Ok((is_signed && self.runtime.clock.now() < claim.expires_at_ms).then_some(claim.object))
    }
}
