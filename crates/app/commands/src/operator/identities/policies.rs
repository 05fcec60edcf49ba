//! `undercroft policy`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use control::identities::attachments::{
    AttachPolicy, DetachPolicy, PolicyHolder, PutInlinePolicy, RemoveInlinePolicy,
};
use control::identities::explain::ExplainRequest;
use control::identities::policies::{
    CreatePolicy, ListPolicies, RemovePolicy, ShowPolicy, UpdatePolicy,
};

use super::{NamedArgs, TenantArgs, pair};
use crate::operator::document;

/// `policy`.
#[derive(Debug, Subcommand)]
pub enum PolicyCommand {
    /// Create a policy for users, groups and roles.
    ///
    /// See docs/access/policies.md.
    Create(DocumentArgs),
    /// Activate a new version of a policy.
    ///
    /// A policy keeps five versions; a sixth replaces the oldest.
    Update(DocumentArgs),
    /// List built-in policies and a tenant's own.
    List(TenantArgs),
    /// Show a policy's document.
    Show(NamedArgs),
    /// Delete a policy and all its versions.
    ///
    /// Fails while it is attached or is a permissions boundary.
    Delete(NamedArgs),
    /// Attach a policy to a user, group or role.
    Attach(AttachmentArgs),
    /// Detach a policy from a user, group or role.
    Detach(AttachmentArgs),
    /// Create or replace an inline policy.
    ///
    /// An inline policy belongs to one user, group or role.
    PutInline {
        #[command(flatten)]
        holder: HolderArgs,
        #[command(flatten)]
        policy: DocumentArgs,
    },
    /// Delete an inline policy.
    DeleteInline {
        #[command(flatten)]
        holder: HolderArgs,
        #[command(flatten)]
        policy: NamedArgs,
    },
    /// Explain why a request is allowed or denied.
    ///
    /// Shows the deciding statement, and warns about unknown actions.
    Explain(ExplainArgs),
}

/// A policy and its document.
#[derive(Debug, Args)]
pub struct DocumentArgs {
    #[command(flatten)]
    policy: NamedArgs,
    /// JSON file with the policy, or - for standard input.
    #[arg(default_value = "-")]
    file: PathBuf,
}

/// A policy and its holder.
#[derive(Debug, Args)]
pub struct AttachmentArgs {
    #[command(flatten)]
    holder: HolderArgs,
    /// Treat the policy as the permissions boundary of the user or role.
    ///
    /// A boundary limits what their other policies allow.
    #[arg(long, conflicts_with = "group")]
    boundary: bool,
    #[command(flatten)]
    policy: NamedArgs,
}

/// A user, a group or a role.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct HolderArgs {
    /// User that the policy applies to.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Group that the policy applies to.
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Role that the policy applies to.
    #[arg(long, value_name = "NAME")]
    role: Option<String>,
}

/// The request to explain.
#[derive(Debug, Args)]
pub struct ExplainArgs {
    /// User or role that sends the request.
    ///
    /// Give NAME, user/NAME, role/NAME, root, anonymous or an ARN. A role stands for a session without session
    /// policies.
    #[arg(long = "as", value_name = "CALLER")]
    caller: String,
    /// Action to test, such as s3:GetObject.
    #[arg(long, value_name = "ACTION")]
    action: String,
    /// ARN, s3://BUCKET/KEY, BUCKET/KEY or table name.
    ///
    /// It also takes user/NAME, role/NAME and *.
    #[arg(long, value_name = "RESOURCE")]
    resource: String,
    /// Condition key of the request, such as aws:SourceIp=10.0.0.7.
    ///
    /// By default the request has the current time, no address and no TLS.
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    context: Vec<(String, String)>,
    #[command(flatten)]
    of: TenantArgs,
}

impl From<HolderArgs> for PolicyHolder {
    fn from(HolderArgs { user, group, role }: HolderArgs) -> Self {
        Self { user, group, role }
    }
}

impl PolicyCommand {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Create(DocumentArgs { policy, file }) => {
                let document = document::read(&file)?;
                policy.run(|name, tenant| CreatePolicy { name, document, tenant })
            }
            Self::Update(DocumentArgs { policy, file }) => {
                let document = document::read(&file)?;
                policy.run(|name, tenant| UpdatePolicy { name, document, tenant })
            }
            Self::List(of) => of.run(|tenant| ListPolicies { tenant }),
            Self::Show(policy) => policy.run(|name, tenant| ShowPolicy { name, tenant }),
            Self::Delete(policy) => policy.run(|name, tenant| RemovePolicy { name, tenant }),
            Self::Attach(AttachmentArgs { holder, boundary, policy }) => {
                let holder = holder.into();
                policy.run(|name, tenant| AttachPolicy { name, holder, boundary, tenant })
            }
            Self::Detach(AttachmentArgs { holder, boundary, policy }) => {
                let holder = holder.into();
                policy.run(|name, tenant| DetachPolicy { name, holder, boundary, tenant })
            }
            Self::PutInline { holder, policy: DocumentArgs { policy, file } } => {
                let (holder, document) = (holder.into(), document::read(&file)?);
                policy.run(|name, tenant| PutInlinePolicy { name, holder, document, tenant })
            }
            Self::DeleteInline { holder, policy } => {
                let holder = holder.into();
                policy.run(|name, tenant| RemoveInlinePolicy { name, holder, tenant })
            }
            Self::Explain(ExplainArgs { caller, action, resource, context: pairs, of }) => {
                let mut context = BTreeMap::<_, Vec<_>>::new();
                for (key, value) in pairs {
                    context.entry(key).or_default().push(value);
                }
                of.run(|tenant| ExplainRequest { caller, action, resource, context, tenant })
            }
        }
    }
}
