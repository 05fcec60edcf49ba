//! The check of users, groups, roles, policies and access keys (`iam::check`).

use kv::{KvError, Reader};
use types::Severity;

use super::document::{Document, Problem, severity};

const REMEDY: &str = "A caller whose record or policy cannot be read is denied. Set the policy again, or restore the metadata from a backup.";

/// Adds the faults of all identities to `document`.
pub(super) async fn check(reader: &dyn Reader, document: &mut Document) -> Result<(), KvError> {
    for message in iam::check::verify(reader).await? {
        let (severity, rank) = severity(Severity::Record);
        document.problems.push(Problem {
            kind: "identity".into(),
            severity,
            drive: None,
            path: None,
            object: None,
            version: None,
            table: None,
            blob: None,
            margin: None,
            lost: Vec::new(),
            message,
            remedy: REMEDY.to_owned(),
            rank,
        });
    }
    Ok(())
}
