//! The paths of the product that only faults reach, and the lines of the log that prove each.

pub(crate) struct RarePath {
    pub(crate) name: &'static str,
    /// A part of a line of the log.
    pub(crate) sign: &'static str,
}

const fn path(name: &'static str, sign: &'static str) -> RarePath {
    RarePath { name, sign }
}

pub(crate) const REENCODING: &str = "a blob is encoded again";

#[rustfmt::skip]
pub(crate) const RARE_PATHS: &[RarePath] = &[
    path(REENCODING, "a blob was encoded again"),
    path("a blob is written again for fewer drives", "it is written again for those that are left"),
    path("a commit has an unknown outcome", "the outcome of a batch is unknown"),
    path("a commit's outcome stays unknown after all repetitions", "the outcome of a commit is not known"),
    path("a commit is in doubt, and is proposed again", "a proposal is in doubt"),
    path("a connection is closed because it is silent", "a silent connection is closed"),
    path("a drive becomes suspect", "the drive is suspect"),
    path("a drive is refilled", "a drive has all its shards again"),
    path("a follower gets a snapshot", "gets a snapshot"),
    path("a leader with a hanging disk hands over", "the disk of the leader hangs"),
    path("a machine keeps only the newest shares", "this machine keeps only the shares of one epoch"),
    path("a machine replaces its key", "replaced its key"),
    path("a machine restarts after it was cut off", "cut off from the others: starting again"),
    path("a majority finds that it is an old copy", "it is an old copy"),
    path("a replica hands over the lead, and leaves", "hands over the lead"),
    path("a replica moves off its drive", "a metadata replica has moved away from its drive"),
    path("a replica stops because its disk fails or leaves", "a metadata replica has stopped"),
    path("a replica that is lost is set aside", "a lost metadata replica was set aside"),
    path("a restore brings back retired shares or a former authority", "a restore brought back"),
    path("a scrub finds a damaged shard", "a shard is damaged"),
    path("a scrub finds a shard without a record", "no record names a shard"),
    path("a segment has a torn end", "torn records left out"),
    path("a share file is damaged, and is replaced", "it was replaced from the other shares"),
    path("a start begins again for a disk that was mounted late", "so the start begins again"),
    path("a start cannot be recorded, and its drives take no shards", "take no shards until"),
    path("a start opens the keyring from shares", "the keyring is unlocked"),
    path("a start says that it is locked", "locked: "),
    path("a sweep finds missing shards", "copies are missing; repairs are filed"),
    path("a write fails, because its drives were removed", "its drives were removed meanwhile"),
    path("a write is degraded", "a write was degraded"),
    path("a write of unknown outcome is settled as garbage", "a write of unknown outcome has no record"),
    path("all holders have their new shares", "all holders have their new shares"),
    path("an abandoned writer session is ended", "an abandoned writer session was ended"),
    path("rebalancing moves shards", "copies were brought to where the layout wants them"),
    path("the database's journal has a torn end", "what was never synced is cut off"),
    path("the keyring gets new shares", "the keyring gets new shares"),
    path("the keyring's new keys come into use", "the new keys of the keyring are used"),
    path("the Raft log has a torn end", "the end of the raft log was torn"),
];
