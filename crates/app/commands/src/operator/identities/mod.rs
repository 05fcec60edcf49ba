//! `undercroft user`, `group`, `role`, `policy`, `provider` and `operator`: the identities of a tenant.

mod groups;
mod operators;
mod policies;
mod providers;
mod roles;
mod text;
mod users;

use clap::Args;

pub(super) use groups::GroupCommand;
pub(super) use operators::NamedOperatorCommand;
pub(super) use policies::PolicyCommand;
pub(super) use providers::ProviderCommand;
pub(super) use roles::RoleCommand;
pub(super) use users::UserCommand;

use super::CallArgs;

/// The tenant of a command, and the server that receives it.
#[derive(Debug, Args)]
pub struct TenantArgs {
    /// Tenant name or account id. [default: the root tenant]
    #[arg(long, value_name = "TENANT")]
    tenant: Option<String>,
    #[command(flatten)]
    call: CallArgs,
}

/// One identity of a tenant.
#[derive(Debug, Args)]
pub struct NamedArgs {
    /// Name of the user, group, role or policy.
    name: String,
    #[command(flatten)]
    of: TenantArgs,
}

impl TenantArgs {
    /// Sends the request that `request` builds from the tenant, and prints the reply.
    fn run<O>(self, request: impl FnOnce(Option<String>) -> O) -> anyhow::Result<()>
    where
        O: control::Operation<Reply: crate::output::Render>,
    {
        self.call.run(request(self.tenant))
    }
}

impl NamedArgs {
    /// Sends the request that `request` builds from the name and the tenant, and prints the reply.
    fn run<O>(self, request: impl FnOnce(String, Option<String>) -> O) -> anyhow::Result<()>
    where
        O: control::Operation<Reply: crate::output::Render>,
    {
        self.of.run(|tenant| request(self.name, tenant))
    }
}

/// Reads `KEY=VALUE`. The value may be empty or contain `=`.
fn pair(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("give KEY=VALUE")?;
    Ok((key.trim().to_owned(), value.to_owned()))
}
