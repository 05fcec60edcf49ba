//! `undercroft function`.

use std::fmt::{self, Write as _};
use std::path::PathBuf;

use clap::{Args, Subcommand};
use control::SecretUrl;
use control::buckets::functions::{AddFunction, FunctionInfo, ListFunctions, RemoveFunction};

use super::CallArgs;
use super::document::read_as;
use super::tables::Row;
use crate::output::{Render, cell};

/// `function`.
#[derive(Debug, Subcommand)]
pub enum FunctionCommand {
    /// Register a webhook through which a tenant's objects can be read.
    Add(AddFunctionArgs),
    /// List the functions of all tenants.
    List(CallArgs),
    /// Remove a function.
    Remove(FunctionArgs),
}

/// One function.
#[derive(Debug, Args)]
pub struct FunctionArgs {
    /// Name of the function.
    name: String,
    /// Tenant on whose buckets it runs. [default: the root tenant]
    #[arg(long, value_name = "TENANT")]
    tenant: Option<String>,
    #[command(flatten)]
    call: CallArgs,
}

/// `function add`.
#[derive(Debug, Args)]
pub struct AddFunctionArgs {
    /// Address of the function: `https://HOST/PATH`.
    #[arg(long, value_name = "URL")]
    to: String,
    /// Address at which the function reaches this cluster's S3 API.
    #[arg(long, value_name = "URL")]
    s3_url: String,
    /// File with the function's bearer token, or - for standard input.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Change an existing function.
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    function: FunctionArgs,
}

impl FunctionCommand {
    /// Sends the request to the running server and prints its reply.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Add(AddFunctionArgs { to, s3_url, token_file, replace, function }) => {
                let token =
                    token_file.map(|file| read_as("token", &file).map(SecretUrl)).transpose()?;
                let FunctionArgs { name, tenant, call } = function;
                call.run(AddFunction { name, to: SecretUrl(to), s3_url, token, tenant, replace })
            }
            Self::List(call) => call.run(ListFunctions),
            Self::Remove(FunctionArgs { name, tenant, call }) => {
                call.run(RemoveFunction { name, tenant })
            }
        }
    }
}

impl Row for FunctionInfo {
    fn cells(&self) -> Vec<(&'static str, String)> {
        vec![
            ("tenant", cell(&self.tenant)),
            ("name", cell(&self.name)),
            ("address", cell(&self.address)),
            ("arn", cell(&self.arn)),
        ]
    }

    fn warning(&self) -> Option<String> {
        self.error
            .as_ref()
            .map(|cause| format!("the last call of {} has failed: {}", self.name, cell(cause)))
    }
}

impl Render for FunctionInfo {
    fn render(&self, out: &mut String) -> fmt::Result {
        writeln!(out, "ARN:      {}\nAddress:  {}", self.arn, self.address)
    }
}
