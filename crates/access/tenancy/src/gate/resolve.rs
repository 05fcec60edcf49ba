//! Finds a resource, its owner and its policy from the name that a request gives. This grants nothing.

use std::sync::Arc;

use kv::{Key, KvError, ReadFloor, RequestReader, Versioned, control};
use types::{AccountId, BucketName, ObjectKey, Revision};

use super::cache::{ResourceRules, TenantState};
use super::case::Case;
use super::look_ups::LookUps;
use super::pace::StepCounter;
use super::{Caller, Gate, Refusal};
use crate::directory::{self, BucketEntry};
use crate::policy::acl::{ObjectOwnership, PublicAccessBlock};
use crate::sharing::{self, BucketAccess, BucketSharing};
use crate::{BucketRef, IamResource, NewBucket, ObjectRef, TableAddress, TableRef, account};

/// The target of an action.
pub trait Resource: Sized + Send + Sync + std::fmt::Debug {
    /// The name that a request gives it.
    type Name: Send;

    /// Finds the resource that `caller` means by `name`, and the policies of both.
    fn resolve(
        gate: &Gate,
        caller: Caller<'_>,
        name: Self::Name,
    ) -> impl Future<Output = Result<(Self, Case), Refusal>> + Send;

    /// Its name in policies.
    fn arn(&self, case: &Case) -> String;
}

/// The account's own lists and settings. `Case::arn_for` gives the ARN of a list.
impl Resource for AccountId {
    type Name = Self;

    async fn resolve(gate: &Gate, caller: Caller<'_>, id: Self) -> Result<(Self, Case), Refusal> {
        let mut look_ups = LookUps::begin(gate);
        loop {
            let (tenant, ..) = gate.look_up(caller, None).await?;
            let case = gate.case(caller, tenant, id).await?;
            if look_ups.accept(&case) {
                return Ok((id, case));
            }
        }
    }

    fn arn(&self, _: &Case) -> String {
        "*".to_owned()
    }
}

/// A new bucket belongs to the caller's account.
impl Resource for NewBucket {
    type Name = BucketName;

    async fn resolve(
        gate: &Gate,
        caller: Caller<'_>,
        name: BucketName,
    ) -> Result<(Self, Case), Refusal> {
        let (owner, case) = AccountId::resolve(gate, caller, own_account(caller)?).await?;
        let tenant = case.owner_tenant().map(|tenant| tenant.settings.clone()).unwrap_or_default();
        Ok((Self { name, owner, tenant }, case))
    }

    fn arn(&self, _: &Case) -> String {
        [S3_ARN, self.name.as_str()].concat()
    }
}

const S3_ARN: &str = "arn:aws:s3:::";

/// All accounts share the names of buckets, so the directory says who owns one.
impl Resource for BucketRef {
    type Name = BucketName;

    async fn resolve(
        gate: &Gate,
        caller: Caller<'_>,
        name: BucketName,
    ) -> Result<(Self, Case), Refusal> {
        let key = directory::name_key(&name)?;
        let mut look_ups = LookUps::begin(gate);
        let (entry, found, mut case) = loop {
            let (tenant, found, floor) = gate.look_up(caller, Some(&key)).await?;
            let found = found.ok_or(Refusal::NoSuchBucket)?;
            let entry: BucketEntry = control::decode(&key, &found.value)?;
            if entry.is_internal {
                return Err(Refusal::NoSuchBucket);
            }
            let mut case = gate.case_from(caller, tenant, entry.owner, floor).await?;
            if entry.has_access {
                let (read_at, rules) = gate.bucket_rules(&name, &entry, &found).await?;
                case.rules = Some(rules);
                case.has_newer_part |= read_at != found.revision;
            }
            if look_ups.accept(&case) {
                break (entry, found, case);
            }
        };
        let of_tenant = case.owner_tenant().and_then(|tenant| tenant.settings.public_access_block);
        case.sharing = match &case.rules {
            Some(rules) => rules.bucket.sharing(of_tenant),
            None => BucketAccess::default().sharing(of_tenant),
        };
        let BucketEntry { id, owner, created_at_ms: created_at, has_quota, .. } = entry;
        let (directory_revision, sharing) = (found.revision, case.sharing);
        Ok((Self { name, id, owner, created_at, directory_revision, sharing, has_quota }, case))
    }

    fn arn(&self, _: &Case) -> String {
        [S3_ARN, self.name.as_str()].concat()
    }
}

impl Resource for ObjectRef {
    type Name = (BucketName, ObjectKey);

    async fn resolve(
        gate: &Gate,
        caller: Caller<'_>,
        (bucket, key): Self::Name,
    ) -> Result<(Self, Case), Refusal> {
        let (bucket, case) = BucketRef::resolve(gate, caller, bucket).await?;
        Ok((Self { bucket, key }, case))
    }

    fn arn(&self, _: &Case) -> String {
        [S3_ARN, self.bucket.name.as_str(), "/", self.key.as_str()].concat()
    }
}

/// Each account has its own names of tables; only an ARN names a table of another.
impl Resource for TableRef {
    type Name = TableAddress;

    async fn resolve(
        gate: &Gate,
        caller: Caller<'_>,
        TableAddress { owner, name, part }: TableAddress,
    ) -> Result<(Self, Case), Refusal> {
        let owner = owner.map_or_else(|| own_account(caller), Ok)?;
        let key = sharing::table_key(owner, &name)?;
        let mut look_ups = LookUps::begin(gate);
        let (found, mut case) = loop {
            let (tenant, found, floor) = gate.look_up(caller, Some(&key)).await?;
            let case = gate.case_from(caller, tenant, owner, floor).await?;
            if look_ups.accept(&case) {
                break (found, case);
            }
        };
        case.rules = found.map(|found| gate.cache.table(key, &found));
        case.table_arn =
            ["arn:aws:dynamodb:", &gate.region, ":", &owner.to_string(), ":table/", name.as_str()]
                .concat();
        if let Some(part) = part {
            case.table_arn.extend(["/", &part]);
        }
        let id = case.rules.as_ref().and_then(|rules| rules.table);
        Ok((Self { owner, name, id }, case))
    }

    fn arn(&self, case: &Case) -> String {
        case.table_arn.clone()
    }
}

impl Resource for IamResource {
    type Name = Self;

    async fn resolve(gate: &Gate, caller: Caller<'_>, name: Self) -> Result<(Self, Case), Refusal> {
        let (_, mut case) = AccountId::resolve(gate, caller, name.owner).await?;
        case.rules = name.trust.as_ref().map(|trust| Arc::new(ResourceRules::of_trust(trust)));
        // Unlike on AWS, a role that trusts everyone is not open to every tenant.
        case.sharing.block.restricts_buckets = true;
        Ok((name, case))
    }

    fn arn(&self, _: &Case) -> String {
        self.arn.clone()
    }
}

fn own_account(caller: Caller<'_>) -> Result<AccountId, Refusal> {
    caller.principal().map(|principal| principal.account).ok_or(Refusal::AccessDenied)
}

impl Case {
    /// The resource of `action`. As on AWS, a list of the account is judged on the ARN that stands for all its entries.
    pub(super) fn arn_for(&self, action: &str, arn: String) -> String {
        let Self { region, owner, .. } = self;
        let of_tables = |rest| format!("arn:aws:dynamodb:{region}:{owner}:{rest}");
        let of_iam = |rest| format!("arn:aws:iam::{owner}:{rest}");
        match action {
            _ if arn != "*" => arn,
            "s3:ListAllMyBuckets" => [S3_ARN, "*"].concat(),
            "dynamodb:ListStreams" => of_tables("table/*/stream/*"),
            "dynamodb:ListBackups" | "dynamodb:DescribeBackup" => of_tables("table/*/backup/*"),
            _ if action.starts_with("dynamodb:") => of_tables("table/*"),
            "iam:ListInstanceProfiles" | "iam:GetInstanceProfile" => of_iam("instance-profile/"),
            "iam:ListSAMLProviders" => of_iam("saml-provider/"),
            "iam:ListServerCertificates" => of_iam("server-certificate/"),
            "iam:ListVirtualMFADevices" => of_iam("mfa/"),
            _ => arn,
        }
    }

    fn owner_tenant(&self) -> Option<&TenantState> {
        self.other_owner.as_deref().or(self.caller_tenant.as_deref())
    }
}

impl Gate {
    /// Reads the caller's tenant and one record of the resource together.
    pub(super) async fn look_up(
        &self,
        caller: Caller<'_>,
        resource: Option<&Key>,
    ) -> Result<(Option<Arc<TenantState>>, Option<Versioned>, ReadFloor), KvError> {
        let unknown = ReadFloor::default();
        match (caller.principal(), resource) {
            (None, None) => Ok((None, None, unknown)),
            (Some(caller), None) => {
                Ok((Some(self.read_tenant(caller.account, unknown).await?), None, unknown))
            }
            (None, Some(resource)) => {
                let keys = std::slice::from_ref(resource);
                let (mut found, floor) = self.kv.multi_get_from(keys, unknown).await?;
                Ok((None, found.pop().flatten(), floor))
            }
            (Some(caller), Some(resource)) => {
                let keys = [account::record_key(caller.account)?, resource.clone()];
                let (found, floor) = self.kv.multi_get_from(&keys, unknown).await?;
                let mut found = found.into_iter();
                let tenant = self.cache.tenant(caller.account, &keys[0], found.next().flatten())?;
                Ok((Some(tenant), found.next().flatten(), floor))
            }
        }
    }

    #[runtime::boxed]
    async fn read_tenant(
        &self,
        id: AccountId,
        floor: ReadFloor,
    ) -> Result<Arc<TenantState>, KvError> {
        let key = account::record_key(id)?;
        let found = RequestReader::new(&*self.kv, floor).get(&key).await?;
        self.cache.tenant(id, &key, found)
    }

    /// The case of a resource of `owner` that has no policy.
    #[runtime::boxed]
    pub(super) async fn case<'a>(
        &'a self,
        caller: Caller<'a>,
        caller_tenant: Option<Arc<TenantState>>,
        owner: AccountId,
    ) -> Result<Case, KvError> {
        self.case_from(caller, caller_tenant, owner, ReadFloor::default()).await
    }

    /// The same after a look-up that has given a floor.
    #[runtime::boxed]
    async fn case_from<'a>(
        &'a self,
        caller: Caller<'a>,
        caller_tenant: Option<Arc<TenantState>>,
        owner: AccountId,
        floor: ReadFloor,
    ) -> Result<Case, KvError> {
        let revision = caller_tenant.as_ref().and_then(|tenant| tenant.revision);
        let grants = self.grants(caller, revision).await?;
        let is_own = caller.principal().is_some_and(|principal| principal.account == owner);
        let other_owner = if is_own { None } else { Some(self.read_tenant(owner, floor).await?) };
        let read_at = grants.as_ref().and_then(|grants| grants.read_at);
        // Only a bucket has ACLs and a public access block.
        let sharing = BucketSharing {
            ownership: ObjectOwnership::BucketOwnerEnforced,
            block: PublicAccessBlock::default(),
        };
        Ok(Case {
            grants,
            caller_tenant,
            other_owner,
            owner,
            rules: None,
            sharing,
            table_arn: String::new(),
            region: self.region.clone(),
            steps: StepCounter::default(),
            floor,
            has_newer_part: read_at.is_some() && read_at != revision,
        })
    }

    /// The rules at the revision of `read` or a later one, and the revision of the directory entry that they belong to.
    async fn bucket_rules(
        &self,
        name: &BucketName,
        entry: &BucketEntry,
        read: &Versioned,
    ) -> Result<(Revision, Arc<ResourceRules>), Refusal> {
        let cached = self.cache.buckets.get(&entry.id);
        if let Some(cached) = cached.filter(|(revision, _)| *revision == read.revision) {
            return Ok(cached);
        }
        let keys = [directory::name_key(name)?, sharing::bucket_key(entry.id)?];
        let mut found = self.kv.multi_get(&keys).await?.into_iter();
        let (current, access) = (found.next().flatten(), found.next().flatten());
        let current = current.ok_or(Refusal::NoSuchBucket)?;
        let current_entry: BucketEntry = control::decode(&keys[0], &current.value)?;
        if current_entry.id != entry.id {
            return Err(Refusal::NoSuchBucket);
        }
        let stored = access.as_ref().map(|access| &access.value[..]);
        let rules = Arc::new(ResourceRules::of_bucket(name, stored));
        let text_bytes = stored.map_or(0, <[u8]>::len);
        self.cache.buckets.insert(entry.id, (current.revision, rules.clone()), text_bytes);
        Ok((current.revision, rules))
    }
}
