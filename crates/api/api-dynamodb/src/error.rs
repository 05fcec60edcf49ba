//! Refusals, as clients read them.

use std::collections::BTreeMap;

use http::StatusCode;
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

/// The result of whatever can be refused.
pub(crate) type ApiResult<T> = Result<T, ApiError>;

/// A refusal.
#[derive(Debug)]
pub(crate) struct ApiError {
    code: Code,
    message: String,
    /// What some have beside.
    more: Members,
}

/// What is told, by names: texts, and not trees, for there may be large items among them.
#[derive(Debug, Default, Serialize)]
#[serde(transparent)]
pub(crate) struct Members(BTreeMap<&'static str, Box<RawValue>>);

impl Members {
    /// How long they are as text, in bytes.
    pub(crate) fn text_len(&self) -> usize {
        self.0.values().map(|value| value.get().len()).sum()
    }

    /// With one more.
    pub(crate) fn with(mut self, name: &'static str, value: &impl Serialize) -> Self {
        // All that is told can be written.
        self.0.extend(to_raw_value(value).ok().map(|value| (name, value)));
        self
    }
}

macro_rules! codes {
    ($($(#[$doc:meta])* $name:ident = $status:ident $text:literal;)*) => {
        /// Which refusal it is: clients look at this.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Code {
            $($(#[$doc])* $name,)*
        }

        impl Code {
            /// Its name, behind the name space that AWS has it in.
            pub(crate) fn name(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                }
            }

            fn status(self) -> StatusCode {
                match self {
                    $(Self::$name => StatusCode::$status,)*
                }
            }
        }
    };
}

codes! {
    /// The request makes no sense.
    Validation = BAD_REQUEST "com.amazon.coral.validate#ValidationException";
    /// It is no JSON, or not of this shape.
    Serialization = BAD_REQUEST "com.amazon.coral.service#SerializationException";
    /// There is no such operation.
    UnknownOperation = BAD_REQUEST "com.amazon.coral.service#UnknownOperationException";
    /// There is one, and it is not built.
    NotImplemented = NOT_IMPLEMENTED "com.amazonaws.dynamodb.v20120810#NotImplementedException";
    /// The client's token belongs to another export.
    ExportConflict = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#ExportConflictException";
    /// The client's token belongs to another import.
    ImportConflict = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#ImportConflictException";
    /// It is too long.
    TooLarge = PAYLOAD_TOO_LARGE "com.amazon.coral.service#RequestEntityTooLargeException";
    /// It is not signed.
    MissingToken = BAD_REQUEST "com.amazon.coral.service#MissingAuthenticationTokenException";
    /// Nobody has the key.
    UnknownClient = BAD_REQUEST "com.amazon.coral.service#UnrecognizedClientException";
    /// The session has ended.
    ExpiredToken = BAD_REQUEST "com.amazon.coral.service#ExpiredTokenException";
    /// What it says of its signature makes no sense.
    IncompleteSignature = BAD_REQUEST "com.amazon.coral.service#IncompleteSignatureException";
    /// The signature is wrong.
    InvalidSignature = BAD_REQUEST "com.amazon.coral.service#InvalidSignatureException";
    /// It is somebody else's.
    AccessDenied = BAD_REQUEST "com.amazon.coral.service#AccessDeniedException";
    /// There is no such table.
    NotFound = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#ResourceNotFoundException";
    /// The same, where it is told so.
    NoTable = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#TableNotFoundException";
    /// There is no such backup.
    NoBackup = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#BackupNotFoundException";
    /// The backup is being made or restored.
    BackupInUse = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#BackupInUseException";
    /// The table has no point-in-time recovery.
    NoRecovery = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#PointInTimeRecoveryUnavailableException";
    /// The table cannot be restored to this time.
    RestoreTime = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#InvalidRestoreTimeException";
    /// The table cannot be exported at this time.
    ExportTime = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#InvalidExportTimeException";
    /// The target of a restore exists.
    TableExists = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#TableAlreadyExistsException";
    /// There is no such export.
    NoExport = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#ExportNotFoundException";
    /// There is no such global table.
    NoGlobalTable = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#GlobalTableNotFoundException";
    /// There is no such import.
    NoImport = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#ImportNotFoundException";
    /// A table or stream has no policy.
    NoPolicy = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#PolicyNotFoundException";
    /// An iterator of a stream is too old.
    ExpiredIterator = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#ExpiredIteratorException";
    /// A stream has forgotten what is asked for.
    TrimmedData = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#TrimmedDataAccessException";
    /// There is one already.
    InUse = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#ResourceInUseException";
    /// One thing after the other.
    LimitExceeded = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#LimitExceededException";
    /// The condition does not hold.
    ConditionFailed = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#ConditionalCheckFailedException";
    /// A transaction was not made; why, is told of each of its parts.
    Cancelled = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#TransactionCanceledException";
    /// A token was used for something else.
    OtherRequest = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#IdempotentParameterMismatchException";
    /// What a statement makes is there already.
    Duplicate = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#DuplicateItemException";
    /// More was asked for than a table has throughput.
    Throughput = BAD_REQUEST "com.amazonaws.dynamodb.v20120810#ProvisionedThroughputExceededException";
    /// The same of a table that is billed on demand.
    Throttling = BAD_REQUEST "com.amazon.coral.availability#ThrottlingException";
    /// Too much at once, or a passing fault: clients try again.
    Unavailable = SERVICE_UNAVAILABLE "com.amazonaws.dynamodb.v20120810#ServiceUnavailable";
    /// A fault of ours.
    Internal = INTERNAL_SERVER_ERROR "com.amazonaws.dynamodb.v20120810#InternalServerError";
}

impl ApiError {
    /// With these words.
    pub(crate) fn new(code: Code, message: impl ToString) -> Self {
        Self { code, message: message.to_string(), more: Members::default() }
    }

    /// The request makes no sense.
    pub(crate) fn invalid(message: impl ToString) -> Self {
        Self::new(Code::Validation, message)
    }

    /// As PutItem, UpdateItem and DeleteItem tell what is wrong before they look at the table.
    pub(crate) fn detected(mut self) -> Self {
        self.message.insert_str(0, "1 validation error detected: ");
        self
    }

    /// With something beside.
    pub(crate) fn with(mut self, name: &'static str, value: &impl Serialize) -> Self {
        self.more = self.more.with(name, value);
        self
    }

    /// Its name as one of several statements tells it.
    pub(crate) fn statement_code(&self) -> &'static str {
        match self.code {
            Code::Validation | Code::Serialization => "ValidationError",
            Code::NotFound => "ResourceNotFound",
            Code::ConditionFailed => "ConditionalCheckFailed",
            Code::Duplicate => "DuplicateItem",
            Code::AccessDenied => "AccessDenied",
            Code::Throughput => "ProvisionedThroughputExceeded",
            Code::Throttling | Code::Unavailable => "ThrottlingError",
            _ => "InternalServerError",
        }
    }

    /// As one of several statements tells it.
    pub(crate) fn into_statement_error(self) -> Members {
        let code = self.statement_code();
        self.more.with("Code", &code).with("Message", &self.message)
    }

    pub(crate) fn into_message(self) -> String {
        self.message
    }

    /// Which it is.
    pub(crate) fn code(&self) -> Code {
        self.code
    }

    /// The status of the reply, and its body.
    pub(crate) fn into_reply(self) -> (StatusCode, Vec<u8>) {
        let body = self.more.with("__type", &self.code.name()).with("message", &self.message);
        (self.code.status(), serde_json::to_vec(&body).unwrap_or_default())
    }
}
