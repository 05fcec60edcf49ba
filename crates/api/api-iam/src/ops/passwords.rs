//! The passwords of users.

use iam::{IamError, PasswordChange, PasswordInfo};

use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::xml::Xml;

const RESET: &str = "PasswordResetRequired";

fn write_profile(info: &PasswordInfo) -> Xml {
    Xml::default().nest("LoginProfile", |xml| {
        xml.text("UserName", &info.user)
            .time("CreateDate", info.created_at)
            .text(RESET, info.needs_reset)
    })
}

pub(super) async fn create(call: &Call) -> ApiResult<Xml> {
    let (actor, params) = (call.actor()?, &call.params);
    let (user, password) = (params.get("UserName"), params.required("Password")?);
    let needs_reset = params.flag(RESET)?;
    Ok(write_profile(&call.iam().create_login_profile(&actor, user, password, needs_reset).await?))
}

pub(super) async fn get(call: &Call) -> ApiResult<Xml> {
    Ok(write_profile(&call.iam().login_profile(&call.actor()?, call.params.get("UserName")).await?))
}

pub(super) async fn update(call: &Call) -> ApiResult<Xml> {
    let (actor, params) = (call.actor()?, &call.params);
    let needs_reset = params.get(RESET).map(|_| params.flag(RESET)).transpose()?;
    let change = PasswordChange { password: params.get("Password"), needs_reset };
    call.iam().update_login_profile(&actor, Some(params.required("UserName")?), change).await?;
    Ok(Xml::default())
}

pub(super) async fn delete(call: &Call) -> ApiResult<Xml> {
    call.iam().delete_login_profile(&call.actor()?, call.params.get("UserName")).await?;
    Ok(Xml::default())
}

pub(super) async fn change(call: &Call) -> ApiResult<Xml> {
    let (actor, params) = (call.actor()?, &call.params);
    let (old, new) = (params.required("OldPassword")?, params.required("NewPassword")?);
    let guesser = format!("password:{}", call.principal()?.access_key);
    let attempt = call.pacer.begin_password(&guesser).await;
    let attempt =
        attempt.map_err(|_| ApiError::new(Code::Throttling, "Too many wrong passwords"))?;
    let changed = call.iam().change_password(&actor, old, new).await;
    match changed {
        Err(IamError::WrongPassword) => {
            call.pacer.note_failure(Some(call.principal()?.access_key.as_str()))
        }
        _ => attempt.refund(),
    }
    changed?;
    Ok(Xml::default())
}
