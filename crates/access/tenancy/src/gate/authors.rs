//! Finds the identity behind a request's credential, for work that outlives the request.

use std::sync::Arc;

use kv::{KvError, Reader};

use super::{Caller, Gate, Refusal, Requester};
use crate::author::Signer;
use crate::identity::{AuthorIdentity, AuthorKey, RightsHolder, Session, SessionOrigin, SourceKey};
use crate::{Author, CredentialKind, Principal, access_keys};

impl Gate {
    /// The requester in a form that a job can store. This authorises nothing.
    ///
    /// # Errors
    /// [`Refusal::AccessDenied`] when the caller is revoked or disabled, or is a service of this server.
    #[runtime::boxed]
    pub async fn author<'a>(&'a self, requester: Requester<'a>) -> Result<Author, Refusal> {
        let principal = match requester.caller {
            Caller::Signed(principal) => principal,
            Caller::Unsigned(None) => {
                return Ok(Author::new("anonymous".to_owned(), None, requester));
            }
            Caller::Unsigned(Some(_)) => return Err(Refusal::AccessDenied),
        };
        let subject = self.subject(principal, requester.context.time).await?;
        let read = |snapshot| read_identity(snapshot, principal);
        let identity = kv::read_snapshot(&*self.kv, read).await?.ok_or(Refusal::AccessDenied)?;
        let access_key = principal.access_key.clone();
        let signer = Signer { account: principal.account, access_key, identity };
        Ok(Author::new(subject.to_string(), Some(signer), requester))
    }
}

/// `None` when the principal's key was revoked.
#[runtime::boxed]
async fn read_identity(
    snapshot: Arc<dyn Reader>,
    principal: &Principal,
) -> Result<Option<AuthorIdentity>, KvError> {
    let session = match &principal.credential {
        CredentialKind::Author(identity) => return Ok(Some((**identity).clone())),
        // Work that outlives its request needs an identity that can be revoked.
        CredentialKind::Operator => return Ok(None),
        CredentialKind::Temporary(session) => Some(&**session),
        CredentialKind::Configured | CredentialKind::Recorded | CredentialKind::Chosen => None,
    };
    let origin = match session {
        Some(session) => session.origin.clone(),
        None if principal.credential == CredentialKind::Configured => {
            SessionOrigin::Key(SourceKey::Configured(principal.access_key.clone()))
        }
        None => SessionOrigin::Key(SourceKey::Recorded(principal.access_key.clone())),
    };
    let guest = match &origin {
        SessionOrigin::Federated { name, .. } => Some(name.clone()),
        _ => None,
    };
    let mut key = None;
    let holder = match origin {
        SessionOrigin::Role { role, name } => RightsHolder::Role { role, name },
        SessionOrigin::Directory { name, groups } => RightsHolder::Directory { name, groups },
        SessionOrigin::Password { user, .. } => RightsHolder::User(user),
        SessionOrigin::Key(source) | SessionOrigin::Federated { key: source, .. } => match source {
            SourceKey::Configured(_) => RightsHolder::Root,
            SourceKey::Recorded(id) => {
                let found = access_keys::holder(&*snapshot, &id).await?;
                let Some(found) = found.filter(|it| it.account == principal.account) else {
                    return Ok(None);
                };
                let has_policy = found.limits.policy.is_some();
                key = Some(AuthorKey { id, created_at_ms: found.created_at, has_policy });
                found.user.map_or(RightsHolder::Root, RightsHolder::User)
            }
        },
    };
    Ok(Some(AuthorIdentity { holder, key, guest, session: session.map(Session::terms) }))
}
