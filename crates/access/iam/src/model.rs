//! The five kinds of entities as values, so that one copy of each operation serves all of them.

use std::fmt;

use kv::{Key, KvError, control};
use tenancy::action::iam::IamAction;
use tenancy::identity::canned::CannedPolicy;
use tenancy::identity::{
    Entity, EntityHead, Group, ManagedPolicy, OidcProvider, PolicyRef, PolicySet, PolicyVersion,
    Role, User, name_in_key,
};
use tenancy::policy::EntityId;
use types::{AccountId, UnixMillis};

use crate::quotas::{self, Quota};
use crate::{IamError, IamResult, validation};

/// The beginning of the ARN of every canned policy.
pub(crate) const CANNED_ARN: &str = "arn:aws:iam::aws:policy/";

macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident($record:ty): $title:literal, $quota:ident;)*) => {
        /// A kind of entity.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum EntityKind {
            $($(#[$doc])* $kind,)*
        }

        /// The stored record of an entity.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum IdentityRecord {
            $($(#[$doc])* $kind($record),)*
        }

        impl EntityKind {
            /// All kinds.
            pub const ALL: &[Self] = &[$(Self::$kind),*];

            /// Its name in ARNs, such as `user`.
            pub fn word(self) -> &'static str {
                match self { $(Self::$kind => <$record>::KIND,)* }
            }

            /// Its name in operations, such as `User`.
            pub fn title(self) -> &'static str {
                match self { $(Self::$kind => $title,)* }
            }

            /// The most entities of this kind in a tenant.
            pub fn quota(self) -> Quota {
                match self { $(Self::$kind => quotas::$quota,)* }
            }

            pub(crate) fn id_prefix(self) -> &'static str {
                match self { $(Self::$kind => <$record>::ID_PREFIX,)* }
            }

            pub(crate) fn decode(self, key: &Key, value: &[u8]) -> Result<IdentityRecord, KvError> {
                match self { $(Self::$kind => control::decode(key, value).map(IdentityRecord::$kind),)* }
            }
        }

        impl IdentityRecord {
            /// Its kind.
            pub fn kind(&self) -> EntityKind {
                match self { $(Self::$kind(_) => EntityKind::$kind,)* }
            }

            /// Its id, name, path and tags.
            pub fn head(&self) -> &EntityHead {
                match self { $(Self::$kind(record) => &record.head,)* }
            }

            pub(crate) fn head_mut(&mut self) -> &mut EntityHead {
                match self { $(Self::$kind(record) => &mut record.head,)* }
            }

            pub(crate) fn arn(&self, account: AccountId) -> String {
                match self { $(Self::$kind(record) => record.arn(account),)* }
            }

            pub(crate) fn encode(&self) -> Result<Vec<u8>, KvError> {
                match self { $(Self::$kind(record) => control::encode(record),)* }
            }
        }
    };
}

kinds! {
    /// A user.
    User(User): "User", USERS;
    /// A group of users.
    Group(Group): "Group", GROUPS;
    /// A role.
    Role(Role): "Role", ROLES;
    /// A managed policy.
    Policy(ManagedPolicy): "Policy", POLICIES;
    /// An OpenID Connect provider.
    Provider(OidcProvider): "OpenIDConnectProvider", PROVIDERS;
}

impl EntityKind {
    /// The kinds that have policies.
    pub(crate) const HOLDERS: [Self; 3] = [Self::User, Self::Group, Self::Role];

    /// The entity of this kind that has `name`.
    pub fn named(self, name: &str) -> EntityRef<'_> {
        EntityRef { kind: self, name }
    }

    /// The action whose name surrounds the kind's title, such as `Put` `User` `Policy`.
    pub(crate) fn action(self, verb: &str, rest: &str) -> IamResult<IamAction> {
        IamAction::of_operation(&[verb, self.title(), rest].concat()).ok_or_else(|| self.unfit())
    }

    /// The error for an operation that this kind does not have.
    pub(crate) fn unfit(self) -> IamError {
        IamError::InvalidInput(format!("The operation does not apply to a {}.", self.word()))
    }

    pub(crate) fn validate_name(self, name: &str) -> IamResult<()> {
        match self {
            Self::User => validation::name("userName", name, 64),
            Self::Group => validation::name("groupName", name, 128),
            Self::Role => validation::name("roleName", name, 64),
            Self::Policy => validation::name("policyName", name, 128),
            Self::Provider => validation::printable("url", name, 1..=255),
        }
    }

    pub(crate) fn record_key(self, account: AccountId, id: &EntityId) -> Result<Key, KvError> {
        Ok(control::IDENTITY.key(&[&account, &self.word(), id])?)
    }

    pub(crate) fn name_key(self, account: AccountId, name: &str) -> Result<Key, KvError> {
        Ok(control::IDENTITY_NAME.key(&[&account, &self.word(), &name_in_key(name)])?)
    }
}

impl IdentityRecord {
    /// The policies of a user, group or role.
    pub fn policies(&self) -> Option<&PolicySet> {
        match self {
            Self::User(User { policies, .. })
            | Self::Group(Group { policies, .. })
            | Self::Role(Role { policies, .. }) => Some(policies),
            Self::Policy(_) | Self::Provider(_) => None,
        }
    }

    pub(crate) fn policies_mut(&mut self) -> IamResult<&mut PolicySet> {
        match self {
            Self::User(User { policies, .. })
            | Self::Group(Group { policies, .. })
            | Self::Role(Role { policies, .. }) => Ok(policies),
            other => Err(other.kind().unfit()),
        }
    }

    pub(crate) fn attached(&self) -> &[PolicyRef] {
        self.policies().map_or(&[], |policies| &policies.attached)
    }

    pub(crate) fn groups(&self) -> &[EntityId] {
        if let Self::User(user) = self { &user.groups } else { &[] }
    }

    pub(crate) fn boundary(&self) -> Option<&PolicyRef> {
        match self {
            Self::User(User { boundary, .. }) | Self::Role(Role { boundary, .. }) => {
                boundary.as_ref()
            }
            _ => None,
        }
    }

    pub(crate) fn boundary_mut(&mut self) -> IamResult<&mut Option<PolicyRef>> {
        match self {
            Self::User(User { boundary, .. }) | Self::Role(Role { boundary, .. }) => Ok(boundary),
            other => Err(other.kind().unfit()),
        }
    }
}

/// An entity as a request names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntityRef<'a> {
    /// Its kind.
    pub kind: EntityKind,
    /// The name of a user, group or role, in any case; the exact ARN of a policy or provider.
    /// An operator may also give a policy's name or a provider's URL.
    pub name: &'a str,
}

impl EntityRef<'_> {
    pub(crate) fn missing(self) -> IamError {
        let Self { kind, name } = self;
        IamError::NoSuchEntity(format!("The {} with name {name} cannot be found.", kind.word()))
    }
}

impl fmt::Display for EntityRef<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind.word(), self.name)
    }
}

/// An entity that exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Its ARN.
    pub arn: String,
    /// Its record.
    pub record: IdentityRecord,
    /// The ARN of its permissions boundary.
    pub boundary_arn: Option<String>,
}

impl Identity {
    /// Its id, name, path and tags.
    pub fn head(&self) -> &EntityHead {
        self.record.head()
    }

    /// Whether it is a policy that the program has built in.
    pub fn is_canned(&self) -> bool {
        self.arn.starts_with(CANNED_ARN)
    }

    /// A canned policy as a managed policy of one version.
    pub(crate) fn of_canned(canned: &CannedPolicy) -> Self {
        let created_at_ms = UnixMillis(0);
        let (id, name) = (EntityId::of_canned_policy(canned.name), canned.name.to_owned());
        let record = IdentityRecord::Policy(ManagedPolicy {
            v: control::FORMAT_VERSION,
            head: EntityHead { id, name, path: "/".to_owned(), created_at_ms, tags: Vec::new() },
            description: None,
            versions: vec![PolicyVersion { number: 1, text: canned.text.into(), created_at_ms }],
            default_version: 1,
            last_version: 1,
        });
        Self { arn: canned.arn(), record, boundary_arn: None }
    }

    /// The reference that a holder of this policy stores.
    pub(crate) fn policy_ref(&self) -> PolicyRef {
        match self.is_canned() {
            true => PolicyRef::Canned(self.head().name.clone()),
            false => PolicyRef::Managed(self.head().id.clone()),
        }
    }
}
