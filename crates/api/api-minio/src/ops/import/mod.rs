//! `mc admin cluster iam import`, which `undercroft mirror` calls too. It translates MinIO's export for
//! [`iam::reconcile`], so it can be repeated, and changes only what differs.
//!
//! A user or group is disabled if one of its policies or groups is refused: that one may have held a deny.
//!
//! These parameters are ours: `mode`, `dry-run`, `source`, `as-of`, and `root`, the name of the source's root user.

mod fit;
mod others;
mod source;
mod wanted;

use std::collections::{BTreeMap, BTreeSet};

use iam::reconcile::{
    ConflictRule, EntryChange, IdentityReconciler, IdentityState, ImportSource, ReconcileOutcome,
    ReconcileTerms,
};
use iam::{IamError, ImportMark, ImportedKind, ImportedName};
use minio_forms::identities::{
    GROUPS, IdentityExport, ImportMode, ImportProblem, ImportResult, KEYS, POLICIES, USERS,
};

use self::source::MinioSource;
use self::wanted::{EntryRemark, WantedIdentities};
use crate::call::{AdminCall, AdminReply};
use crate::error::{AdminError, AdminResult};
use crate::identities::shown_name;

pub(super) async fn run(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    let minio = MinioSource::of(call, &call.iam().import_marks(&call.actor).await?)?;
    let source = minio.for_reconciler();
    let terms = terms_of(call, source.clone())?;
    let rule = terms.rule;
    let export = runtime::off_the_runtime(|| IdentityExport::from_zip(&call.body))
        .map_err(|error| AdminError::invalid(format!("The archive cannot be read: {error}")))?;
    let wanted = runtime::off_the_runtime(|| WantedIdentities::of(call, &export));
    let mut import = IdentityReconciler::open(call.iam(), call.actor.clone(), terms).await?;
    import.require_room(wanted.entries.keys())?;
    // The date is stored first, so an older export cannot undo a part of an interrupted import either.
    if let Some((entry, mark)) = minio.date_mark() {
        import.mark(&entry, mark).await?;
    }
    if rule == ConflictRule::Merge {
        Box::pin(mark_former_import(&mut import, &wanted)).await?;
    }
    let mut problems = wanted.narrowed;
    for (entry, state) in wanted.entries {
        match state {
            Ok(state) => problems.extend(Box::pin(prepare(&mut import, entry, state)).await?),
            Err(error) => import.refuse(&entry, &error.message),
        }
    }
    import.commit_changes().await?;
    import.admit().await?;
    let mut result = result_of(call, &export, &import.outcome, problems);
    result.adapted = remarks_by_kind(&export, wanted.adapted);
    Box::pin(others::name_all(call, &export, &source, import.marks(), &mut result)).await?;
    Ok(AdminReply::json(&result))
}

/// The terms that the request's parameters ask for.
pub(super) fn terms_of(call: &AdminCall<'_>, source: ImportSource) -> AdminResult<ReconcileTerms> {
    let mode = mode_of(call)?;
    let rule = match mode {
        ImportMode::Overwrite => ConflictRule::Overwrite,
        ImportMode::Merge | ImportMode::Compare => ConflictRule::Merge,
    };
    Ok(ReconcileTerms { source, rule, is_dry: mode == ImportMode::Compare })
}

/// mc sends no parameter, and restores an export as in MinIO. A mirror of version 0.3 sends only `dry-run`.
fn mode_of(call: &AdminCall<'_>) -> AdminResult<ImportMode> {
    if let Some(word) = call.query.get("mode") {
        return ImportMode::of_word(word)
            .ok_or_else(|| AdminError::invalid("The mode is compare, merge or overwrite"));
    }
    Ok(match call.query.get("dry-run") {
        Some("true") => ImportMode::Compare,
        Some(_) => ImportMode::Merge,
        None => ImportMode::Overwrite,
    })
}

/// Version 0.3 left no marks, but a key with an exported secret shows that it has imported. Any missing entry may
/// then have been removed. All get an empty mark before the first gets a full one, so a repetition continues.
async fn mark_former_import(
    import: &mut IdentityReconciler,
    wanted: &WantedIdentities,
) -> AdminResult<()> {
    if import.marks().values().any(ImportMark::has_state) || !shares_a_key(import, wanted).await? {
        return Ok(());
    }
    for entry in wanted.entries.keys() {
        match import.mark(entry, ImportMark::default()).await {
            Err(IamError::Validation(_)) => {}
            outcome => outcome?,
        }
    }
    Ok(())
}

async fn shares_a_key(import: &IdentityReconciler, wanted: &WantedIdentities) -> AdminResult<bool> {
    for (entry, state) in &wanted.entries {
        if let Ok(key @ IdentityState::Key(_)) = state
            && import.is_equal(entry, key).await?
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Prepares an entry, or the state that is safe if an entry that it needs was refused. Returns a remark on the latter.
async fn prepare(
    import: &mut IdentityReconciler,
    entry: ImportedName,
    state: IdentityState,
) -> AdminResult<Option<EntryRemark>> {
    match (import.refused_need(&state), &state) {
        (Some(need), IdentityState::Entity(_)) => {
            import.prepare(&entry, &wanted::disabled().into()).await?;
            let message = format!("it is disabled, because {} was refused", shown(&need));
            return Ok(Some(EntryRemark { entry, message }));
        }
        // The refusal of a user stands for that of its own key.
        (Some(need), _) if need.name == entry.name => {}
        _ => import.prepare(&entry, &state).await?,
    }
    Ok(None)
}

fn result_of(
    call: &AdminCall<'_>,
    export: &IdentityExport,
    outcome: &ReconcileOutcome,
    mut problems: Vec<EntryRemark>,
) -> ImportResult {
    let remark = |(entry, message): (&ImportedName, &String)| EntryRemark {
        entry: entry.clone(),
        message: message.clone(),
    };
    let repeats_user = |entry: &ImportedName| {
        entry.kind == ImportedKind::Key
            && outcome.kept.contains_key(&ImportedKind::User.named(&entry.name))
    };
    let mut kept = Vec::from_iter(outcome.kept.iter().filter(|it| !repeats_user(it.0)).map(remark));
    problems.extend(outcome.refused.iter().map(remark));
    // Other callers print only the failures.
    if !call.query.has("mode") {
        problems.append(&mut kept);
    }
    let replaced = outcome.written.iter().filter(|(_, change)| **change != EntryChange::Created);
    ImportResult {
        added: names_by_kind(export, outcome.written.keys()),
        replaced: names_by_kind(export, replaced.map(|(entry, _)| entry)),
        failed: remarks_by_kind(export, problems),
        kept: remarks_by_kind(export, kept),
        knows_modes: true,
        ..ImportResult::default()
    }
}

/// The name of an entry in MinIO.
fn shown(entry: &ImportedName) -> String {
    match entry.kind {
        ImportedKind::Policy => shown_name(&entry.name).to_owned(),
        _ => entry.name.clone(),
    }
}

/// In MinIO, a user's own key is a part of the user.
fn shown_kind(export: &IdentityExport, entry: &ImportedName) -> String {
    let word = match entry.kind {
        ImportedKind::Export | ImportedKind::Provider | ImportedKind::Role => entry.kind.word(),
        ImportedKind::Policy => POLICIES,
        ImportedKind::Group => GROUPS,
        ImportedKind::Key if export.svcaccts.contains_key(&entry.name) => KEYS,
        ImportedKind::User | ImportedKind::Key => USERS,
    };
    word.to_owned()
}

fn names_by_kind<'a>(
    export: &IdentityExport,
    entries: impl Iterator<Item = &'a ImportedName>,
) -> BTreeMap<String, Vec<String>> {
    let mut all: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for entry in entries {
        all.entry(shown_kind(export, entry)).or_default().insert(shown(entry));
    }
    all.into_iter().map(|(kind, names)| (kind, Vec::from_iter(names))).collect()
}

fn remarks_by_kind(
    export: &IdentityExport,
    remarks: Vec<EntryRemark>,
) -> BTreeMap<String, Vec<ImportProblem>> {
    let mut all: BTreeMap<String, Vec<ImportProblem>> = BTreeMap::new();
    for EntryRemark { entry, message } in remarks {
        let problem = ImportProblem { name: shown(&entry), message };
        all.entry(shown_kind(export, &entry)).or_default().push(problem);
    }
    all
}
