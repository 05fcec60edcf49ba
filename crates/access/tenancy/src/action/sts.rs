//! The actions of STS (<https://docs.aws.amazon.com/service-authorization/latest/reference/list_awssecuritytokenservice.html>).
//!
//! A session is sealed into its token, so these actions store nothing.

use super::actions;
use crate::IamResource;

actions! {
    STS_ACTIONS;
    /// Open a session of a role.
    AssumeRole: IamResource = "sts:AssumeRole", Read;
    /// Open a session of a role with the token of an OIDC provider.
    AssumeRoleWithWebIdentity: IamResource = "sts:AssumeRoleWithWebIdentity", Read;
    /// Open a session of a named guest.
    GetFederationToken: IamResource = "sts:GetFederationToken", Read;
    /// Give a new session tags.
    TagSession: IamResource = "sts:TagSession", Read;
    /// Give a new session a source identity.
    SetSourceIdentity: IamResource = "sts:SetSourceIdentity", Read;
}
