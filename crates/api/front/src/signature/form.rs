//! The signature of a POST form, which covers the form's policy and nothing else.

use tenancy::Principal;
use types::UnixMillis;

use super::signing_keys::{SigningKey, is_same};
use super::{Malformed, Service, SignatureError, TERMINATOR, Verifier, paced, version_2};
use crate::GuessPacer;

/// The field that names the signer of a form.
#[derive(Clone, Copy, Debug)]
pub enum FormCredential<'a> {
    /// `x-amz-credential`.
    Version4(&'a str),
    /// `AWSAccessKeyId`.
    Version2(&'a str),
}

/// The fields of a form that authenticate it.
#[derive(Clone, Copy)]
pub struct SignedForm<'a> {
    /// The signer.
    pub credential: FormCredential<'a>,
    /// The policy in Base64, as it was sent.
    pub policy: &'a str,
    /// `x-amz-signature`, or `signature` for Version 2.
    pub signature: &'a str,
    /// `x-amz-security-token`.
    pub token: Option<&'a str>,
}

impl Verifier {
    /// Verifies the signature of a form. The caller checks the policy's expiry and conditions, and the region.
    ///
    /// # Errors
    /// The credential is malformed, the key or token is not valid, or the signature does not match.
    pub async fn verify_form(
        &self,
        form: &SignedForm<'_>,
        now: UnixMillis,
        pacer: &GuessPacer,
    ) -> Result<Principal, SignatureError> {
        let SignedForm { credential, policy, signature, token } = *form;
        let (id, scope) = match credential {
            FormCredential::Version2(id) => (id, None),
            FormCredential::Version4(text) => {
                let (id, scope) = split_credential(text)?;
                (id, Some(scope))
            }
        };
        let verified = self.find_key(id, token, now).and_then(|key| {
            let matches = match scope {
                None => version_2::is_signature(signature, policy, &key.secret),
                Some(scope) => {
                    let expected = SigningKey::derive(&key.secret, scope).sign_policy(policy);
                    is_same(&expected, signature.as_bytes())
                }
            };
            matches.then(|| key.principal()).ok_or(SignatureError::Mismatch)
        });
        paced(pacer, id, verified, |principal| principal).await
    }
}

/// The access key and the scope.
fn split_credential(text: &str) -> Result<(&str, &str), Malformed> {
    let (id, scope) = text.split_once('/').ok_or(Malformed::Credential)?;
    match scope.splitn(5, '/').collect::<Vec<_>>()[..] {
        [_, _, service, _] if service != Service::S3.name() => Err(Malformed::Service(Service::S3)),
        [_, _, _, TERMINATOR] => Ok((id, scope)),
        [_, _, _, _] => Err(Malformed::Terminator),
        _ => Err(Malformed::Credential),
    }
}
