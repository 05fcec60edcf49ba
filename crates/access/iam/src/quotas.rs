//! The limits of a tenant's identities: AWS's default quotas, under their names in GetAccountSummary.

use crate::{IamError, IamResult};

/// One limit.
#[derive(Clone, Copy, Debug)]
pub struct Quota {
    /// AWS's name.
    pub name: &'static str,
    /// The highest count, or the most characters of a policy without its white space.
    pub max: usize,
}

impl Quota {
    pub(crate) fn check(self, wanted: usize) -> IamResult<()> {
        let Self { name, max } = self;
        if wanted > max {
            return Err(IamError::LimitExceeded(format!("Cannot exceed quota for {name}: {max}")));
        }
        Ok(())
    }
}

macro_rules! quotas {
    ($($constant:ident: $name:literal = $max:literal;)*) => {
        $(#[doc = concat!("AWS's quota `", $name, "`.")] pub const $constant: Quota = Quota { name: $name, max: $max };)*
        /// All limits.
        pub const ALL: &[Quota] = &[$($constant),*];
    };
}

quotas! {
    USERS: "Users" = 5000;
    GROUPS: "Groups" = 300;
    ROLES: "Roles" = 1000;
    POLICIES: "Policies" = 1500;
    PROVIDERS: "Providers" = 100;
    KEYS_PER_USER: "AccessKeysPerUser" = 2;
    GROUPS_PER_USER: "GroupsPerUser" = 10;
    ATTACHED_PER_USER: "AttachedPoliciesPerUser" = 10;
    ATTACHED_PER_GROUP: "AttachedPoliciesPerGroup" = 10;
    ATTACHED_PER_ROLE: "AttachedPoliciesPerRole" = 10;
    VERSIONS_PER_POLICY: "VersionsPerPolicy" = 5;
    POLICY_SIZE: "PolicySize" = 6144;
    USER_POLICY_SIZE: "UserPolicySize" = 2048;
    GROUP_POLICY_SIZE: "GroupPolicySize" = 5120;
    ROLE_POLICY_SIZE: "RolePolicySize" = 10240;
    TRUST_POLICY_SIZE: "AssumeRolePolicySize" = 2048;
}

/// MinIO gives a user any number of service accounts.
pub(crate) const CHOSEN_KEYS: Quota = Quota { name: "ChosenKeysPerUser", max: 1000 };
pub(crate) const TAGS: Quota = Quota { name: "TagsPerEntity", max: 50 };
pub(crate) const CLIENT_IDS: Quota = Quota { name: "ClientIdsPerOpenIdConnectProvider", max: 100 };
pub(crate) const THUMBPRINTS: Quota = Quota { name: "ThumbprintsPerOpenIdConnectProvider", max: 5 };
