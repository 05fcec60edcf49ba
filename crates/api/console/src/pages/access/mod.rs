//! The pages on users, groups, keys and policies. Each step is one call of IAM as the signed-in user.
//!
//! Names go into the query, because `..` is a valid name.

mod bonds;
mod client_settings;
pub(super) mod documents;
mod explain;
pub(super) mod grants;
mod groups;
mod holders;
mod key_limits;
mod key_reach;
pub(super) mod keys;
pub(super) mod listing;
mod policies;
mod users;

use iam::EntityKind::{Group, User};

use self::keys::KeyOwner::{NamedUser, Visitor};
use crate::files::embed;
use crate::routes::Audience::SignedIn;
use crate::routes::{FormAction, MenuSection, Route};

const GRANTED: &str = "The permission was added.";
const ATTACHED: &str = "The policy was attached.";
const DETACHED: &str = "The policy was detached.";
const SAVED: &str = "The policy was saved.";
const DELETED: &str = "The policy was deleted.";
const JOINED: &str = "The user was added to the group.";
const LEFT: &str = "The user was removed from the group.";
const KEY_DISABLED: &str = "The key was disabled.";
const KEY_ENABLED: &str = "The key was enabled.";
const KEY_DELETED: &str = "The key was deleted.";

const USERS_FORMS: &[FormAction] =
    &[FormAction::new("CreateUser", "The user was created.", |v| Box::pin(users::create(v)))];

const USER_FORMS: &[FormAction] = &[
    FormAction::new("GrantUser", GRANTED, |v| Box::pin(holders::grant(v, User))),
    FormAction::new("AttachUserPolicy", ATTACHED, |v| Box::pin(holders::attach(v, User))),
    FormAction::new("DetachUserPolicy", DETACHED, |v| Box::pin(holders::detach(v, User))),
    FormAction::new("PutUserPolicy", SAVED, |v| Box::pin(holders::put_inline(v, User))),
    FormAction::new("DeleteUserPolicy", DELETED, |v| Box::pin(holders::delete_inline(v, User))),
    FormAction::new("JoinGroup", JOINED, |v| Box::pin(groups::join(v, User))),
    FormAction::new("LeaveGroup", LEFT, |v| Box::pin(groups::leave(v, User))),
    FormAction::new("CreateUserKey", "", |v| Box::pin(keys::create(v, NamedUser))),
    FormAction::new("DisableUserKey", KEY_DISABLED, |v| {
        Box::pin(keys::set_disabled(v, NamedUser, true))
    }),
    FormAction::new("EnableUserKey", KEY_ENABLED, |v| {
        Box::pin(keys::set_disabled(v, NamedUser, false))
    }),
    FormAction::new("DeleteUserKey", KEY_DELETED, |v| Box::pin(keys::delete(v, NamedUser))),
    FormAction::new("SetUserPassword", "The password was set.", |v| {
        Box::pin(users::set_password(v))
    }),
    FormAction::new("RemoveUserPassword", "The password was removed.", |v| {
        Box::pin(users::remove_password(v))
    }),
    FormAction::new("DisableUser", "The user was disabled.", |v| Box::pin(users::disable(v))),
    FormAction::new("EnableUser", "The user was enabled.", |v| Box::pin(users::enable(v))),
    FormAction::new("DeleteUser", "The user was deleted.", |v| Box::pin(users::delete(v))),
];

const GROUPS_FORMS: &[FormAction] =
    &[FormAction::new("CreateGroup", "The group was created.", |v| Box::pin(groups::create(v)))];

const GROUP_FORMS: &[FormAction] = &[
    FormAction::new("GrantGroup", GRANTED, |v| Box::pin(holders::grant(v, Group))),
    FormAction::new("AttachGroupPolicy", ATTACHED, |v| Box::pin(holders::attach(v, Group))),
    FormAction::new("DetachGroupPolicy", DETACHED, |v| Box::pin(holders::detach(v, Group))),
    FormAction::new("PutGroupPolicy", SAVED, |v| Box::pin(holders::put_inline(v, Group))),
    FormAction::new("DeleteGroupPolicy", DELETED, |v| Box::pin(holders::delete_inline(v, Group))),
    FormAction::new("AddMember", JOINED, |v| Box::pin(groups::join(v, Group))),
    FormAction::new("RemoveMember", LEFT, |v| Box::pin(groups::leave(v, Group))),
    FormAction::new("DeleteGroup", "The group was deleted.", |v| Box::pin(groups::delete(v))),
];

const POLICIES_FORMS: &[FormAction] =
    &[FormAction::new("CreatePolicy", "The policy was created.", |v| {
        Box::pin(policies::create(v))
    })];

const POLICY_FORMS: &[FormAction] = &[
    FormAction::new("EditPolicy", SAVED, |v| Box::pin(policies::edit(v))),
    FormAction::new("RestorePolicy", "This version is now the current one.", |v| {
        Box::pin(policies::restore(v))
    }),
    FormAction::new("DeletePolicy", DELETED, |v| Box::pin(policies::delete(v))),
];

const OWN_KEY_FORMS: &[FormAction] = &[
    FormAction::new("CreateOwnKey", "", |v| Box::pin(keys::create(v, Visitor))),
    FormAction::new("DisableOwnKey", KEY_DISABLED, |v| {
        Box::pin(keys::set_disabled(v, Visitor, true))
    }),
    FormAction::new("EnableOwnKey", KEY_ENABLED, |v| {
        Box::pin(keys::set_disabled(v, Visitor, false))
    }),
    FormAction::new("DeleteOwnKey", KEY_DELETED, |v| Box::pin(keys::delete(v, Visitor))),
];

pub(super) static SECTION: MenuSection = MenuSection {
    name: "access",
    routes: &[
        Route::page("/access", "Users", SignedIn, |v| Box::pin(users::list(v)), USERS_FORMS),
        Route::page("/access/user", "User", SignedIn, |v| Box::pin(users::show(v)), USER_FORMS),
        Route::page(
            "/access/groups",
            "Groups",
            SignedIn,
            |v| Box::pin(groups::list(v)),
            GROUPS_FORMS,
        ),
        Route::page("/access/group", "Group", SignedIn, |v| Box::pin(groups::show(v)), GROUP_FORMS),
        Route::page(
            "/access/policies",
            "Policies",
            SignedIn,
            |v| Box::pin(policies::list(v)),
            POLICIES_FORMS,
        ),
        Route::page(
            "/access/policy",
            "Policy",
            SignedIn,
            |v| Box::pin(policies::show(v)),
            POLICY_FORMS,
        ),
        Route::page(
            "/access/keys",
            "OwnKeys",
            SignedIn,
            |v| Box::pin(keys::show(v)),
            OWN_KEY_FORMS,
        ),
        Route::page("/access/explain", "Explain", SignedIn, |v| Box::pin(explain::show(v)), &[]),
    ],
    files: embed![
        "templates/access/parts.html",
        "templates/access/permissions.html",
        "templates/access/key_list.html",
        "templates/access/users.html",
        "templates/access/user.html",
        "templates/access/groups.html",
        "templates/access/group.html",
        "templates/access/policies.html",
        "templates/access/policy.html",
        "templates/access/keys.html",
        "templates/access/new_key.html",
        "templates/access/configured_key.html",
        "templates/access/explain.html",
        "assets/access.css",
        "assets/new-key.js",
    ],
};
