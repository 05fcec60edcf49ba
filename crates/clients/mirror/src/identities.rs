//! Carries MinIO's identities over. The target translates them.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::Method;
use minio_forms::identities::{ExportedKey, ImportResult};

use crate::fault::{FaultKind, MirrorFault, MirrorResult, retry};
use crate::report::{Findings, Severity};
use crate::run::MirrorJob;
use crate::stores::MirrorTarget;

/// MinIO's published default, which must not become a key here.
const DEFAULT_SECRET: &str = "minioadmin";

/// Sends MinIO's users, groups, policies and keys to the target's import. Returns their numbers by kind.
pub(crate) async fn carry_identities(
    job: &MirrorJob,
    findings: &mut Findings,
) -> MirrorResult<BTreeMap<&'static str, usize>> {
    let MirrorTarget::Server(server) = &job.target else { return Ok(BTreeMap::new()) };
    let Some((mut export, root)) = retry(&*job.clock, || job.source.identities()).await? else {
        return Ok(BTreeMap::new());
    };
    let counts = [
        ("users", export.users.len()),
        ("groups", export.groups.len()),
        ("service accounts", export.svcaccts.len()),
    ];
    if root.is_none() {
        let cause = "MinIO's root key is not known here: if applications use it, store it with `undercroft key create --root --id`";
        findings.add_once(Severity::Note, cause);
    }
    let root_name = root.as_ref().map(|it| it.access_key_id.clone()).unwrap_or_default();
    match root.filter(|it| it.access_key_id != server.credentials.access_key_id) {
        Some(key) if key.secret_access_key == DEFAULT_SECRET => findings.add(
            Severity::Left,
            "the root key has MinIO's default secret, and stays behind",
            &root_name,
        ),
        Some(key) => {
            let (parent, name) = (root_name.clone(), "the root key of MinIO".to_owned());
            export.svcaccts.insert(
                key.access_key_id,
                ExportedKey {
                    parent,
                    name,
                    secret_key: key.secret_access_key,
                    ..ExportedKey::default()
                },
            );
        }
        None => {}
    }
    let archive =
        Bytes::from(export.to_zip().map_err(|error| MirrorFault::new(FaultKind::Refused, error))?);
    let request = || {
        server
            .admin(Method::PUT, "import-iam-v2")
            .query("root", &root_name)
            .query("dry-run", &job.options.is_dry.to_string())
    };
    let reply = server.send(|| request().document(archive.clone())).await?;
    let result: ImportResult = serde_json::from_slice(&reply.body)
        .map_err(|_| server.fault(s3_client::S3Error::Malformed))?;
    report(&result, job.options.is_dry, findings);
    Ok(counts.into())
}

fn report(result: &ImportResult, is_dry: bool, findings: &mut Findings) {
    let name = |kind: &str, name: &str| {
        let word = [("policies", "policy"), ("users", "user"), ("groups", "group")]
            .into_iter()
            .find(|(it, _)| *it == kind);
        format!("{} {name}", word.map_or("key", |(_, word)| word))
    };
    for (kind, names) in result.added.iter().filter(|_| is_dry) {
        names.iter().for_each(|it| {
            findings.add(
                Severity::Differs,
                "it is missing or differs in the target",
                &name(kind, it),
            )
        });
    }
    for (kind, problems) in &result.failed {
        problems
            .iter()
            .for_each(|it| findings.add(Severity::Left, &it.message, &name(kind, &it.name)));
    }
    let cause = "only the target has it, and it stays valid: `undercroft user delete` or `key delete` removes it";
    result.only_here.iter().for_each(|(kind, names)| {
        names.iter().for_each(|it| findings.add(Severity::Note, cause, &name(kind, it)))
    });
}
