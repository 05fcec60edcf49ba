//! The actions of STS (<https://docs.aws.amazon.com/service-authorization/latest/reference/list_awssecuritytokenservice.html>).

use super::actions;
use crate::IamResource;

actions! {
    STS_ACTIONS;
    /// Open a session of a role.
    AssumeRole: IamResource = "sts:AssumeRole";
    /// Open a session of a role with the token of an OIDC provider.
    AssumeRoleWithWebIdentity: IamResource = "sts:AssumeRoleWithWebIdentity";
    /// Open a session of a named guest.
    GetFederationToken: IamResource = "sts:GetFederationToken";
    /// Give a new session tags.
    TagSession: IamResource = "sts:TagSession";
    /// Give a new session a source identity.
    SetSourceIdentity: IamResource = "sts:SetSourceIdentity";
}
