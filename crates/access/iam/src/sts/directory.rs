//! AssumeRoleWithLDAPIdentity: a user of the operator's directory gets the policies of the IAM groups that are named like its LDAP groups.

use tenancy::account::{self, Tenant};
use tenancy::identity::{Group, SessionOrigin, find_named};

use super::request::HOUR_SECONDS;
use super::{IssuedSession, SessionDraft, SessionRequest, StsError};
use crate::Iam;

/// A session does not see later changes in the directory, so its life is short.
const DIRECTORY_MAX_SECONDS: u32 = 12 * HOUR_SECONDS;

impl Iam {
    /// AssumeRoleWithLDAPIdentity. The caller paces the attempts.
    ///
    /// # Errors
    /// [`StsError`].
    #[runtime::boxed]
    pub async fn assume_role_with_ldap_identity(
        &self,
        name: &str,
        password: &str,
        request: &SessionRequest,
    ) -> Result<IssuedSession, StsError> {
        let denied = |message: &str| StsError::AccessDenied(message.to_owned());
        let seconds = request.validate(HOUR_SECONDS, DIRECTORY_MAX_SECONDS)?;
        let directory = self.federation()?.ldap.as_ref();
        let directory =
            directory.ok_or_else(|| denied("This server has no LDAP directory: see --ldap-url"))?;
        let user = directory.log_in(name, password).await?;
        if user.name.contains(|it: char| it.is_control() || "/*?".contains(it)) {
            return Err(denied("The LDAP user's name cannot be part of an ARN"));
        }
        let account = match &directory.tenant {
            Tenant::Number(number) => Some(*number),
            Tenant::Name(name) => account::named(&*self.kv, name).await?,
        };
        let account =
            account.ok_or_else(|| denied("The tenant of --ldap-tenant does not exist"))?;
        let mut groups = Vec::new();
        for name in &user.groups {
            let found = find_named::<Group>(&*self.kv, account, name).await?.map(|it| it.head);
            // The look-up ignores a final slash, which would let `admins/` pass for `admins`.
            groups.extend(found.filter(|it| it.name.eq_ignore_ascii_case(name)).map(|it| it.id));
        }
        groups.sort_unstable();
        groups.dedup();
        if groups.is_empty() {
            return Err(denied(
                "No IAM group of the tenant is named like one of the user's LDAP groups: see --ldap-group-map",
            ));
        }
        // GetFederationToken takes no name with a colon, so no guest can pose as this user.
        let origin = SessionOrigin::Directory { name: format!("ldap:{}", user.name), groups };
        let claims =
            vec![("ldap:username".to_owned(), user.name), ("ldap:user".to_owned(), user.dn)];
        self.issue(SessionDraft { claims, ..SessionDraft::new(account, origin, seconds) }, request)
            .await
    }
}
