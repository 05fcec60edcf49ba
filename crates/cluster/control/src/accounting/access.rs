//! Operations that show what clients read, and what they do not.

use access_patterns::{AccessError, AccessScope};
pub use access_patterns::{
    AdviceReport, IdlePrefix, IdleReport, PrefixMove, ReadObject, TopReport,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::ErrorKind;

use crate::handles::Control;
use crate::operation::{Operation, OperationError, Progress};
use crate::tenants::TenantsError;

/// The buckets that an answer covers.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct AccessFilter {
    /// A tenant's name or account id; all tenants by default.
    pub tenant: Option<String>,
    /// A bucket's name; all buckets by default.
    pub bucket: Option<String>,
    /// The most rows, 1 to 1,000; 20 by default.
    pub limit: Option<usize>,
}

/// Lists the most read objects.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListTopObjects {
    /// The buckets.
    #[serde(flatten)]
    pub filter: AccessFilter,
}

/// Lists the largest prefixes without recent reads.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListIdlePrefixes {
    /// The buckets.
    #[serde(flatten)]
    pub filter: AccessFilter,
    /// Days without a read, 1 to 1,000; 30 by default.
    pub days: Option<u16>,
}

/// Proposes lifecycle rules that move idle prefixes to a cheaper tier.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct GetTierAdvice {
    /// The buckets.
    #[serde(flatten)]
    pub filter: AccessFilter,
    /// Days without a read, 1 to 1,000; 30 by default.
    pub days: Option<u16>,
    /// The target; by default the cheapest class that has drives and needs no restore.
    pub class: Option<String>,
}

/// An operation on access patterns failed.
#[derive(Debug, thiserror::Error)]
pub enum PatternsError {
    /// The tenant was not found.
    #[error(transparent)]
    Tenant(#[from] TenantsError),
    /// The question failed.
    #[error(transparent)]
    Access(#[from] AccessError),
}

impl OperationError for PatternsError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Tenant(error) => error.kind(),
            Self::Access(error) => error.kind(),
        }
    }
}

impl AccessFilter {
    async fn resolve(self, control: &Control) -> Result<AccessScope, TenantsError> {
        let tenant = match self.tenant.as_deref() {
            None => None,
            name => Some(control.account_of(name).await?),
        };
        Ok(AccessScope { tenant, bucket: self.bucket, limit: self.limit })
    }
}

impl Operation for ListTopObjects {
    const NAME: &'static str = "access_top";
    type Reply = TopReport;
    type Error = PatternsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let scope = self.filter.resolve(control).await?;
        Ok(control.patterns.top(&scope).await?)
    }
}

impl Operation for ListIdlePrefixes {
    const NAME: &'static str = "access_idle";
    type Reply = IdleReport;
    type Error = PatternsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let scope = self.filter.resolve(control).await?;
        Ok(control.patterns.idle(&scope, self.days).await?)
    }
}

impl Operation for GetTierAdvice {
    const NAME: &'static str = "access_advice";
    type Reply = AdviceReport;
    type Error = PatternsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let scope = self.filter.resolve(control).await?;
        Ok(control.patterns.advice(&scope, self.days, self.class.as_deref()).await?)
    }
}
