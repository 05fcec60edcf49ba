//! Users, groups, policies and service accounts, as the ZIP file of `mc admin cluster iam export` has them.

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};

use rawzip::{CompressionMethod, ZipArchive, ZipArchiveWriter};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use types::UnixMillis;

/// The most bytes of an export, packed or unpacked.
pub const EXPORT_MAX_BYTES: usize = 8 << 20;
/// The label under which a mirror adds MinIO's root key to an export.
pub const ROOT_KEY_LABEL: &str = "the root key of MinIO";
/// MinIO's word for policies in an [`ImportResult`].
pub const POLICIES: &str = "policies";
/// Its word for users.
pub const USERS: &str = "users";
/// Its word for groups.
pub const GROUPS: &str = "groups";
/// Its word for service accounts.
pub const KEYS: &str = "serviceAccounts";
/// The word for roles, which only an [`IdentityTransfer`] has.
pub const ROLES: &str = "roles";
/// The word for identity providers, which only an [`IdentityTransfer`] has.
pub const PROVIDERS: &str = "providers";
const FOLDER: &str = "iam-assets/";

/// All identities of a MinIO, by name. Each map is one file.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct IdentityExport {
    /// The documents. The built-in ones may be missing.
    pub policies: BTreeMap<String, Value>,
    /// A user's name is its key's id.
    pub users: BTreeMap<String, ExportedUser>,
    /// The groups.
    pub groups: BTreeMap<String, ExportedGroup>,
    /// The service accounts, by their key's id.
    pub svcaccts: BTreeMap<String, ExportedKey>,
    /// The policies of users.
    pub user_mappings: BTreeMap<String, PolicyMapping>,
    /// The policies of groups.
    pub group_mappings: BTreeMap<String, PolicyMapping>,
    /// The policies of LDAP users.
    pub stsuser_mappings: BTreeMap<String, PolicyMapping>,
    /// The ZIP file does not hold it.
    #[serde(skip)]
    pub origin: ExportOrigin,
}

/// The source and the age of an export. A mirror sends them as the parameters `source` and `as-of`.
#[derive(Debug, Default)]
pub struct ExportOrigin {
    /// MinIO's deployment id, if it is known.
    pub deployment: Option<String>,
    /// For drives, the time of their latest change of an identity. The export of a running MinIO is current.
    pub as_of: Option<UnixMillis>,
}

/// A user.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ExportedUser {
    /// Its secret.
    pub secret_key: String,
    /// See [`is_enabled`].
    pub status: String,
}

/// A group.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ExportedGroup {
    /// The names of its users.
    pub members: Option<Vec<String>>,
    /// See [`is_enabled`]. MinIO refuses the members of a disabled group everything.
    pub status: String,
}

/// A service account.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ExportedKey {
    /// A user, root, or an identity of LDAP or OIDC.
    #[serde(alias = "parentUser")]
    pub parent: String,
    /// Its secret.
    pub secret_key: String,
    /// Its own policy, or null.
    pub session_policy: Value,
    /// See [`is_enabled`].
    pub status: String,
    /// Its label.
    pub name: String,
    /// A comment, which an import does not keep.
    pub description: String,
    /// In RFC 3339; a date up to 1970 means none.
    pub expiration: Option<String>,
}

/// The policies of one holder.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PolicyMapping {
    /// Names, separated by commas.
    pub policy: String,
}

/// The identities of an Undercroft's tenant, on their way to another Undercroft.
#[derive(Serialize, Deserialize)]
pub struct IdentityTransfer<T> {
    /// The ids of the cluster and the tenant.
    pub source: String,
    /// A tenant of a set-up file, with its secrets.
    pub identities: T,
    /// Each names something that stays behind.
    pub notes: Vec<String>,
}

/// The reply to an import.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ImportResult {
    /// The names that it has created or changed, under MinIO's words for their kinds.
    pub added: BTreeMap<String, Vec<String>>,
    /// The entries that it has not carried over whole, under the same words.
    pub failed: BTreeMap<String, Vec<ImportProblem>>,
    /// The entries that exist here and not in the export. They stay.
    pub only_here: BTreeMap<String, Vec<String>>,
    /// Those of them that are still valid, and that the source may have revoked.
    pub withdrawn: BTreeMap<String, Vec<String>>,
    /// The entries that it has left different from the export, to keep a change that was made here.
    pub kept: BTreeMap<String, Vec<ImportProblem>>,
    /// The entries of `added` that were here before, in another state.
    pub replaced: BTreeMap<String, Vec<String>>,
    /// The entries that have the same effect here, but another name or form.
    pub adapted: BTreeMap<String, Vec<ImportProblem>>,
    /// Set by a server that knows [`ImportMode`], which version 0.3 does not.
    pub knows_modes: bool,
}

/// The parameter `mode` of an import. It overrides `dry-run`, so a caller that sends both changes nothing in a server
/// of version 0.3.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImportMode {
    /// Answers as [`Self::Merge`], and changes nothing.
    Compare,
    /// Keeps what was changed or removed in the server.
    Merge,
    /// Brings every entry of the export into its exported state.
    Overwrite,
}

impl ImportMode {
    /// The parameter's value.
    pub fn word(self) -> &'static str {
        match self {
            Self::Compare => "compare",
            Self::Merge => "merge",
            Self::Overwrite => "overwrite",
        }
    }

    /// Reads the parameter's value.
    pub fn of_word(word: &str) -> Option<Self> {
        [Self::Compare, Self::Merge, Self::Overwrite].into_iter().find(|mode| mode.word() == word)
    }
}

/// An entry that was refused or narrowed.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ImportProblem {
    /// Its name.
    pub name: String,
    /// The cause.
    pub message: String,
}

/// Reads MinIO's words for the status of a user, group or key. An unknown word disables.
pub fn is_enabled(status: &str) -> bool {
    ["enabled", "on", ""].contains(&status)
}

/// Splits a list of policies.
pub fn policy_names(list: &str) -> Vec<&str> {
    list.split(',').map(str::trim).filter(|name| !name.is_empty()).collect()
}

impl IdentityExport {
    /// Reads the ZIP file.
    ///
    /// # Errors
    /// It is damaged or too large, or holds no identities. The message quotes no value.
    pub fn from_zip(bytes: &[u8]) -> io::Result<Self> {
        let archive = ZipArchive::from_slice(bytes).map_err(io::Error::other)?;
        let (mut entries, mut files, mut room) =
            (archive.entries(), Map::new(), EXPORT_MAX_BYTES as u64);
        while let Some(entry) = entries.next_entry().map_err(io::Error::other)? {
            let path = String::from_utf8_lossy(entry.file_path().as_ref()).into_owned();
            let Some(name) = path.strip_prefix(FOLDER).and_then(|it| it.strip_suffix(".json"))
            else {
                continue;
            };
            let (stored, mut text) =
                (archive.get_entry(entry.wayfinder()).map_err(io::Error::other)?, Vec::new());
            let data: Box<dyn io::Read> =
                match entry.compression_method() == CompressionMethod::DEFLATE {
                    true => Box::new(flate2::bufread::DeflateDecoder::new(stored.data())),
                    false => Box::new(stored.data()),
                };
            room -= stored.verifying_reader(data).take(room).read_to_end(&mut text)? as u64;
            if room == 0 {
                return Err(io::Error::other(format!(
                    "it unpacks to more than {} MiB",
                    EXPORT_MAX_BYTES >> 20
                )));
            }
            let content = serde_json::from_slice(&text)
                .map_err(|_| io::Error::other(format!("{path} is not JSON")))?;
            files.extend(
                Some((name.to_owned(), content)).filter(|(_, it): &(_, Value)| !it.is_null()),
            );
        }
        let export = Some(files)
            .filter(|it| !it.is_empty())
            .and_then(|it| serde_json::from_value(it.into()).ok());
        export.ok_or_else(|| io::Error::other("it is no export of MinIO's identities"))
    }

    /// Writes the ZIP file.
    ///
    /// # Errors
    /// Never: it writes to memory.
    pub fn to_zip(&self) -> io::Result<Vec<u8>> {
        let (files, mut bytes) = (serde_json::to_value(self)?, Vec::new());
        let mut archive = ZipArchiveWriter::new(&mut bytes);
        for (name, content) in files.as_object().into_iter().flatten() {
            let path = format!("{FOLDER}{name}.json");
            let (mut entry, config) =
                archive.new_file(path.as_str()).start().map_err(io::Error::other)?;
            let mut data = config.wrap(&mut entry);
            data.write_all(content.to_string().as_bytes())?;
            let (_, descriptor) = data.finish().map_err(io::Error::other)?;
            entry.finish(descriptor).map_err(io::Error::other)?;
        }
        archive.finish().map_err(io::Error::other)?;
        Ok(bytes)
    }
}
