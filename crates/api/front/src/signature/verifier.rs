//! Turns a claim into a principal: looks up the access key once, signs the request again, and compares.

use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use http::HeaderMap;
use http::request::Parts;
use runtime::Claimant;
use tenancy::{AccessKey, BearerKey, CredentialKind, Credentials, Principal, TokenError};
use types::UnixMillis;

use super::canonical::CanonicalRequest;
use super::claim::only_header;
use super::hex::{self, Digits};
use super::signing_keys::{SigningKey, SigningKeys, is_same};
use super::{ALGORITHM, ChunkSigner, Claim, Means, Query, Service, SignatureError, version_2};
use crate::pipeline::trace_signer;
use crate::{GuessPacer, Share};

/// Verifies signatures. Clones share the cache of signing keys.
#[derive(Clone)]
pub struct Verifier {
    credentials: Credentials,
    signing_keys: Arc<SigningKeys>,
}

/// The result of a verified signature.
pub struct Verified {
    /// Who signed.
    pub principal: Principal,
    /// The key and the signature that chunk signatures continue; Version 2 has none.
    seed: Option<(Arc<SigningKey>, Digits)>,
}

/// A request whose head names a known access key and whose signature also covers the body.
pub(super) struct AwaitingBody<'a> {
    verifier: &'a Verifier,
    head: &'a Parts,
    claim: Claim,
    key: AccessKey,
}

impl Verifier {
    /// Verifies against these access keys.
    pub fn new(credentials: Credentials) -> Self {
        Self { credentials, signing_keys: Arc::default() }
    }

    /// The access keys that it verifies against.
    pub fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// Authenticates a request for a service other than S3, in any region. The signature covers the body, which `body` receives; it is
    /// called only when the head names a known key, with that key's tenant. Unlike one for S3, a presigned URL covers the body too, so its
    /// holder cannot add parameters in a form.
    ///
    /// # Errors
    /// A [`SignatureError`], or the error of `body`.
    pub async fn authenticate<
        E: From<SignatureError>,
        F: Future<Output = Result<(Bytes, Share), E>>,
    >(
        &self,
        head: &Parts,
        service: Service,
        now: UnixMillis,
        pacer: &GuessPacer,
        body: impl FnOnce(Claimant) -> F,
    ) -> Result<(Principal, (Bytes, Share)), E> {
        let claim = match service.is_presigned_by(head) {
            true => Claim::from_query(&query_of(head)?, service).map_err(SignatureError::from)?,
            false => Claim::from_header(&head.headers, service)?,
        };
        let id = claim.access_key().to_owned();
        let verified = match self.check_head(head, claim, now) {
            Ok(signed) => {
                let received = body(Claimant::Tenant(signed.key.account)).await?;
                signed.verify(&received.0).map(|principal| (principal, received))
            }
            Err(error) => Err(error),
        };
        Ok(paced(pacer, &id, verified, |(principal, _)| principal).await?)
    }

    pub(super) fn check_head<'a>(
        &'a self,
        head: &'a Parts,
        claim: Claim,
        now: UnixMillis,
    ) -> Result<AwaitingBody<'a>, SignatureError> {
        claim.check_time(now)?;
        let key = match claim.means() {
            Means::Query => {
                let query = query_of(head)?;
                self.find_key(claim.access_key(), query.only("X-Amz-Security-Token"), now)?
            }
            _ => self.find_signer(&claim, &head.headers, now)?,
        };
        claim.check_coverage(&head.headers)?;
        Ok(AwaitingBody { verifier: self, head, claim, key })
    }

    /// Verifies a claim of Version 4 for S3, whose time and coverage the caller has checked. The signature covers `x-amz-content-sha256`,
    /// and the caller must check the body against that. `url_headers` also has the headers that a presigned URL carries as parameters,
    /// such as the session token. The caller passes the result through [`paced`].
    ///
    /// # Errors
    /// The key or the token is not valid, or the signature does not match.
    pub fn verify_s3(
        &self,
        claim: &Claim,
        head: &Parts,
        query: &Query,
        url_headers: &HeaderMap,
        now: UnixMillis,
    ) -> Result<Verified, SignatureError> {
        let key = self.find_signer(claim, url_headers, now)?;
        self.verify(claim, key, &s3_request(claim, head, query, url_headers)?)
    }

    /// Verifies a claim of Version 2, whose time the caller has checked. It must sign one of `texts`; see [`version_2::Signed::text`].
    ///
    /// # Errors
    /// The key or the token in `headers` is not valid, or the signature does not match.
    pub fn verify_version_2(
        &self,
        claim: &Claim,
        texts: &[String],
        headers: &HeaderMap,
        now: UnixMillis,
    ) -> Result<Verified, SignatureError> {
        let key = self.find_signer(claim, headers, now)?;
        if !texts.iter().any(|text| version_2::is_signature(claim.signature(), text, &key.secret)) {
            return Err(SignatureError::Mismatch);
        }
        Ok(Verified { principal: principal_of(key), seed: None })
    }

    fn find_signer(
        &self,
        claim: &Claim,
        headers: &HeaderMap,
        now: UnixMillis,
    ) -> Result<AccessKey, SignatureError> {
        self.find_key(claim.access_key(), only_header(headers, "x-amz-security-token")?, now)
    }

    /// Some clients send an empty token with a long-term key.
    pub(super) fn find_key(
        &self,
        id: &str,
        token: Option<&str>,
        now: UnixMillis,
    ) -> Result<AccessKey, SignatureError> {
        let lacks_keyring = self.credentials.lacks_keyring();
        let unknown = |error| if lacks_keyring { SignatureError::NoKeyring } else { error };
        let Some(token) = token.filter(|token| !token.is_empty()) else {
            return self.credentials.find(id).ok_or_else(|| unknown(SignatureError::UnknownKey));
        };
        self.credentials.find_session(id, token, now).map_err(|error| match error {
            TokenError::Invalid => unknown(SignatureError::SessionToken),
            TokenError::Expired => SignatureError::ExpiredToken,
        })
    }

    fn verify(
        &self,
        claim: &Claim,
        key: AccessKey,
        request: &CanonicalRequest<'_>,
    ) -> Result<Verified, SignatureError> {
        let cached = self.signing_keys.get(claim.credential(), &key.secret);
        let is_cached = cached.is_some();
        let signing_key =
            cached.unwrap_or_else(|| Arc::new(SigningKey::derive(&key.secret, claim.scope())));
        let signature = request
            .variants()
            .filter_map(|variant| request.hash(variant))
            .map(|hash| signing_key.sign(ALGORITHM, claim.date(), &[hex::digits(hash.as_ref())]))
            .find(|signature| is_same(signature, claim.signature().as_bytes()))
            .ok_or_else(|| match request.absent_header() {
                Some(name) => SignatureError::AbsentHeader(format!("{name:.128}")),
                None => SignatureError::Mismatch,
            })?;
        if !is_cached {
            self.signing_keys.insert(claim.credential(), signing_key.clone());
        }
        Ok(Verified { principal: principal_of(key), seed: Some((signing_key, signature)) })
    }
}

impl Verified {
    /// The holder of a bearer token, which signs no chunks.
    pub fn of_token(found: BearerKey) -> Self {
        Self { principal: principal_of(found.key), seed: None }
    }

    /// The chain that continues the signature of `claim` through a streamed body; `None` for Version 2.
    pub fn chunk_signer(&self, claim: &Claim) -> Option<ChunkSigner> {
        let (key, previous) = self.seed.clone()?;
        Some(ChunkSigner { key, date: claim.date().to_owned(), previous })
    }
}

impl AwaitingBody<'_> {
    /// Verifies the signature over the head and `body`, as it was sent.
    pub(super) fn verify(self, body: &[u8]) -> Result<Principal, SignatureError> {
        let Self { verifier, head, claim, key } = self;
        let no_headers = HeaderMap::new();
        let request = CanonicalRequest {
            service: claim.service(),
            head,
            query: &query_of(head)?,
            url_headers: (claim.means() == Means::Query).then_some(&no_headers),
            signed_headers: claim.signed_headers(),
            payload: &hex::digits(digest(&SHA256, body).as_ref()),
        };
        Ok(verifier.verify(&claim, key, &request)?.principal)
    }
}

/// Returns the `verdict` on a signature of `key_id`, once the client may learn it. A secret that the server generated cannot be guessed,
/// so its correct signature never waits: strangers at the same address cannot stall its holder.
///
/// # Errors
/// That of `verdict`, or [`SignatureError::Throttled`].
pub async fn paced<T>(
    pacer: &GuessPacer,
    key_id: &str,
    verdict: Result<T, SignatureError>,
    signer: fn(&T) -> &Principal,
) -> Result<T, SignatureError> {
    use SignatureError::{AbsentHeader, Mismatch, NoKeyring, SessionToken, UnknownKey};
    let is_guessable =
        |kind: &_| matches!(kind, CredentialKind::Configured | CredentialKind::Chosen);
    if let Ok(verified) = &verdict {
        trace_signer(&signer(verified).access_key);
    }
    if verdict.as_ref().is_ok_and(|it| !is_guessable(&signer(it).credential)) {
        return verdict;
    }
    if let Err(error) = &verdict {
        pacer.note_failure(matches!(error, Mismatch | AbsentHeader(_)).then_some(key_id));
    }
    if matches!(
        verdict,
        Ok(_) | Err(Mismatch | AbsentHeader(_) | NoKeyring | SessionToken | UnknownKey)
    ) {
        pacer.settle(key_id, verdict.is_err()).await.map_err(|_| SignatureError::Throttled)?;
    }
    verdict
}

/// The canonical request that [`Verifier::verify_s3`] expects, without secrets, for the reply to a mismatch.
pub fn expected_s3_request(
    claim: &Claim,
    head: &Parts,
    query: &Query,
    url_headers: &HeaderMap,
) -> Option<String> {
    s3_request(claim, head, query, url_headers).ok()?.for_client()
}

fn s3_request<'a>(
    claim: &'a Claim,
    head: &'a Parts,
    query: &'a Query,
    url_headers: &'a HeaderMap,
) -> Result<CanonicalRequest<'a>, SignatureError> {
    let (payload, url_headers) = match claim.means() {
        Means::Header => (only_header(&head.headers, "x-amz-content-sha256")?, None),
        Means::Query => (Some("UNSIGNED-PAYLOAD"), Some(url_headers)),
        Means::QueryOfVersion2 | Means::HeaderOfVersion2 => (None, None),
    };
    let payload = payload.ok_or(SignatureError::Mismatch)?.as_bytes();
    let (service, signed_headers) = (claim.service(), claim.signed_headers());
    Ok(CanonicalRequest { service, head, query, url_headers, signed_headers, payload })
}

fn query_of(head: &Parts) -> Result<Query, SignatureError> {
    Query::parse(head.uri.query()).map_err(|_| SignatureError::Mismatch)
}

fn principal_of(key: AccessKey) -> Principal {
    Principal { account: key.account, access_key: key.id, credential: key.kind }
}
