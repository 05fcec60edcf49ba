//! `mc admin cluster iam import`, which `undercroft mirror` calls too. It can be repeated, and changes only what differs.
//!
//! The server remembers the state in which each import left each entry. A later import therefore knows which side has
//! changed, and can keep a change or a removal that was made here.
//!
//! A user or group is disabled while it changes, and stays so if one of its policies or groups is missing: that one
//! may have held a deny.
//!
//! These parameters are ours: `mode`, `dry-run`, `source`, `as-of`, and `root`, the name of the source's root user.

mod fit;
mod merge;
mod others;
mod source;
mod stored;
mod wanted;

use std::collections::{BTreeMap, BTreeSet};

use iam::{ImportMark, ImportedKind, ImportedName};
use minio_forms::identities::{
    GROUPS, IdentityExport, ImportMode, ImportProblem, ImportResult, KEYS, POLICIES, USERS,
};

use self::merge::EntryStep;
use self::source::ImportSource;
use self::wanted::{EntryRemark, WantedHolder, WantedIdentities, WantedState};
use crate::call::{AdminCall, AdminReply};
use crate::error::{AdminError, AdminResult};

/// The most marks of a tenant. They outlive their identities, so no quota of IAM bounds them.
const MARKS_MAX: usize = 200_000;

struct IdentityImport<'a> {
    call: &'a AdminCall<'a>,
    mode: ImportMode,
    source: ImportSource,
    marks: BTreeMap<ImportedName, ImportMark>,
    written: BTreeSet<ImportedName>,
    replaced: BTreeSet<ImportedName>,
    refused: BTreeSet<ImportedName>,
    /// With the reasons.
    kept: BTreeMap<ImportedName, String>,
    problems: Vec<EntryRemark>,
}

pub(super) async fn run(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    let marks = call.iam().import_marks(&call.actor).await?;
    let mode = mode_of(call)?;
    let source = ImportSource::of(call, &marks)?;
    let export = runtime::off_the_runtime(|| IdentityExport::from_zip(&call.body))
        .map_err(|error| AdminError::invalid(format!("The archive cannot be read: {error}")))?;
    let mut wanted = runtime::off_the_runtime(|| WantedIdentities::of(call, &export));
    let unmarked = wanted.entries.keys().filter(|entry| !marks.contains_key(*entry)).count();
    if marks.len() + unmarked > MARKS_MAX {
        return Err(AdminError::invalid(format!(
            "A tenant can import at most {MARKS_MAX} identities, counting removed ones. Nothing was changed"
        )));
    }
    let mut import = IdentityImport {
        call,
        mode,
        source,
        marks,
        written: BTreeSet::new(),
        replaced: BTreeSet::new(),
        refused: BTreeSet::new(),
        kept: BTreeMap::new(),
        problems: std::mem::take(&mut wanted.narrowed),
    };
    Box::pin(import.mark_export()).await?;
    Box::pin(import.mark_former_import(&wanted)).await?;
    for (entry, state) in wanted.entries {
        match Box::pin(import.entry(&entry, state)).await {
            Err(error) if error.is_invalid() => {
                import.refused.insert(entry.clone());
                import.problems.push(EntryRemark { entry, message: error.message });
            }
            // A failure that is not about the entry ends the import.
            outcome => outcome?,
        }
    }
    let mut result = import.take_result(&export);
    result.adapted = remarks_by_kind(&export, wanted.adapted);
    Box::pin(others::name_all(call, &export, &import.source, &import.marks, &mut result)).await?;
    Ok(AdminReply::json(&result))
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

impl IdentityImport<'_> {
    /// The date is stored first, so an older export cannot undo a part of an interrupted import either.
    async fn mark_export(&mut self) -> AdminResult<()> {
        let Some(entry) = self.source.entry() else { return Ok(()) };
        if self.source.is_outdated {
            return Ok(());
        }
        let mark = ImportMark { as_of_ms: Some(self.source.as_of), ..ImportMark::default() };
        self.mark(&entry, mark).await
    }

    /// Version 0.3 left no marks, but a key with an exported secret shows that it has imported. Any missing entry may
    /// then have been removed. All get an empty mark before the first gets a full one, so a repetition continues.
    async fn mark_former_import(&mut self, wanted: &WantedIdentities) -> AdminResult<()> {
        let has_memory = self.marks.values().any(ImportMark::has_state);
        if has_memory || self.mode == ImportMode::Overwrite || !self.shares_a_key(wanted).await? {
            return Ok(());
        }
        for entry in wanted.entries.keys() {
            match self.mark(entry, ImportMark::default()).await {
                Err(error) if error.is_invalid() => {}
                outcome => outcome?,
            }
        }
        Ok(())
    }

    async fn shares_a_key(&self, wanted: &WantedIdentities) -> AdminResult<bool> {
        for (entry, state) in &wanted.entries {
            let Ok(key @ WantedState::Key(_)) = state else { continue };
            match stored::read(self.call, &entry.name, key).await {
                Ok(Some(stored)) if stored.is_equal => return Ok(true),
                Err(error) if !error.is_invalid() => return Err(error),
                _ => {}
            }
        }
        Ok(false)
    }

    async fn mark(&mut self, entry: &ImportedName, mark: ImportMark) -> AdminResult<()> {
        if self.mode != ImportMode::Compare && self.marks.get(entry) != Some(&mark) {
            self.call.iam().put_import_mark(&self.call.actor, entry, &mark).await?;
        }
        self.marks.insert(entry.clone(), mark);
        Ok(())
    }

    async fn entry(
        &mut self,
        entry: &ImportedName,
        state: AdminResult<WantedState>,
    ) -> AdminResult<()> {
        let Some(state) = self.without_refused(entry, state?)? else { return Ok(()) };
        let stored = stored::read(self.call, &entry.name, &state).await?;
        if stored.as_ref().is_some_and(|stored| stored.has_additions) {
            self.kept.insert(entry.clone(), merge::EXTENDED.to_owned());
        }
        match merge::decide(stored.as_ref(), self.marks.get(entry), self.mode) {
            // An entry that two MinIOs share keeps following the first.
            EntryStep::Equal if self.source.is_foreign(self.marks.get(entry)) => {}
            // Agreement with a backup must not hide a change that was made here.
            EntryStep::Equal if self.source.is_outdated => {}
            EntryStep::Equal => {
                let fingerprint = stored.map(|stored| stored.fingerprint);
                let mut mark = self.source.mark(fingerprint);
                mark.source = mark.source.or_else(|| self.marks.get(entry)?.source.clone());
                self.mark(entry, mark).await?;
            }
            EntryStep::Keep(reason) => {
                self.kept.insert(entry.clone(), reason.to_owned());
            }
            EntryStep::Write => {
                if let Some(reason) = self.reason_to_wait(entry, &state) {
                    self.kept.insert(entry.clone(), reason);
                    return Ok(());
                }
                let was_here = stored.is_some() || self.marks.contains_key(entry);
                if self.mode != ImportMode::Compare {
                    Box::pin(self.write(entry, &state)).await?;
                }
                self.written.insert(entry.clone());
                if was_here {
                    self.replaced.insert(entry.clone());
                }
            }
        }
        Ok(())
    }

    /// The state that is safe if an entry that it needs was refused; `None` for the own key of a refused user.
    fn without_refused(
        &mut self,
        entry: &ImportedName,
        state: WantedState,
    ) -> AdminResult<Option<WantedState>> {
        let Some(missing) = state.needs().into_iter().find(|need| self.refused.contains(need))
        else {
            return Ok(Some(state));
        };
        match state {
            WantedState::Holder(holder) => {
                let message = format!("it is disabled, because {} was refused", missing.name);
                self.problems.push(EntryRemark { entry: entry.clone(), message });
                Ok(Some(WantedState::Holder(WantedHolder::disabled(holder.kind))))
            }
            _ if missing.name == entry.name => Ok(None),
            _ => Err(AdminError::invalid(format!("its user {} was refused", missing.name))),
        }
    }

    /// A kept policy, group or user may allow more than its namesake in the source, so an import builds nothing on it.
    fn reason_to_wait(&self, entry: &ImportedName, state: &WantedState) -> Option<String> {
        if self.mode == ImportMode::Overwrite {
            return None;
        }
        if let Some(objection) = self.source.objection(self.marks.get(entry)) {
            return Some(objection.to_owned());
        }
        if let WantedState::Key(key) = state
            && let Some(user) = &key.user
            && self.source.is_foreign(self.marks.get(&ImportedKind::User.named(user)))
        {
            return Some(format!("the target's user {user} was imported from another MinIO"));
        }
        let need = state.needs().into_iter().find(|need| self.kept.contains_key(need))?;
        Some(format!(
            "it depends on the {} {}, which differs in the target",
            need.kind.word(),
            need.name
        ))
    }

    fn fingerprint(&self, entry: &ImportedName) -> Option<String> {
        self.marks.get(entry)?.fingerprint.clone()
    }

    async fn write(&mut self, entry: &ImportedName, state: &WantedState) -> AdminResult<()> {
        let former = self.fingerprint(entry);
        // A policy or a key takes one commit. After a crash it is equal, and the next import marks it.
        if matches!(state, WantedState::Holder(_)) {
            self.mark(
                entry,
                ImportMark { is_unfinished: true, ..self.source.mark(former.clone()) },
            )
            .await?;
        }
        stored::write(self.call, &entry.name, state).await?;
        let stored = stored::read(self.call, &entry.name, state).await?;
        // Any other state comes from a concurrent change, which the next import must keep.
        let fingerprint = stored.filter(|it| it.is_equal).map(|it| it.fingerprint).or(former);
        self.mark(entry, self.source.mark(fingerprint)).await
    }

    fn take_result(&mut self, export: &IdentityExport) -> ImportResult {
        let mut kept = Vec::new();
        for (entry, message) in &self.kept {
            let repeats_user = entry.kind == ImportedKind::Key
                && self.kept.contains_key(&ImportedKind::User.named(&entry.name));
            if !repeats_user {
                kept.push(EntryRemark { entry: entry.clone(), message: message.clone() });
            }
        }
        // Other callers print only the failures.
        if !self.call.query.has("mode") {
            self.problems.append(&mut kept);
        }
        ImportResult {
            added: names_by_kind(export, std::mem::take(&mut self.written)),
            replaced: names_by_kind(export, std::mem::take(&mut self.replaced)),
            failed: remarks_by_kind(export, std::mem::take(&mut self.problems)),
            kept: remarks_by_kind(export, kept),
            knows_modes: true,
            ..ImportResult::default()
        }
    }
}

/// In MinIO, a user's own key is a part of the user.
fn shown_kind(export: &IdentityExport, entry: &ImportedName) -> String {
    let word = match entry.kind {
        ImportedKind::Export => entry.kind.word(),
        ImportedKind::Policy => POLICIES,
        ImportedKind::Group => GROUPS,
        ImportedKind::Key if export.svcaccts.contains_key(&entry.name) => KEYS,
        ImportedKind::User | ImportedKind::Key => USERS,
    };
    word.to_owned()
}

fn names_by_kind(
    export: &IdentityExport,
    entries: BTreeSet<ImportedName>,
) -> BTreeMap<String, Vec<String>> {
    let mut all: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for entry in entries {
        all.entry(shown_kind(export, &entry)).or_default().insert(entry.name);
    }
    all.into_iter().map(|(kind, names)| (kind, Vec::from_iter(names))).collect()
}

fn remarks_by_kind(
    export: &IdentityExport,
    remarks: Vec<EntryRemark>,
) -> BTreeMap<String, Vec<ImportProblem>> {
    let mut all: BTreeMap<String, Vec<ImportProblem>> = BTreeMap::new();
    for EntryRemark { entry, message } in remarks {
        all.entry(shown_kind(export, &entry))
            .or_default()
            .push(ImportProblem { name: entry.name, message });
    }
    all
}
