//! Control records: the directory of bucket names, holds, storage classes. Of the others, that [`kv::control`] knows
//! their kind, and that their values have its form.

use std::collections::HashMap;

use kv::{Cursor, Entry, Key, KeyRange, KvError, control};
use object_records::class::Class;
use object_records::hold::{self, Hold, Switch};
use object_records::{Home, Record as _, bucket};
use tenancy::account::owner_of_name;
use tenancy::directory::BucketEntry;
use types::{AccountId, BucketId, BucketName};

use super::{Checker, Found, ProblemKind};

impl Checker<'_> {
    /// Checks everything in the control space, and learns the names of buckets.
    pub(super) async fn control(&mut self) -> Result<(), KvError> {
        let Ok(root) = Key::control("/") else { return Ok(()) };
        let mut all = Cursor::new(self.reader, KeyRange::prefix(&root));
        // An account's list of its buckets says the same as the directory; that comes first.
        let mut directory: HashMap<String, (BucketId, AccountId)> = HashMap::new();
        let mut access_records = Vec::new();
        while let Some(entry) = all.next().await? {
            let key = entry.key.clone();
            let Ok(path) = std::str::from_utf8(key.as_bytes()) else {
                self.key_problem(&entry);
                continue;
            };
            let parts: Vec<&str> = path.split('/').skip(1).collect();
            match parts.as_slice() {
                ["buckets", name] => {
                    if let Some(found) = self.directory_entry(name, &entry) {
                        directory.insert((*name).to_owned(), (found.id, found.owner));
                        self.named_bucket(name, found.id).await?;
                        self.bucket_access(name, &found).await?;
                    }
                }
                ["tenants", account, "buckets", name] => {
                    let Some(found) = self.directory_entry(name, &entry) else { continue };
                    let is_theirs = found.owner.to_string() == *account;
                    if directory.get(*name) != Some(&(found.id, found.owner)) || !is_theirs {
                        let message = format!(
                            "The list of buckets of account {account} and the directory of names disagree on {name}."
                        );
                        self.problem(ProblemKind::Directory, None, message);
                    } else {
                        directory.remove(*name);
                    }
                }
                ["bucket-access", id] => access_records.push((*id).to_owned()),
                ["holds", _] => {
                    self.counts.holds += 1;
                    if hold::parse_key(key.as_bytes()).is_none() {
                        self.key_problem(&entry);
                    } else if Hold::decode(&entry.value).is_err() {
                        self.undecodable("hold", None, &entry);
                    }
                }
                ["collection"] if Switch::decode(&entry.value).is_err() => {
                    self.undecodable("collection", None, &entry);
                }
                ["classes", _] if Class::decode(&entry.value).is_err() => {
                    self.undecodable("storage class", None, &entry);
                }
                ["tenant-names", _] if owner_of_name(&entry.value).is_none() => {
                    self.undecodable("tenant name", None, &entry);
                }
                _ => self.other_control(path, &entry),
            }
        }
        self.orphaned_access(access_records);
        for (name, (_, owner)) in directory {
            let message =
                format!("Bucket {name} is not in the list of buckets of account {owner}.");
            self.problem(ProblemKind::Directory, None, message);
        }
        Ok(())
    }

    /// Checks that a record is of a known kind and has its form.
    fn other_control(&mut self, path: &str, entry: &Entry) {
        match control::kind_of(&entry.key) {
            Some(kind) if !kind.has_form(&entry.value) => self.undecodable("control", None, entry),
            Some(_) => {}
            None => {
                let message = format!(
                    "The control record {path} is of a kind that this program does not know; it was not checked."
                );
                self.problem(ProblemKind::UnknownRecord, None, message);
            }
        }
    }

    fn directory_entry(&mut self, name: &str, entry: &Entry) -> Option<BucketEntry> {
        let found = serde_json::from_slice::<BucketEntry>(&entry.value).ok();
        let found = found.filter(|found| found.v == 1 && BucketName::new(name).is_ok());
        if found.is_none() {
            self.undecodable("directory", None, entry);
        }
        found
    }

    async fn named_bucket(&mut self, name: &str, id: BucketId) -> Result<(), KvError> {
        self.names.insert(id, name.to_owned());
        let found = self.get::<bucket::Bucket>(&bucket::key(Home::of(id))).await?;
        if let Found::Absent = found {
            let message = format!("The directory names bucket {name} ({id}), which is not there.");
            self.problem(ProblemKind::Bucket, None, message);
            // It has been told.
            self.buckets.entry(id).or_default();
        }
        Ok(())
    }
}
