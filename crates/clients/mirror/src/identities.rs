//! Carries the identities of a MinIO or an Undercroft over. The target translates them, and remembers what it has
//! imported.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::Method;
use minio_forms::identities::{
    ExportedKey, GROUPS, IdentityExport, IdentityTransfer, ImportMode, ImportProblem, ImportResult,
    POLICIES, PROVIDERS, ROLES, ROOT_KEY_LABEL, USERS,
};
use minio_forms::policy::BUILT_IN;
use minio_forms::sealed::{self, BodyCipher, RANDOM_BYTES};
use runtime::{Entropy as _, RealEntropy};
use s3_client::{Credentials, S3Error};
use serde_json::Value;

use crate::fault::{FaultKind, MirrorFault, MirrorResult, retry};
use crate::plan::Harm;
use crate::plan::settings::import_mode;
use crate::report::{Findings, Severity};
use crate::run::MirrorJob;
use crate::settings::unprotected_buckets;
use crate::stores::MirrorTarget;
use crate::stores::server::ServerStore;

/// MinIO's published default, which must not become a key here.
const DEFAULT_SECRET: &str = "minioadmin";

/// The sources whose identities a run carries over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdentityScope {
    /// None.
    None,
    /// A MinIO or its drives.
    Minio,
    /// Also an Undercroft. Any other source is refused.
    Any,
}

/// The target's import of one export.
struct ImportCall<'a> {
    server: &'a ServerStore,
    export: &'a IdentityExport,
    /// The name of the source's root user; empty if it is unknown.
    root: &'a str,
}

/// Sends MinIO's users, groups, policies and keys to the target's import. Returns their numbers by kind.
pub(crate) async fn carry_identities(
    job: &MirrorJob,
    findings: &mut Findings,
) -> MirrorResult<BTreeMap<&'static str, usize>> {
    let MirrorTarget::Server(server) = &job.target else { return Ok(BTreeMap::new()) };
    let Some((mut export, root)) = retry(&*job.clock, || job.source.identities()).await? else {
        return Ok(BTreeMap::new());
    };
    // The export of an incomplete source may lack the policy or the group that denies something.
    job.source.health().await?;
    let counts = [
        ("users", export.users.len()),
        ("groups", export.groups.len()),
        ("service accounts", export.svcaccts.len()),
    ];
    for (id, _) in export.svcaccts.iter().filter(|(_, key)| !key.description.is_empty()) {
        let cause = "its description stays behind, because a key has only a name here";
        findings.add(Severity::Note, cause, &format!("key {id}"));
    }
    if export.origin.deployment.is_none() {
        let cause = "MinIO did not give its deployment id, so the target cannot record where these identities came from: allow the key admin:ServerInfo";
        findings.add_once(Severity::Note, cause);
    }
    add_root_key(&mut export, root.as_ref(), server, findings);
    let root = root.map(|key| key.access_key_id).unwrap_or_default();
    let mode = import_mode(&job.mandate());
    let result = Box::pin(ImportCall { server, export: &export, root: &root }.run(mode)).await?;
    report(job, &result, mode, findings);
    Ok(counts.into())
}

/// Sends the identities of the source's tenant to the target's tenant. Returns their numbers by kind, and puts the
/// buckets for which new keys and roles wait into `unprotected`.
pub(crate) async fn transfer_identities(
    job: &MirrorJob,
    findings: &mut Findings,
    unprotected: &mut Vec<String>,
) -> MirrorResult<BTreeMap<&'static str, usize>> {
    let MirrorTarget::Server(server) = &job.target else { return Ok(BTreeMap::new()) };
    let plain = retry(&*job.clock, || job.source.own_identities()).await?;
    let transfer: IdentityTransfer<Value> = serde_json::from_slice(&plain)
        .map_err(|_| MirrorFault::new(FaultKind::Refused, "the source's export is malformed"))?;
    let mut random = [0; RANDOM_BYTES];
    RealEntropy.fill(&mut random);
    let secret = &server.credentials.secret_access_key;
    let seal = || sealed::seal(BodyCipher::ArgonAes, secret, &random, &plain);
    let body = runtime::off_the_runtime(seal)
        .map(Bytes::from)
        .ok_or_else(|| MirrorFault::new(FaultKind::Refused, "the export cannot be encrypted"))?;
    let mode = import_mode(&job.mandate());
    *unprotected = Box::pin(unprotected_buckets(job)).await?;
    let holds_back = mode != ImportMode::Compare && !unprotected.is_empty();
    let request = || {
        server
            .admin(Method::PUT, "import-identities")
            .query("source", &transfer.source)
            .query("mode", mode.word())
            .query("hold-back", &holds_back.to_string())
            .document(body.clone())
    };
    let reply = server.send(request).await?;
    let mut result: ImportResult =
        serde_json::from_slice(&reply.body).map_err(|_| server.fault(S3Error::Malformed))?;
    // Between two Undercrofts each entry can be carried over once its cause is mended, so a refusal is a difference.
    for (kind, problems) in std::mem::take(&mut result.failed) {
        for ImportProblem { name, message } in problems {
            findings.add(Severity::Differs, &message, &shown(&kind, &name));
        }
    }
    report(job, &result, mode, findings);
    for note in &transfer.notes {
        findings.add(Severity::Left, "it stays behind", note);
    }
    let count = |kind: &'static str| {
        (kind, transfer.identities[kind].as_object().map_or(0, serde_json::Map::len))
    };
    Ok([USERS, GROUPS, ROLES, POLICIES].map(count).into())
}

fn add_root_key(
    export: &mut IdentityExport,
    root: Option<&Credentials>,
    target: &ServerStore,
    findings: &mut Findings,
) {
    match root {
        None => {
            let cause = "MinIO's root key is not known here: if applications use it, store it with `undercroft key create --root --id`";
            findings.add_once(Severity::Note, cause);
        }
        Some(root) if root.access_key_id == target.credentials.access_key_id => {}
        Some(root) if root.secret_access_key == DEFAULT_SECRET => {
            let cause = "the root key has MinIO's default secret, and stays behind";
            findings.add(Severity::Left, cause, &root.access_key_id);
        }
        Some(root) => {
            let key = ExportedKey {
                parent: root.access_key_id.clone(),
                name: ROOT_KEY_LABEL.to_owned(),
                secret_key: root.secret_access_key.clone(),
                ..ExportedKey::default()
            };
            export.svcaccts.insert(root.access_key_id.clone(), key);
        }
    }
}

impl ImportCall<'_> {
    /// Version 0.3 overwrites every entry that differs. It takes the first request as a dry run, and gets a second only
    /// if that can undo no change of the target, or is allowed to.
    async fn run(&self, mode: ImportMode) -> MirrorResult<ImportResult> {
        let mut result = self.send(mode, "true").await?;
        if result.knows_modes || mode == ImportMode::Compare || result.added.is_empty() {
            return Ok(result);
        }
        if mode == ImportMode::Overwrite || self.is_first(&result).await? {
            return self.send(mode, "false").await;
        }
        let message =
            "it differs in the target, whose version 0.3 cannot tell which side has changed";
        for (kind, names) in std::mem::take(&mut result.added) {
            let kept =
                names.into_iter().map(|name| ImportProblem { name, message: message.to_owned() });
            result.kept.insert(kind, kept.collect());
        }
        Ok(result)
    }

    async fn send(&self, mode: ImportMode, dry_run: &str) -> MirrorResult<ImportResult> {
        let archive =
            self.export.to_zip().map_err(|error| MirrorFault::new(FaultKind::Refused, error))?;
        let archive = Bytes::from(archive);
        let origin = &self.export.origin;
        let as_of = origin.as_of.map(|time| time.0.to_string()).unwrap_or_default();
        let request = || {
            self.server
                .admin(Method::PUT, "import-iam-v2")
                .query("root", self.root)
                .query("source", origin.deployment.as_deref().unwrap_or_default())
                .query("as-of", &as_of)
                .query("mode", mode.word())
                .query("dry-run", dry_run)
                .document(archive.clone())
        };
        let reply = self.server.send(request).await?;
        serde_json::from_slice(&reply.body).map_err(|_| self.server.fault(S3Error::Malformed))
    }

    /// Whether the target has no exported user or key, and no group or policy that the import would change.
    async fn is_first(&self, compared: &ImportResult) -> MirrorResult<bool> {
        let differing = |kind: &str| compared.added.get(kind).cloned().unwrap_or_default();
        let mut policies = differing(POLICIES);
        // The server shows these even if it has not stored them.
        policies.retain(|name| !BUILT_IN.contains(&name.as_str()));
        let users = Vec::from_iter(self.export.users.keys().cloned());
        let keys = Vec::from_iter(self.export.svcaccts.keys().cloned());
        Ok(self.lacks_all("user-info", "accessKey", users).await?
            && self.lacks_all("info-service-account", "accessKey", keys).await?
            && self.lacks_all("group", "group", differing(GROUPS)).await?
            && self.lacks_all("info-canned-policy", "name", policies).await?)
    }

    async fn lacks_all(
        &self,
        route: &str,
        parameter: &'static str,
        names: Vec<String>,
    ) -> MirrorResult<bool> {
        for name in names {
            let request = || self.server.admin(Method::GET, route).query(parameter, &name);
            match self.server.send(request).await {
                Ok(_) => return Ok(false),
                // No entry has a name that the server calls invalid.
                Err(fault) if fault.is_gone() || fault.code == "XMinioAdminInvalidArgument" => {}
                Err(fault) => return Err(fault),
            }
        }
        Ok(true)
    }
}

fn shown(kind: &str, name: &str) -> String {
    let word = match kind {
        POLICIES => "policy",
        USERS => "user",
        GROUPS => "group",
        ROLES => "role",
        PROVIDERS => "provider",
        _ => "key",
    };
    format!("{word} {name}")
}

fn names_in(entries: &BTreeMap<String, Vec<String>>) -> Vec<String> {
    entries.iter().flat_map(|(kind, names)| names.iter().map(|name| shown(kind, name))).collect()
}

fn report(job: &MirrorJob, result: &ImportResult, mode: ImportMode, findings: &mut Findings) {
    if mode == ImportMode::Compare {
        for name in names_in(&result.added) {
            findings.add(Severity::Differs, "it is missing or differs in the target", &name);
        }
    } else {
        let changed = if result.knows_modes { &result.replaced } else { &result.added };
        for name in names_in(changed) {
            job.progress.say(&format!("Set {name} to its state in the source"));
            job.remark(Severity::Note, "it was set to its state in the source", &name);
        }
    }
    let refusal = job.mandate().judge(Harm::Loss).err();
    for (severity, entries) in [
        (Severity::Differs, &result.kept),
        (Severity::Left, &result.failed),
        (Severity::Note, &result.adapted),
    ] {
        let refusal = refusal.as_ref().filter(|_| severity == Severity::Differs);
        for (kind, problems) in entries {
            for ImportProblem { name, message } in problems {
                let cause = refusal.map_or_else(|| message.clone(), |it| it.explain_state(message));
                findings.add(severity, &cause, &shown(kind, name));
            }
        }
    }
    let withdrawn =
        names_in(if result.knows_modes { &result.withdrawn } else { &result.only_here });
    for name in names_in(&result.only_here) {
        if withdrawn.contains(&name) {
            let cause = "only the target has it, and it stays valid. If the source has revoked it, delete it, as with `undercroft user delete` or `key delete`";
            findings.add(Severity::Differs, cause, &name);
        } else {
            findings.add(Severity::Note, "only the target has it", &name);
        }
    }
    if !result.knows_modes {
        let cause = "a target of version 0.3 does not name revoked keys of root: check `undercroft key list`";
        findings.add_once(Severity::Note, cause);
    }
}
