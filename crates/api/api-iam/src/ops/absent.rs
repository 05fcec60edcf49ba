//! The answers about things that cannot exist here. Terraform asks for them before it deletes a user or role.

use iam::EntityKind;

use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::xml::Xml;

fn empty(list: &str) -> Xml {
    Xml::default().texts(list, &[]).marker(None)
}

fn missing(what: &str) -> ApiError {
    ApiError::new(Code::NoSuchEntity, format!("The {what} cannot be found: this server has none."))
}

pub(super) async fn list(call: &Call, name: &str) -> ApiResult<Xml> {
    call.iam().authorize_absent(&call.actor()?, call.action()?).await?;
    Ok(empty(name))
}

pub(super) async fn entity(call: &Call, what: &str) -> ApiResult<Xml> {
    call.iam().authorize_absent(&call.actor()?, call.action()?).await?;
    Err(missing(what))
}

pub(super) async fn list_of_user(call: &Call, name: &str) -> ApiResult<Xml> {
    call.iam().read_holder(&call.actor()?, call.action()?, call.params.get("UserName")).await?;
    Ok(empty(name))
}

pub(super) async fn instance_profiles_of_role(call: &Call) -> ApiResult<Xml> {
    call.iam().read(&call.actor()?, call.action()?, call.target(EntityKind::Role)?).await?;
    Ok(empty("InstanceProfiles"))
}
