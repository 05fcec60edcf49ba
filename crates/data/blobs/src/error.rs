//! The failures of moving bytes: from a client, to the drives and back.

/// Why a body could not be read from the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    /// Fewer bytes than declared, or the connection ended.
    #[error("the body ended before the declared length")]
    Incomplete,
    /// More bytes than declared.
    #[error("the body is longer than declared")]
    TooLong,
    /// The face refused a byte range of it: a broken chunk signature, a wrong payload hash, bad framing. The
    /// string is a code of the face's own, which it gets back unchanged.
    #[error("the body was refused: {0}")]
    Refused(String),
}

/// Why stored bytes could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// Fewer than `k` shards of a blob can be read just now; some of the drives may come back.
    #[error("too few drives are reachable to read this object")]
    Unavailable,
    /// Fewer than `k` shards of a blob verify, with every drive there.
    #[error("this object is damaged beyond repair")]
    Corrupt,
    /// This process holds as many bytes in memory as it may; nothing was read. (The face answers SlowDown.)
    #[error("too many bytes are under way in this process")]
    Busy,
}

/// Why bytes could not be stored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// Fewer drives are up than the promise needs.
    #[error("too few drives are available to store this safely")]
    TooFewDrives,
    /// The drives that are up are above their watermark.
    #[error("the drives are full")]
    Full,
    /// This process holds as many bytes in memory as it may; nothing of the body was read. (The face answers
    /// SlowDown.)
    #[error("too many bytes are under way in this process")]
    Busy,
    /// The body could not be read.
    #[error(transparent)]
    Body(#[from] BodyError),
}
