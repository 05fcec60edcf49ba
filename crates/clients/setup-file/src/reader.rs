//! Reads a file into its types, and its secrets from their files and variables. All calls block.

#![allow(clippy::disallowed_methods, reason = "these files are configuration")]

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use serde_path_to_error::Segment;

use crate::faults::{FieldPath, FileFault, FileLines, RefusedFile};
use crate::model::{SetupFile, TenantSetup};
use crate::syntax::ReadScope;
use crate::values::SecretValue;
use crate::{revocations, syntax};

/// The longest file. With its lines, it fits into one message of the control socket.
pub const FILE_MAX_BYTES: u64 = 8 << 20;
const SECRET_MAX_BYTES: u64 = 4096;
/// The fields of a tenant whose members are declarations.
const SECTIONS: [&str; 8] =
    ["policies", "groups", "users", "providers", "roles", "buckets", "tables", "queues"];

/// A well-formed file whose secrets are resolved.
#[derive(Clone, Serialize, Deserialize)]
pub struct LoadedSetup {
    /// Its content.
    pub file: SetupFile,
    /// The places of its fields.
    pub lines: FileLines,
}

/// The places from which secrets are read.
pub struct SecretSources<'a> {
    /// The directory at which a relative path begins.
    pub dir: PathBuf,
    /// Looks an environment variable up.
    pub variable: &'a dyn Fn(&str) -> Option<String>,
}

/// A file that cannot be read whole.
#[derive(Debug)]
pub struct MalformedFile {
    /// Its faults.
    pub refusal: RefusedFile,
    /// Its keys, and its disabled users and groups, as far as they are well-formed. `None` unless it is TOML or JSON.
    pub revocations: Option<LoadedSetup>,
}

impl std::fmt::Debug for LoadedSetup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.lines.fmt(f)
    }
}

fn read_at_most(source: impl Read, max_bytes: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(max_bytes + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > max_bytes {
        return Err(io::Error::other(format!("it has more than {max_bytes} bytes")));
    }
    Ok(bytes)
}

impl LoadedSetup {
    /// Reads the file at `path`, or standard input for `-`, with the secrets that it names in this process's environment.
    ///
    /// # Errors
    /// [`MalformedFile`].
    pub fn read(path: &Path) -> Result<Self, Box<MalformedFile>> {
        let is_piped = path == Path::new("-");
        let name = if is_piped { "standard input".into() } else { path.to_string_lossy() };
        let bytes = match is_piped {
            true => read_at_most(io::stdin(), FILE_MAX_BYTES),
            false => std::fs::File::open(path).and_then(|file| read_at_most(file, FILE_MAX_BYTES)),
        };
        let bytes = bytes.map_err(|error| {
            let lines = FileLines::named(&name);
            let cause = format!("it cannot be read: {error}");
            let refusal = lines.refusal(vec![lines.fault(&FieldPath::default(), cause)]);
            Box::new(MalformedFile { refusal, revocations: None })
        })?;
        let dir = path.parent().map(Path::to_owned).unwrap_or_default();
        let sources = SecretSources { dir, variable: &|name| std::env::var(name).ok() };
        // From the same bytes, because a pipe gives them only once.
        Self::parse(&name, &bytes, &sources).map_err(|refusal| {
            let revocations = Self::parse_revocations(&name, &bytes, &sources);
            Box::new(MalformedFile { refusal, revocations })
        })
    }

    pub(crate) fn parse_revocations(
        name: &str,
        bytes: &[u8],
        sources: &SecretSources<'_>,
    ) -> Option<Self> {
        let mut lines = FileLines::named(name);
        let tree = syntax::parse(bytes, ReadScope::Revocations, &mut lines).ok()?;
        Some(Self { file: revocations::of_file(&tree, sources), lines })
    }

    /// Parses the content of the file `name`.
    ///
    /// # Errors
    /// [`RefusedFile`].
    pub fn parse(
        name: &str,
        bytes: &[u8],
        sources: &SecretSources<'_>,
    ) -> Result<Self, RefusedFile> {
        let mut lines = FileLines::named(name);
        let tree = syntax::parse(bytes, ReadScope::Whole, &mut lines);
        let tree = tree.map_err(|fault| lines.refusal(vec![fault]))?;
        let mut file = typed(tree, &lines).map_err(|fault| lines.refusal(vec![fault]))?;
        let mut faults = Vec::new();
        let others = FieldPath::default().join("tenants");
        let tenants = file.tenants.iter_mut().map(|(name, tenant)| (others.join(name), tenant));
        for (path, tenant) in tenants.chain([(FieldPath::default(), &mut file.root)]) {
            for (path, value) in secrets_of(tenant, &path) {
                match sources.resolve(value) {
                    Ok(text) => *value = SecretValue::Text(text),
                    Err(cause) => faults.push(lines.fault(&path, cause)),
                }
            }
        }
        if faults.is_empty() { Ok(Self { file, lines }) } else { Err(lines.refusal(faults)) }
    }
}

fn typed(tree: Value, lines: &FileLines) -> Result<SetupFile, FileFault> {
    let top = FieldPath::default();
    let Value::Object(mut root) = tree else {
        return Err(lines.fault(&top, "the file must be one table or object"));
    };
    root.remove("$schema");
    let revision = root.remove("revision").unwrap_or_default();
    let revision = deserialize(revision, &top.join("revision"), lines)?;
    let tenants = root.remove("tenants").filter(|it| !it.is_null()).unwrap_or(Map::new().into());
    let tenants: Map<String, Value> = deserialize(tenants, &top.join("tenants"), lines)?;
    let mut file =
        SetupFile { revision, root: tenant(root.into(), &top, lines)?, ..SetupFile::default() };
    for (name, value) in tenants {
        let tenant = tenant(value, &top.join("tenants").join(&name), lines)?;
        file.tenants.insert(name, tenant);
    }
    Ok(file)
}

fn tenant(mut value: Value, path: &FieldPath, lines: &FileLines) -> Result<TenantSetup, FileFault> {
    // YAML, from which Helm makes JSON, reads a name without a value as null.
    if value.is_null() {
        return Ok(TenantSetup::default());
    }
    // Serde would take a list for the fields of a struct in their order.
    let no_table =
        |path: &FieldPath| lines.fault(path, "expected a table, with a name for each entry");
    let fields = value.as_object_mut().ok_or_else(|| no_table(path))?;
    fields.retain(|_, field| !field.is_null());
    for section in SECTIONS {
        let Some(entries) = fields.get_mut(section) else { continue };
        let path = path.join(section);
        for (name, entry) in entries.as_object_mut().ok_or_else(|| no_table(&path))? {
            match entry {
                Value::Null => *entry = Map::new().into(),
                Value::Object(fields) => fields.retain(|_, field| !field.is_null()),
                _ => return Err(lines.fault(&path.join(name), "expected a table")),
            }
        }
    }
    deserialize(value, path, lines)
}

fn deserialize<T: DeserializeOwned>(
    value: Value,
    path: &FieldPath,
    lines: &FileLines,
) -> Result<T, FileFault> {
    serde_path_to_error::deserialize(value).map_err(|error| {
        let path = error.path().iter().fold(path.clone(), |path, segment| match segment {
            Segment::Seq { index } => path.join(index),
            Segment::Map { key } | Segment::Enum { variant: key } => path.join(key),
            Segment::Unknown => path,
        });
        lines.fault(&path, without_value(&error.inner().to_string()))
    })
}

/// Serde quotes a value of the wrong type, which may be a misplaced secret.
fn without_value(message: &str) -> String {
    match message.rsplit_once(", expected ") {
        Some((_, expected)) if message.starts_with("invalid ") => {
            let expected = match expected {
                "a sequence" => "a list in brackets",
                "a map" => "a table",
                "a string" => "a text in quotes",
                "a boolean" => "true or false",
                "u32" => "a whole number",
                other => other,
            };
            format!("expected {expected}")
        }
        Some((_, known)) if message.starts_with("unknown field") => {
            format!("there is no such field; expected {known}")
        }
        _ => message.to_owned(),
    }
}

fn secrets_of<'a>(
    tenant: &'a mut TenantSetup,
    path: &FieldPath,
) -> Vec<(FieldPath, &'a mut SecretValue)> {
    let users = path.join("users");
    let of_users = tenant.users.iter_mut().map(|(name, user)| (users.join(name), &mut user.keys));
    let mut secrets = Vec::new();
    for (holder, keys) in of_users.chain([(path.clone(), &mut tenant.keys)]) {
        for (index, key) in keys.iter_mut().enumerate() {
            let path = holder.join("keys").join(index);
            secrets.push((path.join("id"), &mut key.id));
            secrets.extend(key.secret.as_mut().map(|secret| (path.join("secret"), secret)));
        }
    }
    secrets
}

impl SecretSources<'_> {
    /// The messages leave the path and the name out: a user may have put the secret itself there.
    pub(crate) fn resolve(&self, value: &SecretValue) -> Result<String, String> {
        let text = match value {
            SecretValue::Text(text) => return Ok(text.clone()),
            SecretValue::Env(name) => (self.variable)(name).ok_or("its variable is not set")?,
            SecretValue::File(path) => {
                let file = std::fs::File::open(self.dir.join(path));
                let bytes = file.and_then(|file| read_at_most(file, SECRET_MAX_BYTES));
                let bytes = bytes.map_err(|error| format!("its file cannot be read: {error}"))?;
                settings::plain_text(&bytes).map_err(|_| "its file is not UTF-8")?
            }
        };
        match text.trim() {
            "" => Err("its file or variable is empty".to_owned()),
            text => Ok(text.to_owned()),
        }
    }
}
