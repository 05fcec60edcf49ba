//! Control records: the list of their kinds, and the codec of those that are JSON.
//!
//! This is the only list. A writer makes a record's key from its kind ([`ControlKind::key`]), and a check of a store finds
//! the kind of a key ([`kind_of`]), so the check knows every record. A JSON record is an object whose field `v` is
//! [`FORMAT_VERSION`]; [`read`] and [`put`] load and store it. The crate that owns a record defines what it means.

use std::fmt::{Display, Write as _};

use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use types::Revision;

use crate::{Batch, Cursor, InvalidKey, Key, KeyRange, Kv, KvError};

/// The format version in the field `v` of a JSON record.
pub const FORMAT_VERSION: u32 = 1;
/// How this program's records begin. Such a value needs no separate pass for its version.
const CURRENT_PREFIX: &[u8] = br#"{"v":1,"#;

/// A part of a path that differs from record to record.
const ANY: &str = "*";
/// Few paths are longer, so most are built in one allocation.
const USUAL_PATH_BYTES: usize = 96;

/// One kind of control record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ControlKind {
    /// Its path, where `*` stands for a part that differs from record to record.
    path: &'static str,
    form: Form,
}

/// What the value of a record looks like.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Json,
    Digits,
    Empty,
    /// A version byte, then bytes that only the owner reads.
    Binary,
}

macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident: $path:literal, $form:ident;)*) => {
        $($(#[$doc])* pub const $name: ControlKind = ControlKind { path: $path, form: Form::$form };)*
        /// All kinds.
        pub const ALL: &[ControlKind] = &[$($name),*];
    };
}

kinds! {
    /// A key that a person made for programs.
    ACCESS_KEY: "/access-keys/*", Json;
    /// The last use of an access key.
    ACCESS_KEY_USE: "/access-key-uses/*", Json;
    /// A summary of reads: by part and subject.
    ACCESS_PATTERN: "/access-patterns/*/*", Json;
    /// The root account that a standby has taken over from its primary. The watch on access keys covers this path.
    ADOPTED_ROOT: "/access-keys-root", Json;
    /// The key that signs the certificates of nodes.
    AUTHORITY: "/authority", Json;
    /// A replica write that a Deny of an ordinary action has refused: by bucket name.
    BLOCKED_REPLICA: "/blocked-replicas/*", Json;
    /// The directory of buckets, by name.
    BUCKET: "/buckets/*", Json;
    /// The policy, ACL, ownership and public access block of a bucket.
    BUCKET_ACCESS: "/bucket-access/*", Json;
    /// The wrapped keys that wrap the data keys of a bucket.
    BUCKET_KEYS: "/bucket-keys/*", Json;
    /// A storage class.
    CLASS: "/classes/*", Json;
    /// The mark of a machine's next orderly stop.
    CLEAN_STOP: "/stops/*", Json;
    /// What a cluster is.
    CLUSTER: "/cluster", Json;
    /// The switch of orphan collection.
    COLLECTION: "/collection", Json;
    /// A queue that was deleted and still has messages.
    DROPPED_QUEUE: "/dropped-queues/*", Json;
    /// A table that was deleted and still has records.
    DROPPED_TABLE: "/dropped-tables/*", Empty;
    /// The switch of default encryption.
    ENCRYPTION: "/encryption", Json;
    /// A login of the console that was signed out: by its expiry and key.
    ENDED_LOGIN: "/ended-logins/*/*", Json;
    /// The proof that a [forgotten](crate::forgotten) writer session has ended.
    ENDED_SESSION: "/ended-sessions/*", Empty;
    /// A webhook or a NATS subject that takes events: by account and name.
    EVENT_TARGET: "/event-targets/*/*", Json;
    /// A feed and its consumers.
    FEED: "/feeds/*", Json;
    /// The progress of a consumer: by feed and name.
    FEED_CONSUMER: "/feed-consumers/*/*", Json;
    /// Rises with each restore of the metadata.
    FEED_EPOCH: "/feed-epoch", Json;
    /// Changes with the record of any feed.
    FEED_NEWS: "/feed-news", Empty;
    /// A function on objects: by account and name.
    FUNCTION: "/functions/*/*", Json;
    /// The bytes that holds keep from collection.
    HELD_BYTES: "/held-bytes", Json;
    /// What holds collection back.
    HOLD: "/holds/*", Json;
    /// A user, group, role, managed policy or OIDC provider: by account, kind and id.
    IDENTITY: "/identities/*/*/*", Json;
    /// The identity that has a name: by account, kind and name.
    IDENTITY_NAME: "/identity-names/*/*/*", Json;
    /// An identity that an import has brought, even if it was removed since: by account, kind and name.
    IMPORTED_IDENTITY: "/imported-identities/*/*/*", Json;
    /// An inventory of a bucket, and its last run: by bucket and name.
    INVENTORY: "/inventories/*/*", Json;
    /// A piece of long, resumable work.
    JOB: "/jobs/*", Json;
    /// A bucket that a site has set aside: by its id.
    KEPT_BUCKET: "/kept-buckets/*", Json;
    /// A table that a site has set aside: by its id.
    KEPT_TABLE: "/kept-tables/*", Json;
    /// The replacement of a tenant's keys.
    KEY_ROTATION: "/key-rotations/*", Json;
    /// Which keys the keyring must have.
    KEYRING: "/keyring", Json;
    /// The keys in the operator's copy of the keyring.
    KEYRING_COPY: "/keyring-copy", Json;
    /// Whether the keyring is split into shares, and among which holders.
    KEYRING_SHARES: "/keyring-shares", Json;
    /// The last backup of the metadata, and the deadline of the next.
    LAST_BACKUP: "/last-backup", Json;
    /// The drives of a cluster.
    LAYOUT: "/layout", Json;
    /// Changes whenever the holder of a lease renews it.
    LEASE_BEAT: "/leases/*/beat", Empty;
    /// The process that has a lease.
    LEASE_HOLDER: "/leases/*/holder", Json;
    /// The progress of the lifecycle rules of a bucket.
    LIFECYCLE_SCAN: "/lifecycle-scans/*", Json;
    /// Where the records of this store were moved to.
    MOVED: "/moved", Json;
    /// The store from which the records of several machines were moved here.
    MOVED_FROM: "/moved-from", Json;
    /// A key that a tenant names in requests for encryption.
    NAMED_KEY: "/tenants/*/named-keys/*", Json;
    /// A machine.
    NODE: "/nodes/*", Json;
    /// An operator's choice whether the S3 address serves DynamoDB.
    ONE_ADDRESS: "/one-address", Json;
    /// An identity that operates the cluster in the console: by account and id.
    OPERATOR: "/operators/*/*", Json;
    /// What the slow reads of a process keep from collection: by its writer session.
    PINS: "/pins/*", Json;
    /// The price book.
    PRICES: "/prices", Json;
    /// A queue of events: by account and name.
    QUEUE: "/queues/*/*", Json;
    /// The tasks that send the dead letters of a queue back: by the queue's id.
    QUEUE_MOVES: "/queue-moves/*", Json;
    /// The quota and rate limits of a tenant.
    QUOTA: "/quotas/*", Json;
    /// How far blobs are moved to where the layout wants them.
    REBALANCE: "/rebalance", Json;
    /// Tells the machines of new repair tasks.
    REPAIR_NEWS: "/repairs", Json;
    /// A bucket on another server that takes replicas: by source bucket and name.
    REPLICATION_TARGET: "/replication-targets/*/*", Json;
    /// A report, its sink and its cursor.
    REPORT: "/reports/*", Json;
    /// A restore of an archived version that has work left.
    RESTORE: "/restores/*", Json;
    /// The time against which retentions end.
    RETENTION_CLOCK: "/retention-clock", Json;
    /// The end of the role sessions that a disabled user had opened: by its id.
    REVOKED_SESSIONS: "/revoked-sessions/*", Json;
    /// The progress of the rewriting of objects whose keys a theft has exposed.
    REWRITE_SCAN: "/rewrite", Json;
    /// How far the scrub of a drive is.
    SCRUB: "/scrub/*", Json;
    /// The progress of the sealing of old objects.
    SEALING_SCAN: "/sealing", Json;
    /// The digests of the set-up files that were applied.
    SETUP_HISTORY: "/setup-history", Json;
    /// The machines that share repair and collection.
    SHARES: "/shares", Json;
    /// This cluster's role in a pair of sites.
    SITE: "/site", Json;
    /// How far buckets have followed to the standby: by purpose and subject.
    SITE_BUCKETS: "/site-buckets/*/*", Json;
    /// What a site remembers of the other, such as the last heartbeat: by name.
    SITE_STATE: "/site-state/*", Json;
    /// What the tables of a paired site do, and how far they have followed.
    SITE_TABLES: "/site-tables", Json;
    /// How far tenants have followed to the standby: by purpose and subject.
    SITE_TENANTS: "/site-tenants/*/*", Json;
    /// A fork that is being filled, or deleted snapshots whose objects are being freed: by bucket.
    SNAPSHOT_WORK: "/snapshot-work/*", Json;
    /// The uses of raw space, and their history.
    SPACE: "/space", Json;
    /// The last wish for a sweep.
    SWEEP: "/sweep", Json;
    /// The position of the current sweep, or the end of the last.
    SWEEP_PASS: "/sweep-pass", Json;
    /// A table.
    TABLE: "/tenants/*/tables/*", Json;
    /// Work that waits for an index or a stream of a table.
    TABLE_JOB: "/table-indexes/*/*", Json;
    /// A table that logs its changes for recovery, or has such a log left: by its id.
    TABLE_LOG: "/table-logs/*", Json;
    /// The name of the bucket that holds a tenant's backups of tables.
    TABLE_STORE: "/table-stores/*", Json;
    /// A backup, restore, export or import of a table: by account and id.
    TABLE_TRANSFER: "/table-transfers/*/*", Json;
    /// Marks a transfer that has steps left: by account and id.
    TABLE_WORK: "/table-work/*/*", Empty;
    /// The resource policy of a table: by account and table.
    TABLE_POLICY: "/table-policies/*/*", Json;
    /// An account.
    TENANT: "/tenants/*", Json;
    /// The directory of buckets, by owner.
    TENANT_BUCKET: "/tenants/*/buckets/*", Json;
    /// The wrapped keys that a tenant's data is sealed under.
    TENANT_KEYS: "/tenants/*/keys", Json;
    /// The account that has a name.
    TENANT_NAME: "/tenant-names/*", Digits;
    /// A token that lets a machine join.
    JOIN_TOKEN: "/tokens/*", Json;
    /// Marks in a store that is being copied how far its changes were read.
    TRANSFER: "/transfer/*", Json;
    /// The hours of usage that are closed.
    USAGE: "/usage", Json;
    /// Counted usage: by part, period and subject.
    USAGE_HISTORY: "/usage-history/*/*/*", Binary;
    /// The version of formats and messages that a cluster uses.
    VERSION: "/version", Json;
}

impl ControlKind {
    /// The key of a record of this kind; `parts` take the places that differ, in their order.
    ///
    /// # Errors
    /// [`InvalidKey`] when there are more or fewer parts than places, when one is empty or has a `/`, and when the key is
    /// too long.
    pub fn key(&self, parts: &[&dyn Display]) -> Result<Key, InvalidKey> {
        let (path, missing) = self.fill(parts)?;
        if missing { Err(InvalidKey) } else { Key::control(&path) }
    }

    /// What the keys of all records of this kind begin with that have these first `parts`: up to the next place that
    /// differs. Records of other kinds may begin with it, too.
    ///
    /// # Errors
    /// As [`Self::key`], but for missing parts.
    pub fn prefix(&self, parts: &[&dyn Display]) -> Result<Key, InvalidKey> {
        Key::control(&self.fill(parts)?.0)
    }

    /// The path up to the first place without a part, and whether there is one.
    fn fill(&self, parts: &[&dyn Display]) -> Result<(String, bool), InvalidKey> {
        let (mut path, mut parts) = (String::with_capacity(USUAL_PATH_BYTES), parts.iter());
        for piece in self.path.split('/').skip(1) {
            path.push('/');
            if piece != ANY {
                path.push_str(piece);
                continue;
            }
            let Some(part) = parts.next() else { return Ok((path, true)) };
            let start = path.len();
            write!(path, "{part}").map_err(|_| InvalidKey)?;
            if path.len() == start || path[start..].contains('/') {
                return Err(InvalidKey);
            }
        }
        if parts.next().is_some() { Err(InvalidKey) } else { Ok((path, false)) }
    }

    /// Whether a value has the form of this kind.
    pub fn has_form(&self, value: &[u8]) -> bool {
        match self.form {
            Form::Json => serde_json::from_slice::<IgnoredAny>(value).is_ok(),
            Form::Digits => !value.is_empty() && value.iter().all(u8::is_ascii_digit),
            Form::Binary => !value.is_empty(),
            Form::Empty => value.is_empty(),
        }
    }

    fn is_at(&self, path: &str) -> bool {
        let (mut pieces, mut parts) = (self.path.split('/'), path.split('/'));
        loop {
            match (pieces.next(), parts.next()) {
                (None, None) => return true,
                (Some(ANY), Some(part)) if !part.is_empty() => {}
                (Some(piece), Some(part)) if piece == part => {}
                _ => return false,
            }
        }
    }
}

/// The kind of the control record at `key`; `None` when this program knows none.
pub fn kind_of(key: &Key) -> Option<ControlKind> {
    let path = std::str::from_utf8(key.as_bytes()).ok()?;
    ALL.iter().find(|kind| kind.is_at(path)).copied()
}

/// Whether `key` is of a kind that requests read or guard, and that rarely changes. A sliced store changes such a record under
/// the heads of all slices, so each process can cache it. The list is a stored format: all processes must have the same.
pub fn is_shared(key: &Key) -> bool {
    const SHARED: [ControlKind; 14] = [
        TENANT,
        TABLE,
        BUCKET,
        BUCKET_ACCESS,
        TABLE_POLICY,
        IDENTITY,
        IDENTITY_NAME,
        TENANT_KEYS,
        BUCKET_KEYS,
        NAMED_KEY,
        QUEUE,
        CLASS,
        ENCRYPTION,
        VERSION,
    ];
    let path = key.as_bytes().starts_with(b"/").then(|| std::str::from_utf8(key.as_bytes()));
    matches!(path, Some(Ok(path)) if SHARED.iter().any(|kind| kind.is_at(path)))
}

/// Reads a JSON record and its revision.
///
/// # Errors
/// Those of the store and of [`decode`].
pub async fn read<T: DeserializeOwned>(
    kv: &dyn Kv,
    key: &Key,
) -> Result<Option<(T, Revision)>, KvError> {
    let found = kv.get(key).await?;
    found.map(|found| Ok((decode(key, &found.value)?, found.revision))).transpose()
}

/// Reads all records below a kind's prefix, in key order. No other kind may lie below that prefix.
///
/// # Errors
/// As [`read`].
pub async fn read_all<T: DeserializeOwned>(
    kv: &dyn Kv,
    kind: ControlKind,
) -> Result<Vec<(T, Revision)>, KvError> {
    let range = KeyRange::prefix(&kind.prefix(&[])?);
    let (mut cursor, mut records) = (Cursor::live(kv, range).page_entries(usize::MAX), Vec::new());
    while let Some(entry) = cursor.next().await? {
        records.push((decode(&entry.key, &entry.value)?, entry.revision));
    }
    Ok(records)
}

/// Adds a JSON record to `batch`, with the guard that `key` still has the revision that was `read` (`None`: is absent).
///
/// # Errors
/// As [`encode`].
pub fn put(
    batch: &mut Batch,
    key: Key,
    read: Option<Revision>,
    record: &impl Serialize,
) -> Result<(), KvError> {
    let value = encode(record)?;
    batch.unchanged(key.clone(), read).put(key, value);
    Ok(())
}

/// The stored form of a JSON record.
///
/// # Errors
/// [`KvError::Corrupt`] when the type has no JSON form, which is a bug.
pub fn encode(record: &impl Serialize) -> Result<Vec<u8>, KvError> {
    serde_json::to_vec(record)
        .map_err(|error| KvError::Corrupt(format!("a control record cannot be written: {error}")))
}

/// Decodes the JSON record that is stored at `key`. An error never quotes the value, which may hold a secret.
///
/// # Errors
/// [`KvError::Corrupt`] when it is damaged or has another format version: a retry cannot help with either.
pub fn decode<T: DeserializeOwned>(key: &Key, value: &[u8]) -> Result<T, KvError> {
    let path = key.as_bytes().escape_ascii();
    from_json(value).map_err(|error| match error {
        Unreadable::Damaged { byte } => {
            KvError::Corrupt(format!("record {path} is damaged at byte {byte}"))
        }
        Unreadable::Version(v) => KvError::Corrupt(format!(
            "record {path} has version {v}, and this program reads only version {FORMAT_VERSION}"
        )),
    })
}

/// [`decode`] for callers with an error of their own: `None` when the record is damaged or has another format version.
pub fn parse<T: DeserializeOwned>(value: &[u8]) -> Option<T> {
    from_json(value).ok()
}

/// The format version of a JSON record, if a newer release wrote it.
pub fn newer_version(value: &[u8]) -> Option<u32> {
    match from_json::<IgnoredAny>(value) {
        Err(Unreadable::Version(v)) if v > FORMAT_VERSION => Some(v),
        _ => None,
    }
}

enum Unreadable {
    Damaged { byte: usize },
    Version(u32),
}

fn from_json<T: DeserializeOwned>(value: &[u8]) -> Result<T, Unreadable> {
    #[derive(Deserialize)]
    struct Header {
        v: u32,
    }
    let damaged = |error: serde_json::Error| Unreadable::Damaged { byte: error.column() };
    if !value.starts_with(CURRENT_PREFIX) {
        let Header { v } = serde_json::from_slice(value).map_err(damaged)?;
        if v != FORMAT_VERSION {
            return Err(Unreadable::Version(v));
        }
    }
    serde_json::from_slice(value).map_err(damaged)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(key: Result<Key, InvalidKey>) -> Option<String> {
        key.ok().map(|key| String::from_utf8_lossy(key.as_bytes()).into_owned())
    }

    #[test]
    fn each_key_is_of_the_kind_that_made_it_alone() {
        for kind in ALL {
            let places = kind.path.matches(ANY).count();
            let parts: Vec<&dyn Display> = vec![&7; places];
            let key = kind.key(&parts).expect("a key");
            assert_eq!(kind_of(&key), Some(*kind));
            let all = ALL.iter().filter(|other| other.is_at(&kind.path.replace(ANY, "7")));
            assert_eq!(all.count(), 1, "{}", kind.path);
            assert!(kind.key(&vec![&7 as &dyn Display; places + 1]).is_err());
        }
        for unknown in ["/", "/holds", "/holds/", "/holds/1/2", "/leases/x/other", "/clusters"] {
            assert_eq!(kind_of(&Key::control(unknown).expect("a key")), None, "{unknown}");
        }
    }

    #[test]
    fn a_json_record_decodes_only_in_the_current_version() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Sample {
            v: u32,
            count: u8,
        }
        let (key, sample) =
            (SWEEP.key(&[]).expect("a key"), Sample { v: FORMAT_VERSION, count: 7 });
        let stored = encode(&sample).expect("JSON");
        assert_eq!(stored, br#"{"v":1,"count":7}"#);
        assert!(stored.starts_with(CURRENT_PREFIX));
        assert_eq!(parse(&stored).as_ref(), Some(&sample));
        assert_eq!(parse(br#"{"count":7, "v":1}"#), Some(sample));
        let error = |text: &str| decode::<Sample>(&key, text.as_bytes()).expect_err("refused");
        for (other, newer) in [
            (r#"{"v":2}"#, Some(2)),
            (r#"{"v":12,"count":7}"#, Some(12)),
            (r#"{"v":0,"count":7}"#, None),
        ] {
            assert!(
                matches!(error(other), KvError::Corrupt(why) if why.contains("version")),
                "{other}"
            );
            assert_eq!(newer_version(other.as_bytes()), newer);
        }
        assert_eq!(newer_version(&stored), None);
        for damaged in ["", "{}", r#"{"v":1,"v":2,"count":7}"#, r#"{"v":1,"count":"secret"}"#] {
            let is_discreet = |why: &str| why.contains("/sweep") && !why.contains("secret");
            assert!(
                matches!(error(damaged), KvError::Corrupt(why) if is_discreet(&why)),
                "{damaged}"
            );
        }
    }

    #[test]
    fn a_part_is_one_part() {
        assert_eq!(text(TABLE.key(&[&42, &"Music"])).as_deref(), Some("/tenants/42/tables/Music"));
        assert_eq!(text(TABLE.prefix(&[&42])).as_deref(), Some("/tenants/42/tables/"));
        assert_eq!(text(TABLE.prefix(&[])).as_deref(), Some("/tenants/"));
        for part in ["", "a/b"] {
            assert_eq!(text(HOLD.key(&[&part])), None);
        }
        assert_eq!(text(TABLE.key(&[&42])), None);
    }

    #[test]
    fn values_have_the_form_of_their_kind() {
        for (kind, good, bad) in [
            (HOLD, "{\"v\":1}", "{"),
            (TENANT_NAME, "000000000042", "acme"),
            (LEASE_BEAT, "", "{}"),
        ] {
            assert!(kind.has_form(good.as_bytes()) && !kind.has_form(bad.as_bytes()), "{kind:?}");
        }
    }
}
