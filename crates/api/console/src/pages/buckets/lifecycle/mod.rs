//! The lifecycle rules of a bucket. S3 replaces all rules at once, so each form reads them, changes one and writes them back.
//!
//! An active rule deletes within seconds. So the form first answers with the rule in words, and saves it only when it is sent
//! again with those words.

pub(super) mod classes;
mod form;
mod sentences;

use http::{Method, StatusCode};
use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use xml::Element;

use self::classes::ClassChoice;
use self::form::RuleForm;
use super::stored::{BucketStore, SettingKind, fingerprint, parse, rule_position, unless_unset};
use crate::problem::Problem;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

pub(super) const LIFECYCLE: SettingKind = SettingKind("lifecycle", "LifecycleConfiguration");
/// A part of the configuration that travels outside its document.
const MINIMUM_HEADER: &str = "x-amz-transition-default-minimum-object-size";

pub(super) fn view(rule: &Element) -> Value {
    let fields = RuleForm::of(rule);
    let mut known = Element::leaf("Rule", "");
    fields.apply(&mut known);
    let (scope, actions) = (sentences::scope(rule), sentences::actions(rule));
    let has_more = scope != sentences::scope(&known) || actions != sentences::actions(&known);
    json!({
        "seen": fingerprint(rule),
        "has_own_name": !is_generated(rule.at("ID")),
        "scope": scope,
        "actions": actions,
        "has_more": has_more,
        "form": fields,
    })
}

/// S3 gives a rule without a name 32 hexadecimal digits.
fn is_generated(id: &str) -> bool {
    id.is_empty() || (id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

pub(super) async fn save(visit: &Visit) -> Outcome {
    let typed = RuleForm::read(&visit.form)?;
    let classes = Box::pin(classes::choices(visit)).await?;
    let edit = |root: &mut Element| {
        let position = match visit.form.optional("seen") {
            Some(seen) => rule_position(root, seen)?,
            None => {
                root.children.push(Element::leaf("Rule", ""));
                root.children.len() - 1
            }
        };
        typed.check_prefix(&root.children[position])?;
        root.children.iter_mut().for_each(form::use_filter);
        typed.apply(&mut root.children[position]);
        let id = root.children[position].at("ID");
        if !id.is_empty() && root.children.iter().filter(|rule| rule.at("ID") == id).count() > 1 {
            return Err(Problem::invalid("Another rule has this name.").at("name"));
        }
        require_review(visit, &root.children[position], &classes)
    };
    change(visit, edit).await
}

/// Refuses an active rule unless the form repeats its description in `reviewed`. S3 refuses a rule without an action.
fn require_review(visit: &Visit, rule: &Element, classes: &[ClassChoice]) -> Result<(), Problem> {
    let is_harmless = rule.at("Status") != "Enabled" || sentences::actions(rule).is_empty();
    let description = sentences::description(rule, classes);
    if is_harmless || visit.form.text("reviewed") == description {
        return Ok(());
    }
    Err(Problem::new(StatusCode::CONFLICT, "Unreviewed", description))
}

pub(super) async fn delete(visit: &Visit) -> Outcome {
    let edit = |root: &mut Element| {
        root.children.remove(rule_position(root, visit.form.text("seen"))?);
        Ok(())
    };
    change(visit, edit).await
}

async fn change(visit: &Visit, edit: impl FnOnce(&mut Element) -> Result<(), Problem>) -> Outcome {
    let store = BucketStore::of(visit)?;
    let mut root = Element::leaf(LIFECYCLE.1, "");
    let mut minimum = None;
    if let Some(reply) = unless_unset(Box::pin(store.call(Method::GET, LIFECYCLE.0).send()).await)?
    {
        let (mut head, body) = reply.into_parts();
        minimum = head.headers.remove(MINIMUM_HEADER);
        root = parse(&body.collect().await.map_err(Problem::internal)?.to_bytes())?;
    }
    edit(&mut root)?;
    let mut call = store.writing(LIFECYCLE, &root);
    if let Some(minimum) = minimum.filter(|_| !root.children.is_empty()) {
        call = call.header(MINIMUM_HEADER, minimum.to_str().map_err(Problem::internal)?);
    }
    Box::pin(call.send()).await.map_err(form::blame)?;
    Ok(Reply::Back)
}
