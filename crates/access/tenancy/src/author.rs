//! The caller of work that outlives its request, such as an import, an export or a fork.
//!
//! An author holds no rights and no secret. It names an identity, and the gate reads that identity's current policies for
//! each decision. The work belongs to the identity, not to the credential: it survives the expiry of a key, the rotation of
//! a key or password, and a sign-out. A key with a policy of its own is the exception, because its rights end with it.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use types::{AccessKeyId, AccountId, UnixMillis};

use crate::identity::AuthorIdentity;
use crate::policy::{ConditionKey, KeyValues, RequestContext, TlsVersion};
use crate::{CredentialKind, Principal, Requester};

/// The condition keys that describe the client, and so hold for each step of its work.
const CLIENT_KEYS: [&str; 6] = [
    "aws:Referer",
    "aws:UserAgent",
    "s3:authType",
    "s3:signatureAge",
    "s3:signatureversion",
    "s3:x-amz-content-sha256",
];

/// The stored caller of a request. [`crate::Gate::author`] makes it. It displays as the caller's ARN at that time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Author(Box<AuthorRecord>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct AuthorRecord {
    arn: String,
    /// `None` for an anonymous caller.
    signer: Option<Signer>,
    source: Option<IpAddr>,
    is_secure: bool,
    tls_version: Option<TlsVersion>,
    request_id: Option<u64>,
    client_keys: Vec<(String, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Signer {
    pub(crate) account: AccountId,
    /// Only the audit log reads it.
    pub(crate) access_key: AccessKeyId,
    pub(crate) identity: AuthorIdentity,
}

/// An author during one step of its work.
#[derive(Clone, Debug)]
pub struct ActingAuthor {
    principal: Option<Principal>,
    context: RequestContext,
    keys: KeyValues,
}

impl Author {
    pub(crate) fn new(arn: String, signer: Option<Signer>, requester: Requester<'_>) -> Self {
        let mut client_keys = Vec::new();
        for name in CLIENT_KEYS {
            for value in requester.keys.values(&ConditionKey::new(name)) {
                client_keys.push((name.to_owned(), value.into_owned()));
            }
        }
        let RequestContext { source, is_secure, tls_version, request_id, .. } = *requester.context;
        Self(Box::new(AuthorRecord {
            arn,
            signer,
            source,
            is_secure,
            tls_version,
            request_id,
            client_keys,
        }))
    }

    /// The author's tenant; `None` for an anonymous caller.
    pub fn account(&self) -> Option<AccountId> {
        self.0.signer.as_ref().map(|signer| signer.account)
    }

    /// The author at the time `now`, with the address, transport and id of its request. This grants nothing.
    pub fn acting_at(&self, now: UnixMillis) -> ActingAuthor {
        let record = &self.0;
        let principal = record.signer.as_ref().map(|signer| Principal {
            account: signer.account,
            access_key: signer.access_key.clone(),
            credential: CredentialKind::Author(Arc::new(signer.identity.clone())),
        });
        let context = RequestContext {
            source: record.source,
            is_secure: record.is_secure,
            tls_version: record.tls_version,
            time: now,
            expected_owner: None,
            request_id: record.request_id,
        };
        let mut keys = KeyValues::new();
        for (name, value) in &record.client_keys {
            keys.push(name, value);
        }
        if let Some(version) = record.tls_version {
            keys.push("s3:TlsVersion", version.number());
        }
        ActingAuthor { principal, context, keys }
    }
}

impl fmt::Display for Author {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.arn)
    }
}

impl ActingAuthor {
    /// The requester for any method of the gate, which refuses it once its identity is deleted or disabled.
    pub fn requester(&self) -> Requester<'_> {
        Requester { keys: &self.keys, ..Requester::new(self.principal.as_ref(), &self.context) }
    }

    /// The signer; `None` for an anonymous author.
    pub fn principal(&self) -> Option<&Principal> {
        self.principal.as_ref()
    }

    /// The context of the requester.
    pub fn context(&self) -> &RequestContext {
        &self.context
    }

    /// The condition keys of the requester.
    pub fn keys(&self) -> &KeyValues {
        &self.keys
    }

    /// Adds the condition keys of one operation, such as `s3:prefix`.
    #[must_use]
    pub fn with_keys(self, keys: &KeyValues) -> Self {
        Self { keys: self.keys.with(keys), ..self }
    }

    /// Makes the gate refuse the resources of every account but `owner`.
    #[must_use]
    pub fn expecting(self, owner: Option<AccountId>) -> Self {
        Self { context: self.context.expecting(owner), ..self }
    }
}
