//! `undercroft operator`.

use std::fmt::{self, Write as _};

use clap::{Args, Subcommand};
use control::identities::operators::{
    AddOperator, ListOperators, OperatorInfo, OperatorList, RemoveOperator,
};

use super::TenantArgs;
use crate::operator::CallArgs;
use crate::operator::tables::{Row, columns, readable};
use crate::output::{Render, cell};

/// `operator`.
#[derive(Debug, Subcommand)]
pub enum NamedOperatorCommand {
    /// Let an identity manage the cluster in the console.
    ///
    /// An operator manages machines, drives and all tenants. Everyone who may create keys or passwords for the user, join
    /// the group or change the role can become one too, so prefer identities of the root tenant.
    Add(OperatorArgs),
    /// List operators.
    List(CallArgs),
    /// End an identity's rights as an operator.
    ///
    /// Takes effect with its next request. Deleting the identity does the same.
    Remove(OperatorArgs),
}

/// One operator.
#[derive(Debug, Args)]
pub struct OperatorArgs {
    #[command(flatten)]
    identity: IdentityArgs,
    #[command(flatten)]
    of: TenantArgs,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct IdentityArgs {
    /// This user.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// The members of this group, also those from LDAP.
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// The users who sign in as this role through OIDC.
    #[arg(long, value_name = "NAME")]
    role: Option<String>,
    /// The tenant's root.
    #[arg(long)]
    root: bool,
}

impl IdentityArgs {
    fn kind_and_name(self) -> (String, String) {
        let given = [("user", self.user), ("group", self.group), ("role", self.role)];
        let named = given.into_iter().find_map(|(kind, name)| Some((kind.to_owned(), name?)));
        named.unwrap_or_else(|| ("root".to_owned(), String::new()))
    }
}

impl NamedOperatorCommand {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::List(call) => call.run(ListOperators),
            Self::Add(OperatorArgs { identity, of }) => {
                let (kind, name) = identity.kind_and_name();
                of.run(|tenant| AddOperator { tenant: tenant.unwrap_or_default(), kind, name })
            }
            Self::Remove(OperatorArgs { identity, of }) => {
                let (kind, name) = identity.kind_and_name();
                of.run(|tenant| RemoveOperator { tenant: tenant.unwrap_or_default(), kind, name })
            }
        }
    }
}

columns!(OperatorInfo: tenant, kind, name, added_at_ms, arn);

impl Render for OperatorList {
    fn render(&self, out: &mut String) -> fmt::Result {
        if self.operators.is_empty() {
            return writeln!(
                out,
                "There is no operator. Add one: undercroft operator add --user NAME"
            );
        }
        self.operators.render(out)
    }
}
