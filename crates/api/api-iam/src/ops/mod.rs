//! The list of IAM's operations. A handler reads parameters, calls the engine and writes the result.

mod absent;
mod entities;
mod holders;
mod keys;
mod passwords;
mod policies;
mod simulation;
mod wire;

use iam::EntityKind::{Group, Policy, Provider, Role, User};

use crate::call::Operation;

macro_rules! operations {
    ($($name:ident => $module:ident::$handler:ident($($argument:expr),*);)*) => {
        pub(crate) const OPERATIONS: &[Operation] = &[$(
            Operation::signed(stringify!($name), |call| {
                Box::pin($module::$handler(call $(, $argument)*))
            }),
        )*];
    };
}

operations! {
    CreateUser => entities::create(User);
    CreateGroup => entities::create(Group);
    CreateRole => entities::create(Role);
    CreatePolicy => entities::create(Policy);
    CreateOpenIDConnectProvider => entities::create(Provider);
    GetUser => entities::get_user();
    GetGroup => entities::get_group();
    GetRole => entities::get(Role);
    GetPolicy => policies::get();
    GetOpenIDConnectProvider => entities::get(Provider);
    ListUsers => entities::list(User);
    ListGroups => entities::list(Group);
    ListRoles => entities::list(Role);
    ListPolicies => policies::list();
    ListOpenIDConnectProviders => entities::list_providers();
    UpdateUser => entities::rename(User);
    UpdateGroup => entities::rename(Group);
    DeleteUser => entities::delete(User);
    DeleteGroup => entities::delete(Group);
    DeleteRole => entities::delete(Role);
    DeletePolicy => entities::delete(Policy);
    DeleteOpenIDConnectProvider => entities::delete(Provider);
    GetAccountSummary => entities::summary();
    SimulatePrincipalPolicy => simulation::of_principal();

    TagUser => entities::tag(User);
    TagRole => entities::tag(Role);
    TagPolicy => entities::tag(Policy);
    TagOpenIDConnectProvider => entities::tag(Provider);
    UntagUser => entities::untag(User);
    UntagRole => entities::untag(Role);
    UntagPolicy => entities::untag(Policy);
    UntagOpenIDConnectProvider => entities::untag(Provider);
    ListUserTags => entities::list_tags(User);
    ListRoleTags => entities::list_tags(Role);
    ListPolicyTags => entities::list_tags(Policy);
    ListOpenIDConnectProviderTags => entities::list_tags(Provider);

    AddClientIDToOpenIDConnectProvider => entities::set_client_id(true);
    RemoveClientIDFromOpenIDConnectProvider => entities::set_client_id(false);
    UpdateOpenIDConnectProviderThumbprint => entities::set_thumbprints();

    AddUserToGroup => holders::set_member(true);
    RemoveUserFromGroup => holders::set_member(false);
    ListGroupsForUser => holders::groups_of();
    UpdateRole => holders::update_role();
    UpdateRoleDescription => holders::set_description();
    UpdateAssumeRolePolicy => holders::set_trust();

    PutUserPolicy => holders::put_inline(User);
    PutGroupPolicy => holders::put_inline(Group);
    PutRolePolicy => holders::put_inline(Role);
    GetUserPolicy => holders::get_inline(User);
    GetGroupPolicy => holders::get_inline(Group);
    GetRolePolicy => holders::get_inline(Role);
    ListUserPolicies => holders::list_inline(User);
    ListGroupPolicies => holders::list_inline(Group);
    ListRolePolicies => holders::list_inline(Role);
    DeleteUserPolicy => holders::delete_inline(User);
    DeleteGroupPolicy => holders::delete_inline(Group);
    DeleteRolePolicy => holders::delete_inline(Role);

    AttachUserPolicy => holders::set_attached(User, true);
    AttachGroupPolicy => holders::set_attached(Group, true);
    AttachRolePolicy => holders::set_attached(Role, true);
    DetachUserPolicy => holders::set_attached(User, false);
    DetachGroupPolicy => holders::set_attached(Group, false);
    DetachRolePolicy => holders::set_attached(Role, false);
    ListAttachedUserPolicies => holders::list_attached(User);
    ListAttachedGroupPolicies => holders::list_attached(Group);
    ListAttachedRolePolicies => holders::list_attached(Role);
    PutUserPermissionsBoundary => holders::set_boundary(User, true);
    PutRolePermissionsBoundary => holders::set_boundary(Role, true);
    DeleteUserPermissionsBoundary => holders::set_boundary(User, false);
    DeleteRolePermissionsBoundary => holders::set_boundary(Role, false);

    CreatePolicyVersion => policies::create_version();
    GetPolicyVersion => policies::get_version();
    ListPolicyVersions => policies::list_versions();
    SetDefaultPolicyVersion => policies::set_default_version();
    DeletePolicyVersion => policies::delete_version();
    ListEntitiesForPolicy => policies::list_holders();

    CreateAccessKey => keys::create();
    ListAccessKeys => keys::list();
    UpdateAccessKey => keys::update();
    DeleteAccessKey => keys::delete();
    GetAccessKeyLastUsed => keys::last_use();

    CreateLoginProfile => passwords::create();
    GetLoginProfile => passwords::get();
    UpdateLoginProfile => passwords::update();
    DeleteLoginProfile => passwords::delete();
    ChangePassword => passwords::change();

    ListMFADevices => absent::list_of_user("MFADevices");
    ListSSHPublicKeys => absent::list_of_user("SSHPublicKeys");
    ListSigningCertificates => absent::list_of_user("Certificates");
    ListServiceSpecificCredentials => absent::list_of_user("ServiceSpecificCredentials");
    ListInstanceProfilesForRole => absent::instance_profiles_of_role();
    ListAccountAliases => absent::list("AccountAliases");
    ListInstanceProfiles => absent::list("InstanceProfiles");
    ListSAMLProviders => absent::list("SAMLProviderList");
    ListServerCertificates => absent::list("ServerCertificateMetadataList");
    ListVirtualMFADevices => absent::list("VirtualMFADevices");
    GetAccountPasswordPolicy => absent::entity("password policy");
    GetInstanceProfile => absent::entity("instance profile");
}
