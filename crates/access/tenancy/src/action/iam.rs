//! The actions of IAM (<https://docs.aws.amazon.com/service-authorization/latest/reference/list_awsidentityandaccessmanagementiam.html>).
//!
//! All of them act on a [`crate::IamResource`], so they are values of one type: one copy of the code serves users, groups and roles.

use super::{Effect, KnownAction};

macro_rules! iam_actions {
    ($($name:ident)*) => {
        /// An action of IAM, for [`crate::Gate::authorize_iam`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum IamAction {
            $(#[doc = concat!("`iam:", stringify!($name), "`")] $name,)*
        }

        impl IamAction {
            /// All actions.
            pub const ALL: &[Self] = &[$(Self::$name),*];
        }

        pub(super) const IAM_ACTIONS: &[KnownAction] = &[$(KnownAction {
            name: concat!("iam:", stringify!($name)),
            reads_object: false,
            effect: effect_of(stringify!($name)),
        }),*];
    };
}

/// Only three verbs read, so an action with a new verb counts as a write.
const fn effect_of(operation: &str) -> Effect {
    match operation.as_bytes() {
        [b'G', b'e', b't', ..]
        | [b'L', b'i', b's', b't', ..]
        | [b'S', b'i', b'm', b'u', b'l', b'a', b't', b'e', ..] => Effect::Read,
        _ => Effect::Write,
    }
}

iam_actions! {
    CreateUser GetUser ListUsers UpdateUser DeleteUser TagUser UntagUser ListUserTags
    PutUserPolicy GetUserPolicy ListUserPolicies DeleteUserPolicy
    AttachUserPolicy DetachUserPolicy ListAttachedUserPolicies
    PutUserPermissionsBoundary DeleteUserPermissionsBoundary
    CreateAccessKey ListAccessKeys UpdateAccessKey DeleteAccessKey GetAccessKeyLastUsed
    CreateLoginProfile GetLoginProfile UpdateLoginProfile DeleteLoginProfile ChangePassword

    CreateGroup GetGroup ListGroups UpdateGroup DeleteGroup
    AddUserToGroup RemoveUserFromGroup ListGroupsForUser
    PutGroupPolicy GetGroupPolicy ListGroupPolicies DeleteGroupPolicy
    AttachGroupPolicy DetachGroupPolicy ListAttachedGroupPolicies

    CreateRole GetRole ListRoles UpdateRole DeleteRole TagRole UntagRole ListRoleTags
    UpdateRoleDescription UpdateAssumeRolePolicy
    PutRolePolicy GetRolePolicy ListRolePolicies DeleteRolePolicy
    AttachRolePolicy DetachRolePolicy ListAttachedRolePolicies
    PutRolePermissionsBoundary DeleteRolePermissionsBoundary

    CreatePolicy GetPolicy ListPolicies DeletePolicy TagPolicy UntagPolicy ListPolicyTags
    CreatePolicyVersion GetPolicyVersion ListPolicyVersions DeletePolicyVersion
    SetDefaultPolicyVersion ListEntitiesForPolicy

    CreateOpenIDConnectProvider GetOpenIDConnectProvider ListOpenIDConnectProviders
    DeleteOpenIDConnectProvider UpdateOpenIDConnectProviderThumbprint
    AddClientIDToOpenIDConnectProvider RemoveClientIDFromOpenIDConnectProvider
    TagOpenIDConnectProvider UntagOpenIDConnectProvider ListOpenIDConnectProviderTags

    SimulatePrincipalPolicy GetAccountSummary GetAccountPasswordPolicy ListAccountAliases
    ListMFADevices ListVirtualMFADevices ListSSHPublicKeys
    ListSigningCertificates ListServiceSpecificCredentials ListServerCertificates
    GetInstanceProfile ListInstanceProfiles ListInstanceProfilesForRole ListSAMLProviders
}

impl IamAction {
    /// Its name in policies and audit records, such as `iam:GetUser`.
    pub fn name(self) -> &'static str {
        IAM_ACTIONS[self as usize].name
    }

    /// See [`super::Action::EFFECT`].
    pub fn effect(self) -> Effect {
        IAM_ACTIONS[self as usize].effect
    }

    /// The action of an operation such as `GetUser`.
    pub fn of_operation(operation: &str) -> Option<Self> {
        let mut all = Self::ALL.iter().copied();
        all.find(|action| action.name().strip_prefix("iam:") == Some(operation))
    }
}
