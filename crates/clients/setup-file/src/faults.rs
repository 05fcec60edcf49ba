//! The places of fields in a file, and the refusal that names them.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

/// A refusal shows at most so many faults.
const FAULTS_SHOWN: usize = 20;
/// Deeper fields count for the line of their ancestor, which keeps the request for a large file small.
const LINES_DEPTH_MAX: usize = 8;

/// The names and positions that lead from the top of a file to a field.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FieldPath(Vec<String>);

/// A fault of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileFault {
    /// Its line from 1, if it is known.
    pub line: Option<usize>,
    /// Its field; empty for one of syntax.
    pub path: FieldPath,
    /// A sentence that quotes no secret.
    pub cause: String,
}

/// The name of a file, and the lines of its fields.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct FileLines {
    /// The name for messages.
    pub name: String,
    /// By path. A field on the line of its parent has no entry.
    lines: BTreeMap<String, usize>,
}

/// A file that is refused, apart from its revocations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedFile {
    /// The name of the file.
    pub name: String,
    /// At least one, in the order of their lines.
    pub faults: Vec<FileFault>,
    /// The changes that were made all the same, as they are printed.
    pub applied: Vec<String>,
}

impl FieldPath {
    /// The path of a member or an item of this field.
    #[must_use]
    pub fn join(&self, name: impl ToString) -> Self {
        let mut names = self.0.clone();
        names.push(name.to_string());
        Self(names)
    }

    pub(crate) fn names(&self) -> Vec<&str> {
        self.0.iter().map(String::as_str).collect()
    }

    pub(crate) fn depth(&self) -> usize {
        self.0.len()
    }

    /// Whether it leads into a setting of an identity, bucket, table or queue, such as `buckets.photos.cors`.
    pub(crate) fn is_within_setting(&self) -> bool {
        let is_of_other_tenant = self.0.first().is_some_and(|name| name == "tenants");
        self.depth() > if is_of_other_tenant { 5 } else { 3 }
    }
}

impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, name) in self.0.iter().enumerate() {
            let dot = if at == 0 { "" } else { "." };
            let is_bare = name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
            match is_bare && !name.is_empty() {
                true => write!(f, "{dot}{name:.200}")?,
                false => write!(f, "{dot}{:?}", format!("{name:.200}"))?,
            }
        }
        Ok(())
    }
}

impl FileLines {
    /// For a set-up that has no text, or whose lines are yet to be noted.
    pub fn named(name: &str) -> Self {
        Self { name: name.to_owned(), lines: BTreeMap::new() }
    }

    pub(crate) fn note(&mut self, path: &FieldPath, line: usize) {
        if path.depth() <= LINES_DEPTH_MAX && self.line_of(path) != Some(line) {
            self.lines.insert(path.to_string(), line);
        }
    }

    fn line_of(&self, path: &FieldPath) -> Option<usize> {
        let mut path = path.clone();
        loop {
            if let Some(line) = self.lines.get(&path.to_string()) {
                return Some(*line);
            }
            path.0.pop()?;
        }
    }

    /// The fault of a field.
    pub fn fault(&self, path: &FieldPath, cause: impl fmt::Display) -> FileFault {
        let cause = cause.to_string().trim_end_matches('.').to_owned();
        FileFault { line: self.line_of(path), path: path.clone(), cause }
    }

    /// The refusal of the file for these faults.
    pub fn refusal(&self, mut faults: Vec<FileFault>) -> RefusedFile {
        faults.sort_by_key(|fault| fault.line);
        RefusedFile { name: self.name.clone(), faults, applied: Vec::new() }
    }
}

impl fmt::Debug for FileLines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name.fmt(f)
    }
}

impl fmt::Display for FileFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(line) = self.line {
            write!(f, "line {line}: ")?;
        }
        if self.path.depth() > 0 {
            write!(f, "{}: ", self.path)?;
        }
        // A cause may quote a tenant's text, which must not steer the operator's terminal.
        f.write_str(&self.cause.replace(char::is_control, " "))
    }
}

impl fmt::Display for RefusedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let effect = match self.applied.is_empty() {
            true => "nothing was changed",
            false => "only the changes below were made",
        };
        write!(f, "{} is refused, and {effect}", self.name)?;
        for fault in self.faults.iter().take(FAULTS_SHOWN) {
            write!(f, "\n  {fault}")?;
        }
        if let more @ 1.. = self.faults.len().saturating_sub(FAULTS_SHOWN) {
            write!(f, "\n  and {more} more faults")?;
        }
        for change in self.applied.iter().take(FAULTS_SHOWN) {
            write!(f, "\n  done: {}", change.replace(char::is_control, " "))?;
        }
        match self.applied.len().saturating_sub(FAULTS_SHOWN) {
            0 => Ok(()),
            more => write!(f, "\n  and {more} more changes"),
        }
    }
}

impl std::error::Error for RefusedFile {}
