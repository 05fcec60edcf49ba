//! The steps that add a machine, and the tokens for them.

use control::topology::tokens::{CreateToken, ListTokens, RevokeToken};
use serde_json::json;

use super::paging::ListPage;
use crate::problem::Problem;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

const VALID_S: u64 = 3600;

pub(super) async fn show(visit: &Visit) -> Outcome {
    page(visit, None).await
}

pub(super) async fn create(visit: &Visit) -> Outcome {
    let created =
        visit.operate(CreateToken { valid_s: VALID_S, label: "console".to_owned() }).await?;
    page(visit, Some(created.token)).await
}

pub(super) async fn revoke(visit: &Visit) -> Outcome {
    let id =
        visit.form.text("id").parse().map_err(|_| Problem::invalid("This is no id of a token."))?;
    visit.operate(RevokeToken { id }).await?;
    Ok(Reply::Back)
}

async fn page(visit: &Visit, token: Option<String>) -> Outcome {
    let is_alone = visit.config.control.membership.is_none();
    let mut open = if is_alone { Vec::new() } else { visit.operate(ListTokens).await? };
    open.retain(|token| token.used_by.is_none() && token.expires_at_ms > visit.now());
    let data =
        json!({ "is_alone": is_alone, "token": token, "tokens": ListPage::asked(visit, open)? });
    Reply::page("cluster/join.html", data)
}
