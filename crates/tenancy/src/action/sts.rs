//! The actions of STS (<https://docs.aws.amazon.com/service-authorization/latest/reference/list_awssecuritytokenservice.html>).

use super::actions;
use crate::IamResource;

actions! {
    STS_ACTIONS;
    /// Open a session of a role.
    AssumeRole: IamResource = "sts:AssumeRole";
}
