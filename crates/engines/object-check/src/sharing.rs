//! The records that share buckets: each belongs to a bucket whose directory entry announces it, and can be read.

use kv::{KvError, control};
use tenancy::directory::BucketEntry;
use tenancy::policy::{Policy, PolicyKind};
use tenancy::sharing::{self, BucketAccess};
use types::BucketName;

use super::{Checker, ProblemKind};

impl Checker<'_> {
    /// Checks the record that a directory entry announces.
    pub(super) async fn bucket_access(
        &mut self,
        name: &str,
        entry: &BucketEntry,
    ) -> Result<(), KvError> {
        let found = self.reader.get(&sharing::bucket_key(entry.id)?).await?;
        let access = found.as_ref().map(|found| control::parse::<BucketAccess>(&found.value));
        let fault = match (entry.has_access, access) {
            (false, None) => return Ok(()),
            (false, Some(_)) => "are not announced by its directory entry, and do not count",
            (true, None) => "are missing, so every request is denied",
            (true, Some(None)) => "do not decode, so every request is denied",
            (true, Some(Some(access))) if has_valid_policy(name, &access) => return Ok(()),
            (true, Some(Some(_))) => {
                "have a policy that cannot be parsed, so every request is denied"
            }
        };
        let message = format!(
            "The access settings of bucket {name} {fault}. The owner's root repairs them with PutBucketPolicy."
        );
        self.problem(ProblemKind::Setting, None, message);
        Ok(())
    }

    /// Reports each record, given by the id in its key, that belongs to no bucket of the directory.
    pub(super) fn orphaned_access(&mut self, ids: Vec<String>) {
        for id in ids {
            if !id.parse().is_ok_and(|id| self.names.contains_key(&id)) {
                let message = format!("There is no bucket {id}, but it has access settings.");
                self.problem(ProblemKind::Bucket, None, message);
            }
        }
    }
}

fn has_valid_policy(name: &str, access: &BucketAccess) -> bool {
    let (Ok(name), Some(policy)) = (BucketName::new(name), &access.policy) else { return true };
    Policy::parse(&policy.text, PolicyKind::Bucket(&name)).is_ok()
}
