//! The file that declares tenants, identities, buckets, tables and queues: its types, its JSON schema and its reader.
//!
//! The reader takes TOML or JSON, resolves secrets, and remembers the line of each field, so that the server can name
//! the place of a fault too.
//!
//! Not here: the meaning of AWS's documents, and the comparison with a cluster (crate `setup`).

mod accounts;
mod callers;
mod faults;
mod model;
mod reader;
mod revocations;
mod syntax;
mod values;

pub use accounts::replace_account;
pub use callers::{replace_caller_ids, tests_account, tests_caller_id};
pub use faults::{FieldPath, FileFault, FileLines, RefusedFile};
pub use model::{
    BucketSetup, GroupSetup, KeySetup, PolicySetup, ProviderSetup, QueueSetup, QuotaSetup,
    RoleSetup, SetupFile, TableSetup, TenantSetup, UserSetup,
};
pub use reader::{FILE_MAX_BYTES, LoadedSetup, MalformedFile, SecretSources};
pub use values::{AwsDocument, PlainValue, PolicyDocument, SecretValue};

/// The JSON schema of the file, as `docs/reference/setup.schema.json` publishes it.
pub fn schema() -> String {
    format!("{:#}\n", schemars::schema_for!(SetupFile).as_value())
}

#[cfg(test)]
mod tests;
