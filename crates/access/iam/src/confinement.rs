//! Keeps an expiring or narrowed credential from obtaining one without its limits.
//!
//! Such a credential stands for a user or root and has a part of its rights. Sessions of roles have rights of their own, and
//! administer identities as on AWS; they inherit only the expiry of the key that assumed the role.

use kv::KvError;
use tenancy::access_keys::KeyLimits;
use tenancy::action::iam::IamAction;
use tenancy::identity::{Session, SourceKey};
use tenancy::{CredentialKind, Principal};
use types::UnixMillis;

use crate::{Iam, IamError, IamResult};

/// The claim of a role's session with the expiry of the key behind it, in Unix milliseconds.
pub(crate) const KEY_EXPIRY: &str = "undercroft:KeyExpiry";

/// The actions that set or revive a secret, or choose who may open a session.
const ISSUING_ACTIONS: [IamAction; 8] = [
    IamAction::CreateAccessKey,
    IamAction::UpdateAccessKey,
    IamAction::CreateLoginProfile,
    IamAction::UpdateLoginProfile,
    IamAction::CreateRole,
    IamAction::UpdateAssumeRolePolicy,
    IamAction::CreateOpenIDConnectProvider,
    IamAction::AddClientIDToOpenIDConnectProvider,
];

/// The value of [`KEY_EXPIRY`] among a session's claims.
pub(crate) fn claimed_expiry(claims: &[(String, String)]) -> Option<UnixMillis> {
    let (_, value) = claims.iter().find(|(name, _)| name == KEY_EXPIRY)?;
    Some(UnixMillis(value.parse().unwrap_or(0)))
}

fn is_temporary_form_of_key(session: &Session) -> bool {
    session.origin.source_key().is_some() && !session.is_login
}

impl Iam {
    /// The limits of the principal's key, or those that its session has inherited from a key.
    pub(crate) async fn key_limits(&self, principal: &Principal) -> Result<KeyLimits, KvError> {
        let id = match &principal.credential {
            CredentialKind::Configured => return Ok(KeyLimits::default()),
            CredentialKind::Recorded | CredentialKind::Chosen | CredentialKind::Author(_) => {
                &principal.access_key
            }
            CredentialKind::Temporary(session) => match session.origin.source_key() {
                Some(SourceKey::Recorded(id)) => id,
                _ => {
                    return Ok(KeyLimits {
                        policy: None,
                        expires_at_ms: claimed_expiry(&session.claims),
                    });
                }
            },
        };
        Ok(self.access_keys.find(id).await?.map(|key| key.limits).unwrap_or_default())
    }

    /// Whether the principal's key, or the key behind its session, has a policy or an expiry of its own.
    pub(crate) async fn is_limited(&self, principal: &Principal) -> Result<bool, KvError> {
        Ok(self.key_limits(principal).await?.exist())
    }

    /// Refuses an action through which the principal would escape its expiry or its narrowing policy.
    pub(crate) async fn confine(&self, principal: &Principal, action: IamAction) -> IamResult<()> {
        if !ISSUING_ACTIONS.contains(&action) {
            return Ok(());
        }
        let is_temporary = matches!(&principal.credential, CredentialKind::Temporary(it) if is_temporary_form_of_key(it));
        if is_temporary || self.is_limited(principal).await? {
            return Err(IamError::Denied(format!(
                "A key with a policy or an expiry of its own cannot perform {}, because the result would outlast \
                 those limits. Use a long-term key without them.",
                action.name()
            )));
        }
        Ok(())
    }
}
