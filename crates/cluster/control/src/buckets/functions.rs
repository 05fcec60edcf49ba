//! Operations on the functions through which clients read objects, and their part in health.

use object_functions::{FunctionError, NewFunction, ObjectFunction, ObjectFunctions};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::ErrorKind;

use crate::SecretUrl;
use crate::buckets::event_targets::shorten;
use crate::handles::Control;
use crate::health::{Findings, HealthCheck};
use crate::operation::{Operation, OperationError, Progress};
use crate::tenants::TenantsError;

/// Registers a webhook through which a tenant's objects can be read.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct AddFunction {
    /// The function's name: up to 80 letters, digits, `-`, `_` and `.`.
    pub name: String,
    /// Its URL.
    #[schemars(with = "String")]
    pub to: SecretUrl,
    /// The URL at which the function reaches this cluster's S3 API.
    pub s3_url: String,
    /// Its bearer token.
    #[schemars(with = "Option<String>")]
    pub token: Option<SecretUrl>,
    /// The name or account id of the tenant; the root tenant by default.
    pub tenant: Option<String>,
    /// Replaces a function of this name.
    #[serde(default)]
    pub replace: bool,
}

/// Lists the functions of all tenants.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListFunctions;

/// Removes a function.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RemoveFunction {
    /// The function's name.
    pub name: String,
    /// The name or account id of its tenant; the root tenant by default.
    pub tenant: Option<String>,
}

/// A function.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct FunctionInfo {
    /// Its tenant's account id.
    pub tenant: String,
    /// Its name.
    pub name: String,
    /// Its name in `?lambdaArn=`.
    pub arn: String,
    /// Its URL without the path.
    pub address: String,
    /// The URL at which it reaches the S3 API.
    pub s3_url: String,
    /// Why its last call on this machine has failed.
    pub error: Option<String>,
}

/// An operation on a function has failed.
#[derive(Debug, thiserror::Error)]
pub enum FunctionsError {
    /// The tenant was not found.
    #[error(transparent)]
    Tenant(#[from] TenantsError),
    /// The function was not found or not changed.
    #[error(transparent)]
    Function(#[from] FunctionError),
}

/// Names the functions whose last call has failed. One bad object can cause that, so it does not degrade the cluster.
pub struct FunctionCheck(pub ObjectFunctions);

impl OperationError for FunctionsError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Tenant(error) => error.kind(),
            Self::Function(error) => error.kind(),
        }
    }
}

impl FunctionInfo {
    fn new(functions: &ObjectFunctions, function: ObjectFunction) -> Self {
        Self {
            tenant: function.tenant.to_string(),
            arn: function.arn(),
            error: functions.last_failure(&function).map(|(_, cause)| cause),
            name: function.name,
            address: function.address,
            s3_url: function.s3_url,
        }
    }
}

async fn list(functions: &ObjectFunctions) -> Result<Vec<FunctionInfo>, FunctionError> {
    Ok(functions.list().await?.into_iter().map(|it| FunctionInfo::new(functions, it)).collect())
}

impl Operation for AddFunction {
    const NAME: &'static str = "add_function";
    const PATH_FIELD: &'static str = "name";
    type Reply = FunctionInfo;
    type Error = FunctionsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let new = NewFunction {
            tenant: control.account_of(self.tenant.as_deref()).await?,
            name: self.name,
            url: self.to.0,
            s3_url: self.s3_url,
            token: self.token.map(|token| token.0),
            replaces: self.replace,
        };
        Ok(FunctionInfo::new(&control.functions, Box::pin(control.functions.add(new)).await?))
    }
}

impl Operation for ListFunctions {
    const NAME: &'static str = "functions";
    type Reply = Vec<FunctionInfo>;
    type Error = FunctionsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        Ok(list(&control.functions).await?)
    }
}

impl Operation for RemoveFunction {
    const NAME: &'static str = "remove_function";
    const PATH_FIELD: &'static str = "name";
    type Reply = FunctionInfo;
    type Error = FunctionsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let (functions, tenant) =
            (&control.functions, control.account_of(self.tenant.as_deref()).await?);
        Ok(FunctionInfo::new(functions, functions.remove(tenant, &self.name).await?))
    }
}

#[async_trait::async_trait]
impl HealthCheck for FunctionCheck {
    async fn findings(&self) -> Option<Findings> {
        let mut notes = Vec::new();
        for FunctionInfo { name, tenant, error, .. } in list(&self.0).await.ok()? {
            notes.extend(error.map(|cause| {
                format!("the last call of function {name} of tenant {tenant} has failed: {cause}")
            }));
        }
        let gauges = vec![("undercroft_functions_failing", notes.len() as u64)];
        shorten(&mut notes, "function");
        Some(Findings { notes, gauges, ..Findings::default() })
    }
}
