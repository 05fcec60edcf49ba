//! `undercroft quota`.

use std::fmt::{self, Write as _};

use clap::{ArgGroup, Args, Subcommand};
use control::accounting::quotas::{
    LimitValue, ListQuotas, QuotaInfo, QuotaUse, RemoveBucketQuota, RemoveTenantQuota,
    SetBucketQuota, SetTenantQuota,
};
use types::units::ByteSize;

use super::CallArgs;
use super::tables::{Row, table};
use crate::output::{self, Render};

/// `quota`.
#[derive(Debug, Subcommand)]
pub enum QuotaCommand {
    /// Set limits of a bucket or a tenant.
    ///
    /// Limits that you do not name stay as they are. The value `none` removes one.
    Set(SetQuotaArgs),
    /// List the limits and their use.
    List {
        /// Show only this bucket.
        #[arg(long, value_name = "BUCKET")]
        bucket: Option<String>,
        /// Show only this tenant and its buckets.
        #[arg(long, value_name = "TENANT")]
        tenant: Option<String>,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Remove all limits of a bucket or a tenant.
    Remove {
        #[command(flatten)]
        subject: QuotaSubject,
        #[command(flatten)]
        call: CallArgs,
    },
}

/// Exactly one of a bucket and a tenant.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct QuotaSubject {
    /// Bucket name.
    #[arg(long, value_name = "BUCKET")]
    bucket: Option<String>,
    /// Tenant name or account id.
    #[arg(long, value_name = "TENANT")]
    tenant: Option<String>,
}

/// The server parses the limits, as it does for the admin API.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("limits").required(true).multiple(true)))]
pub struct SetQuotaArgs {
    #[command(flatten)]
    subject: QuotaSubject,
    /// Limit on stored bytes, such as 10GiB.
    #[arg(long, value_name = "SIZE", group = "limits", allow_hyphen_values = true)]
    size: Option<String>,
    /// Limit on objects, including noncurrent versions.
    #[arg(long, value_name = "N", group = "limits", allow_hyphen_values = true)]
    objects: Option<String>,
    /// Limit on a tenant's requests a second, on each machine.
    #[arg(long, value_name = "N", group = "limits", conflicts_with = "bucket")]
    requests: Option<String>,
    /// Limit on a tenant's bytes a second, in and out together, on each machine.
    #[arg(long, value_name = "SIZE", group = "limits", conflicts_with = "bucket")]
    bandwidth: Option<String>,
    #[command(flatten)]
    call: CallArgs,
}

impl QuotaCommand {
    /// Sends the request to the running server and prints its reply.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Set(args) => args.run(),
            Self::List { bucket, tenant, call } => {
                let all = call.ask(&ListQuotas { tenant, bucket })?;
                if all.is_empty() && !call.json {
                    return output::write(b"No quota is set. `undercroft quota set` adds one.\n");
                }
                output::print(&all, call.json)
            }
            Self::Remove { subject, call } => match subject.bucket {
                Some(bucket) => call.run(RemoveBucketQuota { bucket }),
                None => call.run(RemoveTenantQuota { tenant: subject.tenant.unwrap_or_default() }),
            },
        }
    }
}

impl SetQuotaArgs {
    fn run(self) -> anyhow::Result<()> {
        let typed = [self.size, self.objects, self.requests, self.bandwidth];
        let [size, objects, requests, bandwidth] = typed.map(|text| text.map(LimitValue::Text));
        let tenant = self.subject.tenant.unwrap_or_default();
        match self.subject.bucket {
            Some(bucket) => self.call.run(SetBucketQuota { bucket, size, objects }),
            None => self.call.run(SetTenantQuota { tenant, size, objects, requests, bandwidth }),
        }
    }
}

impl Row for QuotaInfo {
    fn cells(&self) -> Vec<(&'static str, String)> {
        let rate = |limit: Option<String>| limit.map_or_else(|| "-".to_owned(), |it| it + "/s");
        vec![
            ("tenant", self.tenant_name.clone().unwrap_or_else(|| self.tenant.to_string())),
            ("bucket", self.bucket.as_deref().unwrap_or("(all)").to_owned()),
            ("size", used_of_limit(self.size, |bytes| ByteSize(bytes).to_string())),
            ("objects", used_of_limit(self.objects, |count| count.to_string())),
            ("requests", rate(self.requests.map(|count| count.to_string()))),
            ("bandwidth", rate(self.bandwidth.map(|bytes| ByteSize(bytes).to_string()))),
        ]
    }

    fn warning(&self) -> Option<String> {
        self.warning.clone()
    }
}

impl Render for QuotaInfo {
    fn render(&self, out: &mut String) -> fmt::Result {
        table([self], out)?;
        self.warning.iter().try_for_each(|text| writeln!(out, "\nWarning: {text}."))
    }
}

fn used_of_limit(QuotaUse { used, limit, percent }: QuotaUse, show: fn(u64) -> String) -> String {
    match limit.zip(percent) {
        Some((limit, percent)) => format!("{} of {} ({percent}%)", show(used), show(limit)),
        None => format!("{}, no limit", show(used)),
    }
}
