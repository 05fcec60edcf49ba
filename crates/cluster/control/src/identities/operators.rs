//! Operations on the identities that operate the cluster in the console. The admin token and the control socket need no such identity.

use iam::EntityKind;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tenancy::account;
use types::UnixMillis;

use crate::identities::{IdentityError, TenantScope};
use crate::{Control, Operation, Progress};

/// Lists the operators.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListOperators;

macro_rules! change {
    ($(#[$doc:meta])* $operation:ident($name:literal), $is_operator:literal) => {
        $(#[$doc])*
        #[derive(Debug, Serialize, Deserialize, JsonSchema)]
        pub struct $operation {
            /// The tenant's name or account number; the root account by default.
            #[serde(default)]
            pub tenant: String,
            /// `user`, `group`, `role` or `root`.
            pub kind: String,
            /// The name of the user, group or role.
            #[serde(default)]
            pub name: String,
        }

        impl Operation for $operation {
            const NAME: &'static str = $name;
            type Reply = OperatorList;
            type Error = IdentityError;

            async fn run(self, control: &Control, _: &Progress) -> Result<OperatorList, IdentityError> {
                set(control, &self.tenant, (&self.kind, &self.name), $is_operator).await
            }
        }
    };
}

change! {
    /// Makes a user, a group's members, a role's logins or a tenant's root an operator in the console.
    AddOperator("add_operator"), true
}

change! {
    /// Ends an identity's rights as an operator, with its next request.
    RemoveOperator("remove_operator"), false
}

/// All operators.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct OperatorList {
    /// By tenant and ARN.
    pub operators: Vec<OperatorInfo>,
}

/// An operator.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct OperatorInfo {
    /// The name of its tenant, or else the account number.
    pub tenant: String,
    /// `user`, `group`, `role` or `root`.
    pub kind: String,
    /// Its name.
    pub name: String,
    /// Its ARN.
    pub arn: String,
    /// The time since which it is an operator, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub added_at_ms: UnixMillis,
}

impl Operation for ListOperators {
    const NAME: &'static str = "operators";
    type Reply = OperatorList;
    type Error = IdentityError;

    async fn run(self, control: &Control, _: &Progress) -> Result<OperatorList, IdentityError> {
        list(control).await
    }
}

async fn list(control: &Control) -> Result<OperatorList, IdentityError> {
    let mut operators = Vec::new();
    for operator in control.iam.operators().await? {
        let tenant = account::find(&*control.kv, operator.account).await?;
        let tenant = tenant.and_then(|(tenant, _)| tenant.name);
        operators.push(OperatorInfo {
            tenant: tenant.map_or_else(|| operator.account.to_string(), |name| name.to_string()),
            kind: operator.kind.map_or("root", EntityKind::word).to_owned(),
            name: operator.name,
            arn: operator.arn,
            added_at_ms: operator.added_at,
        });
    }
    Ok(OperatorList { operators })
}

async fn set(
    control: &Control,
    tenant: &str,
    (kind, name): (&str, &str),
    is_operator: bool,
) -> Result<OperatorList, IdentityError> {
    let target = match kind {
        "root" => None,
        "user" => Some(EntityKind::User.named(name)),
        "group" => Some(EntityKind::Group.named(name)),
        "role" => Some(EntityKind::Role.named(name)),
        _ => {
            return Err(IdentityError::Invalid(
                "the kind must be user, group, role or root".into(),
            ));
        }
    };
    let scope = TenantScope::open(control, Some(tenant).filter(|it| !it.is_empty())).await?;
    Box::pin(control.iam.set_operator(scope.account, target, is_operator)).await?;
    list(control).await
}
