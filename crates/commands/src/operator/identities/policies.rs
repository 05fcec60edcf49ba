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
    /// Creates a policy that users, groups and roles can share.
    Create(DocumentArgs),
    /// Puts a new version of a policy in force. Of five versions, the oldest is deleted.
    Update(DocumentArgs),
    /// Lists a tenant's policies and the canned ones.
    List(TenantArgs),
    /// Shows a policy with its document.
    Show(NamedArgs),
    /// Removes a policy with all its versions. Refused while it is attached or is a boundary.
    Delete(NamedArgs),
    /// Attaches a policy to a user, group or role.
    Attach(AttachmentArgs),
    /// Detaches a policy from a user, group or role.
    Detach(AttachmentArgs),
    /// Creates or replaces an inline policy, which belongs to one user, group or role.
    PutInline {
        #[command(flatten)]
        holder: HolderArgs,
        #[command(flatten)]
        policy: DocumentArgs,
    },
    /// Removes an inline policy.
    DeleteInline {
        #[command(flatten)]
        holder: HolderArgs,
        #[command(flatten)]
        policy: NamedArgs,
    },
    /// Says whether a request would be allowed, and which statement decides. Warns of actions that do not exist here.
    Explain(ExplainArgs),
}

/// A policy and its document.
#[derive(Debug, Args)]
pub struct DocumentArgs {
    #[command(flatten)]
    policy: NamedArgs,
    /// The JSON document: a file, or - for standard input.
    #[arg(default_value = "-")]
    file: PathBuf,
}

/// A policy and its holder.
#[derive(Debug, Args)]
pub struct AttachmentArgs {
    #[command(flatten)]
    holder: HolderArgs,
    /// As the permissions boundary of the user or role: it limits what their other policies allow.
    #[arg(long, conflicts_with = "group")]
    boundary: bool,
    #[command(flatten)]
    policy: NamedArgs,
}

/// A user, a group or a role.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct HolderArgs {
    /// The user that holds the policy.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// The group that holds the policy.
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// The role that holds the policy.
    #[arg(long, value_name = "NAME")]
    role: Option<String>,
}

/// The request to explain.
#[derive(Debug, Args)]
pub struct ExplainArgs {
    /// The caller: the name of a user or role, user/NAME, role/NAME, root, anonymous, or the ARN of a user, role or root.
    #[arg(long = "as", value_name = "CALLER")]
    caller: String,
    /// The action, such as s3:GetObject.
    #[arg(long, value_name = "ACTION")]
    action: String,
    /// An ARN, s3://BUCKET/KEY or BUCKET/KEY; for an action of DynamoDB, also the name of a table.
    #[arg(long, value_name = "RESOURCE")]
    resource: String,
    /// A condition key of the request, such as aws:SourceIp=10.0.0.7, aws:SecureTransport=true or s3:prefix=logs/. Repeatable.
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
