//! Why an operation on a table failed, in the words of AWS where it has some.

use std::sync::Arc;

use kv::{InvalidKey, KvError};
use tenancy::metering::QuotaExceeded;
use types::ErrorKind;

use crate::codec::DamagedItem;
use crate::definition::KeyError;
use crate::expression::{KeyConditionError, UpdateError};
use crate::spec::DefinitionError;
use crate::throughput::Throttled;
use crate::value::Item;

/// What can go wrong with everything.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Failure {
    /// There is no such table.
    #[error("Requested resource not found")]
    NoTable,
    /// The store did not do it, or nobody can say whether it did.
    #[error(transparent)]
    Kv(Arc<KvError>),
    /// The keys of the tenant, or those that something was sealed under, are not at hand.
    #[error("the keys of the tenant's data are not at hand")]
    NoKeys,
    /// What is stored does not verify, or is no item.
    #[error("a stored item is damaged")]
    Damaged,
    /// More was asked for than the table has throughput.
    #[error(transparent)]
    Throttled(#[from] Throttled),
    /// The write would exceed the quota of the table's owner.
    #[error(transparent)]
    Quota(#[from] QuotaExceeded),
    /// Others changed the same again and again.
    #[error("others change the same item or table again and again: try again")]
    Contended,
    /// The table's mark refuses writes. The gate usually refuses first, and names the primary.
    #[error(
        "nothing was written: this site is not the primary at present, or the table was recovered only for reading"
    )]
    ReadOnly,
}

impl Failure {
    /// Whether the same may succeed in a moment.
    pub fn is_passing(&self) -> bool {
        matches!(self.kind(), ErrorKind::Unavailable | ErrorKind::Conflict | ErrorKind::Unknown)
    }

    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NoTable => ErrorKind::NotFound,
            Self::Kv(error) => error.kind(),
            Self::NoKeys | Self::Throttled(_) | Self::Contended | Self::ReadOnly => {
                ErrorKind::Unavailable
            }
            Self::Quota(_) => ErrorKind::Denied,
            Self::Damaged => ErrorKind::Corrupt,
        }
    }
}

impl From<KvError> for Failure {
    fn from(error: KvError) -> Self {
        Self::Kv(Arc::new(error))
    }
}

/// Lets an operation's error end a `kv::transact`.
macro_rules! from_contended {
    ($($error:ty),*) => {$(
        impl From<kv::Contended> for $error {
            fn from(_: kv::Contended) -> Self {
                Failure::Contended.into()
            }
        }
    )*};
}

from_contended!(
    Failure,
    CreateError,
    DeleteError,
    UpdateTableError,
    WriteError,
    TransactError,
    ReadError,
    SiteError
);

impl From<InvalidKey> for Failure {
    fn from(_: InvalidKey) -> Self {
        Self::Damaged
    }
}

impl From<DamagedItem> for Failure {
    fn from(_: DamagedItem) -> Self {
        Self::Damaged
    }
}

impl From<keys::OpenError> for Failure {
    fn from(error: keys::OpenError) -> Self {
        match error {
            keys::OpenError::OtherKey => Self::NoKeys,
            keys::OpenError::Damaged => Self::Damaged,
        }
    }
}

/// Why the tables of a paired site were not changed, or not completely.
#[derive(Clone, Debug, thiserror::Error)]
pub enum SiteError {
    /// Another call or another leader came first.
    #[error("the state of this site's tables has changed meanwhile")]
    Superseded,
    /// The standby cannot apply the primary's log, and needs a fresh copy.
    #[error("the standby's tables do not fit the primary's log: {0}")]
    Diverged(&'static str),
    /// The table was recovered or discarded meanwhile.
    #[error("this table is not kept here")]
    NotKept,
    /// The name for a recovered table is taken.
    #[error("the tenant has a table {0} already: choose another name with --as")]
    Exists(types::TableName),
    /// Anything else.
    #[error(transparent)]
    Failure(#[from] Failure),
}

impl SiteError {
    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Superseded | Self::Diverged(_) => ErrorKind::Unavailable,
            Self::NotKept => ErrorKind::NotFound,
            Self::Exists(_) => ErrorKind::Conflict,
            Self::Failure(failure) => failure.kind(),
        }
    }
}

impl From<KvError> for SiteError {
    fn from(error: KvError) -> Self {
        Failure::from(error).into()
    }
}

impl From<InvalidKey> for SiteError {
    fn from(error: InvalidKey) -> Self {
        Failure::from(error).into()
    }
}

/// Why a table was not made.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CreateError {
    /// It cannot be like that.
    #[error(transparent)]
    Definition(#[from] DefinitionError),
    /// There is one of that name.
    #[error("Table already exists: {0}")]
    Exists(types::TableName),
    /// Anything else.
    #[error(transparent)]
    Failure(#[from] Failure),
}

/// Why a table was not removed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum DeleteError {
    /// It is not to be removed.
    #[error(
        "Resource cannot be deleted as it is currently protected against deletion. Disable deletion protection first."
    )]
    Protected,
    /// A cut of it is being read.
    #[error(
        "The table is being backed up, exported or restored from. Try again when that has ended."
    )]
    InUse,
    /// It has point-in-time recovery, and so gets a last backup.
    #[error(
        "The table has point-in-time recovery. Turn that off, or delete it with DynamoDB's DeleteTable, which backs it up."
    )]
    NeedsBackup,
    /// Anything else.
    #[error(transparent)]
    Failure(#[from] Failure),
}

/// Why a table was not changed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum UpdateTableError {
    /// It is as it is to be.
    #[error(
        "The provisioned throughput for the table will not change. The requested value equals the current value. Current ReadCapacityUnits provisioned for the table: {reads}. Requested ReadCapacityUnits: {reads}. Current WriteCapacityUnits provisioned for the table: {writes}. Requested WriteCapacityUnits: {writes}."
    )]
    SameThroughput {
        /// What it may read, in units a second.
        reads: u64,
        /// What it may write.
        writes: u64,
    },
    /// Its throughput is bounded otherwise.
    #[error(
        "One or more parameter values were invalid: OnDemandThroughput cannot be specified when BillingMode is PROVISIONED"
    )]
    NotOnDemand,
    /// There is no such index.
    #[error("Requested resource not found: Index: {0} not found")]
    NoIndex(String),
    /// An index cannot be like that.
    #[error(transparent)]
    Definition(#[from] DefinitionError),
    /// One index after the other.
    #[error(
        "Subscriber limit exceeded: Only 1 online index can be created or deleted simultaneously per table"
    )]
    Busy,
    /// Its items go by themselves already.
    #[error("TimeToLive is already enabled")]
    GoesAlready,
    /// Expiry is enabled with another attribute.
    #[error("TimeToLive is active on a different AttributeName: current AttributeName is {0}")]
    OtherExpiry(String),
    /// They do not.
    #[error("TimeToLive is already disabled")]
    StaysAnyway,
    /// It has a stream.
    #[error("Table already has an enabled stream")]
    HasStream,
    /// It has none.
    #[error("Table has no stream to disable")]
    HasNoStream,
    /// Each that began of late can still be read.
    #[error("Table has had {max} streams within a day: another one can begin when the oldest is forgotten", max = crate::settings::STREAMS_MAX)]
    TooManyStreams,
    /// It would have more than are allowed.
    #[error("One or more parameter values were invalid: a table has at most {max} tags", max = crate::settings::TAGS_MAX)]
    TooManyTags,
    /// Anything else.
    #[error(transparent)]
    Failure(#[from] Failure),
}

/// Why an item was not written.
#[derive(Clone, Debug, thiserror::Error)]
pub enum WriteError {
    /// It, or its key, does not fit the table.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// It has a value that no item can have.
    #[error(transparent)]
    Value(#[from] crate::value::ValueError),
    /// It is over 400 KB.
    #[error("Item size has exceeded the maximum allowed size")]
    TooLarge,
    /// A key attribute is to be changed.
    #[error(
        "One or more parameter values were invalid: Cannot update attribute {0}. This attribute is part of the key"
    )]
    ChangesKey(String),
    /// It cannot be changed like that.
    #[error(transparent)]
    Update(#[from] UpdateError),
    /// Of several writes, two are of one item.
    #[error("Provided list of item keys contains duplicates")]
    Duplicates,
    /// A statement does not say which item it changes.
    #[error("Where clause does not contain a mandatory equality on all key attributes")]
    NoKey,
    /// There is an item with this key already.
    #[error("Duplicate primary key exists in table")]
    Exists,
    /// The condition does not hold for the item that is there.
    #[error("The conditional request failed")]
    Condition(Option<Arc<Item>>),
    /// Anything else.
    #[error(transparent)]
    Failure(#[from] Failure),
}

/// Why a transaction was not made.
#[derive(Clone, Debug, thiserror::Error)]
pub enum TransactError {
    /// What is in the way, for each of its parts; `None` for those that could be.
    #[error("Transaction cancelled, please refer cancellation reasons for specific reasons")]
    Cancelled(Vec<Option<WriteError>>),
    /// A part could be done to no table.
    #[error(transparent)]
    Malformed(WriteError),
    /// A statement that reads one item does not say which, or says more. It is the one of this number, from 0 on.
    #[error(
        "Validation failed in TransactStatements[{0}]: Select statements within ExecuteTransaction must specify the primary key in the where clause."
    )]
    NoKey(usize),
    /// One that tests an item has nothing to test, or does not say which item.
    #[error(
        "Validation failed in TransactStatements[{0}]: EXISTS() must contain a single item read with additional condition"
    )]
    NoTest(usize),
    /// Two parts are of one item.
    #[error("Transaction request cannot include multiple operations on one item")]
    Duplicates,
    /// Over 4 MB.
    #[error(
        "Collection size of all items in the transaction has exceeded the maximum allowed size of 4 MB"
    )]
    TooLarge,
    /// More than is committed at once.
    #[error("A transaction of so many items, or of so large ones, is not implemented")]
    TooMuch,
    /// The client's token was used for something else.
    #[error("The client token was used within the last ten minutes, with other parameters")]
    OtherRequest,
    /// Anything else.
    #[error(transparent)]
    Failure(#[from] Failure),
}

impl From<KvError> for TransactError {
    fn from(error: KvError) -> Self {
        Failure::from(error).into()
    }
}

/// Why no changes were read.
#[derive(Clone, Debug, thiserror::Error)]
pub enum StreamError {
    /// There is no such stream, or no longer.
    #[error("Requested resource not found: the stream is not there, or no longer")]
    NoStream,
    /// The stream has trimmed changes that the consumer has not read.
    #[error("The operation attempted to read past the oldest stream record in a shard.")]
    Trimmed,
    /// Anything else.
    #[error(transparent)]
    Failure(#[from] Failure),
}

/// Why nothing was read.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReadError {
    /// It is no key of the table.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// Nothing can be looked for like that.
    #[error(transparent)]
    Condition(#[from] KeyConditionError),
    /// There is no such index.
    #[error("The table does not have the specified index: {0}")]
    NoIndex(String),
    /// It is still being filled.
    #[error("Cannot read from backfilling global secondary index: {0}")]
    Filling(String),
    /// One that may be behind elsewhere is to be read as if it were not.
    #[error("Consistent reads are not supported on global secondary indexes")]
    Consistent,
    /// Whole items are wanted of an index that has parts of them.
    #[error(
        "One or more parameter values were invalid: Select type ALL_ATTRIBUTES is not supported for global secondary index {0} because its projection type is not ALL"
    )]
    NotWhole(String),
    /// The same of some attributes.
    #[error(
        "One or more parameter values were invalid: Global secondary index {index} does not project [{attributes}]"
    )]
    NotProjected {
        /// Its name.
        index: String,
        /// What it lacks.
        attributes: String,
    },
    /// Items of a known partition are to be tested for what the index lacks.
    #[error(
        "One or more parameter values were invalid: Secondary index {index} does not project one or more filter attributes: [{attributes}]"
    )]
    NotTested {
        /// Its name.
        index: String,
        /// What it lacks.
        attributes: String,
    },
    /// Statements read no index with several partition keys, or several sort keys.
    #[error(
        "PartiQL statements cannot be executed on tables with multi-attribute HASH keys or multi-attribute RANGE keys."
    )]
    SeveralKeys,
    /// Two keys are the same.
    #[error("Provided list of item keys contains duplicates")]
    Duplicates,
    /// A statement that may find one item does not say which.
    #[error(
        "Select statements within BatchExecuteStatement must specify the primary key in the where clause."
    )]
    NoKey,
    /// Only the items of one partition have an order.
    #[error("Must have WHERE clause in the statement when using ORDER BY clause.")]
    Unordered,
    /// They have one order, and its opposite.
    #[error(
        "ORDER BY clause must have the RANGE key attributes in the order of the KeySchema, all of them ASC or all of them DESC."
    )]
    OtherOrder,
    /// A key is compared with something of another kind.
    #[error(
        "One or more parameter values were invalid: Condition parameter type does not match schema type"
    )]
    OtherKind,
    /// What it is to go on behind is no key.
    #[error("The provided starting key is invalid")]
    Start,
    /// What it is to go on behind is not in what is looked through.
    #[error("The provided starting key is outside query boundaries based on provided conditions")]
    StartOutside,
    /// The start key of a query that matches one item at most.
    #[error("The provided exclusive start key is invalid")]
    StartAlone,
    /// No item after the start key can match the sort key condition.
    #[error("The provided starting key does not match the range key predicate")]
    StartUnmatched,
    /// The start key is in another partition than the query.
    #[error("The query can return at most one row and cannot be restarted")]
    StartElsewhere,
    /// A query filters on a key attribute.
    #[error(
        "Filter Expression can only contain non-primary key attributes: Primary key attribute: {0}"
    )]
    FiltersKey(String),
    /// Anything else.
    #[error(transparent)]
    Failure(#[from] Failure),
}
