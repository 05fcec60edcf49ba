//! The action of Cost Explorer (<https://docs.aws.amazon.com/service-authorization/latest/reference/list_awscostexplorerservice.html>).

use types::AccountId;

use super::actions;

actions! {
    CE_ACTIONS;
    /// Read the usage and the costs of the tenant.
    GetCostAndUsage: AccountId = "ce:GetCostAndUsage", Read;
}
