//! Reads and writes the settings of one bucket through S3.

use std::fmt::Display;

use aws_lc_rs::digest::{SHA256, digest};
use http::{Method, StatusCode};
use types::{ErrorKind, hex};
use xml::Element;

use crate::faces::{FaceCall, FaceClient};
use crate::problem::Problem;
use crate::visit::Visit;

/// A setting's query parameter, and the root of its document.
#[derive(Clone, Copy)]
pub(super) struct SettingKind(pub(super) &'static str, pub(super) &'static str);

pub(super) struct BucketStore<'a> {
    pub(super) client: FaceClient,
    pub(super) bucket: &'a str,
}

impl<'a> BucketStore<'a> {
    pub(super) fn of(visit: &'a Visit) -> Result<Self, Problem> {
        Ok(Self { client: visit.client()?, bucket: visit.path.text("bucket") })
    }

    pub(super) fn call(&self, method: Method, setting: &str) -> FaceCall<'_> {
        self.client.bucket(method, self.bucket).flag(setting)
    }

    /// A setting that the bucket lacks reads as an empty document.
    pub(super) async fn read(&self, kind: SettingKind) -> Result<Element, Problem> {
        match unless_unset(Box::pin(self.call(Method::GET, kind.0).bytes()).await)? {
            Some(document) => parse(&document),
            None => Ok(Element::leaf(kind.1, "")),
        }
    }

    /// An empty document deletes the setting.
    pub(super) async fn write(&self, kind: SettingKind, root: &Element) -> Result<(), Problem> {
        Box::pin(self.writing(kind, root).send()).await.map(drop)
    }

    pub(super) fn writing(&self, kind: SettingKind, root: &Element) -> FaceCall<'_> {
        if root.children.is_empty() {
            return self.call(Method::DELETE, kind.0);
        }
        self.call(Method::PUT, kind.0).body(root.to_string()).checksummed()
    }
}

pub(in crate::pages) fn parse(document: &[u8]) -> Result<Element, Problem> {
    Element::parse_trusted(document)
        .map_err(|_| Problem::internal("S3 answered with malformed XML"))
}

/// Tells a missing setting from a missing bucket. S3 answers 405 if another tenant asks for the policy.
pub(in crate::pages) fn unless_unset<T>(result: Result<T, Problem>) -> Result<Option<T>, Problem> {
    match result {
        Ok(found) => Ok(Some(found)),
        Err(problem) => match problem.status {
            StatusCode::NOT_FOUND if problem.code != "NoSuchBucket" => Ok(None),
            StatusCode::METHOD_NOT_ALLOWED => Err(Problem::denied(problem.message)),
            _ => Err(problem),
        },
    }
}

/// Names the state that a form was made from, so that saving it cannot undo a change that its user has not seen.
pub(in crate::pages) fn fingerprint(state: &impl Display) -> String {
    hex::encode(&digest(&SHA256, state.to_string().as_bytes()).as_ref()[..16])
}

/// The position of the rule that has this fingerprint.
pub(super) fn rule_position(root: &Element, seen: &str) -> Result<usize, Problem> {
    root.children.iter().position(|rule| fingerprint(rule) == seen).ok_or_else(|| {
        let message = "Nothing was changed: another request has changed or deleted this rule. The page now shows the current rules.";
        Problem::of_kind(ErrorKind::Conflict, message)
    })
}
