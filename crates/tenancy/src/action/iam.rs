//! The actions of IAM (<https://docs.aws.amazon.com/service-authorization/latest/reference/list_awsidentityandaccessmanagementiam.html>).

use super::actions;
use crate::IamResource;

actions! {
    IAM_ACTIONS;
    /// Read a user.
    GetUser: IamResource = "iam:GetUser";
}
