//! Messages from and to the vocabulary of shards: exhaustive both ways, so that a new variant does not compile before
//! it can travel.

use shards::{
    Compacted, DriveState, DriveStatus, Presence, ScrubBudget, ScrubSlice, Scrubbed, ShardError,
    ShardHeader, ShardId,
};
use types::{BlobId, CopyId, DriveId, RefillId, SessionId};

use super::Malformed;
use super::messages::{
    Cause, Damage, Failed, Fault, Header, Headers, Id, Ids, Moved, NoRoom, Presences, Scrub, Seen,
    Slice, State, Status, Verified,
};

impl From<ShardId> for Id {
    fn from(id: ShardId) -> Self {
        let ShardId { blob: BlobId { session, sequence }, index, copy } = id;
        Self { session: session.get(), sequence, index: index.into(), copy: copy.get() }
    }
}

impl TryFrom<Id> for ShardId {
    type Error = Malformed;

    fn try_from(id: Id) -> Result<Self, Malformed> {
        let blob = BlobId { session: SessionId::new(id.session), sequence: id.sequence };
        Ok(Self { blob, index: small(id.index)?, copy: CopyId::new(id.copy) })
    }
}

/// A shard that must be named.
pub(crate) fn named(id: Option<Id>) -> Result<ShardId, Malformed> {
    id.ok_or(Malformed("it names no shard"))?.try_into()
}

fn small(number: u32) -> Result<u8, Malformed> {
    number.try_into().map_err(|_| Malformed("a number is too large"))
}

impl From<Vec<ShardId>> for Ids {
    fn from(ids: Vec<ShardId>) -> Self {
        Self { ids: ids.into_iter().map(Id::from).collect(), names_suffice: false }
    }
}

impl TryFrom<Ids> for Vec<ShardId> {
    type Error = Malformed;

    fn try_from(ids: Ids) -> Result<Self, Malformed> {
        ids.ids.into_iter().map(ShardId::try_from).collect()
    }
}

impl From<ShardHeader> for Header {
    fn from(header: ShardHeader) -> Self {
        let ShardHeader { id, data_shards, parity_shards, blob_len, payload_len, home } = header;
        let (data_shards, parity_shards) = (data_shards.into(), parity_shards.into());
        Self { id: Some(id.into()), data_shards, parity_shards, blob_len, payload_len, home }
    }
}

impl TryFrom<Header> for ShardHeader {
    type Error = Malformed;

    fn try_from(header: Header) -> Result<Self, Malformed> {
        let Header { id, data_shards, parity_shards, blob_len, payload_len, home } = header;
        let (data_shards, parity_shards) = (small(data_shards)?, small(parity_shards)?);
        Ok(Self { id: named(id)?, data_shards, parity_shards, blob_len, payload_len, home })
    }
}

impl From<Vec<ShardHeader>> for Headers {
    fn from(headers: Vec<ShardHeader>) -> Self {
        Self { headers: headers.into_iter().map(Header::from).collect() }
    }
}

impl TryFrom<Headers> for Vec<ShardHeader> {
    type Error = Malformed;

    fn try_from(headers: Headers) -> Result<Self, Malformed> {
        headers.headers.into_iter().map(ShardHeader::try_from).collect()
    }
}

impl From<Vec<Presence>> for Presences {
    fn from(presences: Vec<Presence>) -> Self {
        let seen = presences.into_iter().map(|presence| match presence {
            Presence::Whole => Seen::Whole as i32,
            Presence::Damaged => Seen::Damaged as i32,
            Presence::Absent => Seen::Absent as i32,
        });
        Self { seen: seen.collect() }
    }
}

impl TryFrom<Presences> for Vec<Presence> {
    type Error = Malformed;

    fn try_from(presences: Presences) -> Result<Self, Malformed> {
        let presence = |seen: i32| match Seen::try_from(seen).unwrap_or(Seen::Unknown) {
            Seen::Whole => Ok(Presence::Whole),
            Seen::Damaged => Ok(Presence::Damaged),
            Seen::Absent => Ok(Presence::Absent),
            Seen::Unknown => Err(Malformed("how a copy is")),
        };
        presences.seen.into_iter().map(presence).collect()
    }
}

impl From<Scrub> for ScrubBudget {
    fn from(scrub: Scrub) -> Self {
        Self { bytes: scrub.bytes, shards: usize::try_from(scrub.shards).unwrap_or(usize::MAX) }
    }
}

impl From<ScrubSlice> for Slice {
    fn from(slice: ScrubSlice) -> Self {
        let ScrubSlice { seen, next, bytes } = slice;
        let seen = seen.into_iter().map(|Scrubbed { id, header, damaged }| Verified {
            id: Some(id.into()),
            header: header.map(Header::from),
            damaged,
        });
        Self { seen: seen.collect(), next: next.map(Id::from), bytes }
    }
}

impl TryFrom<Slice> for ScrubSlice {
    type Error = Malformed;

    fn try_from(slice: Slice) -> Result<Self, Malformed> {
        let Slice { seen, next, bytes } = slice;
        let seen = seen.into_iter().map(|Verified { id, header, damaged }| {
            let header = header.map(ShardHeader::try_from).transpose()?;
            Ok(Scrubbed { id: named(id)?, header, damaged })
        });
        let seen = seen.collect::<Result<_, Malformed>>()?;
        Ok(Self { seen, next: next.map(ShardId::try_from).transpose()?, bytes })
    }
}

impl From<Compacted> for Moved {
    fn from(compacted: Compacted) -> Self {
        let Compacted { moved_bytes, freed_bytes, more } = compacted;
        Self { moved_bytes, freed_bytes, more }
    }
}

impl From<Moved> for Compacted {
    fn from(moved: Moved) -> Self {
        let Moved { moved_bytes, freed_bytes, more } = moved;
        Self { moved_bytes, freed_bytes, more }
    }
}

impl From<DriveStatus> for Status {
    fn from(status: DriveStatus) -> Self {
        let state = match status.state {
            DriveState::Up => State::Up,
            DriveState::Suspect => State::Suspect,
            DriveState::Full => State::Full,
            DriveState::Away => State::Away,
        };
        Self {
            state: state as i32,
            capacity_bytes: status.capacity_bytes,
            available_bytes: status.available_bytes,
            used_bytes: status.used_bytes,
            shards: status.shards,
            quarantine_bytes: status.quarantine_bytes,
            refill: status.refill.map(RefillId::get),
            file_system: status.file_system,
            room_bytes: Some(status.room_bytes),
            missing_bytes: status.missing_bytes,
        }
    }
}

impl TryFrom<Status> for DriveStatus {
    type Error = Malformed;

    fn try_from(status: Status) -> Result<Self, Malformed> {
        let state = match State::try_from(status.state).unwrap_or(State::Unknown) {
            State::Up => DriveState::Up,
            State::Suspect => DriveState::Suspect,
            State::Full => DriveState::Full,
            State::Away => DriveState::Away,
            State::Unknown => return Err(Malformed("how a drive is")),
        };
        Ok(Self {
            state,
            capacity_bytes: status.capacity_bytes,
            available_bytes: status.available_bytes,
            file_system: status.file_system,
            room_bytes: status.room_bytes.unwrap_or(status.available_bytes),
            missing_bytes: status.missing_bytes,
            used_bytes: status.used_bytes,
            shards: status.shards,
            quarantine_bytes: status.quarantine_bytes,
            refill: status.refill.map(RefillId::new),
        })
    }
}

impl From<ShardError> for Failed {
    fn from(error: ShardError) -> Self {
        let cause = match error {
            ShardError::NotFound(id) => Cause::NotFound(id.into()),
            ShardError::Corrupt { id, frame } => {
                Cause::Corrupt(Damage { id: Some(id.into()), frame })
            }
            ShardError::Full { drive, available } => {
                Cause::Full(NoRoom { drive: drive.get(), available })
            }
            ShardError::Away(drive) => Cause::Away(drive.get()),
            ShardError::Io { drive, message } => Cause::Io(Fault { drive: drive.get(), message }),
            ShardError::Misuse(id) => Cause::Misuse(id.into()),
        };
        Self { cause: Some(cause) }
    }
}

impl TryFrom<Failed> for ShardError {
    type Error = Malformed;

    fn try_from(failed: Failed) -> Result<Self, Malformed> {
        Ok(match failed.cause.ok_or(Malformed("an unknown error"))? {
            Cause::NotFound(id) => Self::NotFound(id.try_into()?),
            Cause::Corrupt(Damage { id, frame }) => Self::Corrupt { id: named(id)?, frame },
            Cause::Full(NoRoom { drive, available }) => {
                Self::Full { drive: DriveId::new(drive), available }
            }
            Cause::Away(drive) => Self::Away(DriveId::new(drive)),
            Cause::Io(Fault { drive, message }) => Self::Io { drive: DriveId::new(drive), message },
            Cause::Misuse(id) => Self::Misuse(id.try_into()?),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use prost::Message;

    use super::super::messages::{
        Answer, Ask, Empty, Feed, List, Operation, Preamble, Read, Reply, Request,
    };
    use super::*;

    const DRIVE: DriveId = DriveId::new(0xd1);

    fn id() -> ShardId {
        let blob = BlobId { session: SessionId::new(0xa1), sequence: 2 };
        ShardId { blob, index: 3, copy: CopyId::new(0xc1) }
    }

    fn header() -> ShardHeader {
        let (data_shards, parity_shards) = (4, 2);
        ShardHeader { id: id(), data_shards, parity_shards, blob_len: 9, payload_len: 3, home: 8 }
    }

    fn slice() -> ScrubSlice {
        let whole = Scrubbed { id: id(), header: Some(header()), damaged: vec![1, 300] };
        let damaged = Scrubbed { id: id(), header: None, damaged: Vec::new() };
        ScrubSlice { seen: vec![whole, damaged], next: Some(id()), bytes: 7 }
    }

    fn status(state: DriveState) -> DriveStatus {
        let (capacity_bytes, available_bytes, used_bytes) = (1, 2, 3);
        let (shards, quarantine_bytes) = (4, 5);
        let refill = None;
        DriveStatus {
            state,
            capacity_bytes,
            available_bytes,
            file_system: None,
            room_bytes: 6,
            missing_bytes: 0,
            used_bytes,
            shards,
            quarantine_bytes,
            refill,
        }
    }

    #[test]
    fn every_error_arrives_as_what_it_was() {
        let errors = [
            ShardError::NotFound(id()),
            ShardError::Corrupt { id: id(), frame: None },
            ShardError::Corrupt { id: id(), frame: Some(0) },
            ShardError::Full { drive: DRIVE, available: 5 },
            ShardError::Away(DRIVE),
            ShardError::Io { drive: DRIVE, message: "no".to_owned() },
            ShardError::Misuse(id()),
        ];
        // A new variant does not compile here before it has a number, and fails below until it is above.
        let number = |error: &ShardError| match error {
            ShardError::NotFound(_) => 0,
            ShardError::Corrupt { .. } => 1,
            ShardError::Full { .. } => 2,
            ShardError::Away(_) => 3,
            ShardError::Io { .. } => 4,
            ShardError::Misuse(_) => 5,
        };
        assert_eq!(errors.iter().map(number).collect::<BTreeSet<_>>(), (0..6).collect());
        for error in errors {
            let sent = Failed::from(error.clone()).encode_to_vec();
            let read = Failed::decode(&*sent).expect("decodes");
            assert_eq!(ShardError::try_from(read), Ok(error));
        }
        assert!(ShardError::try_from(Failed { cause: None }).is_err(), "of a newer version");
    }

    #[test]
    fn answers_arrive_as_what_they_were() {
        assert_eq!(ScrubSlice::try_from(Slice::from(slice())), Ok(slice()));
        let presences = vec![Presence::Whole, Presence::Damaged, Presence::Absent];
        assert_eq!(Vec::try_from(Presences::from(presences.clone())), Ok(presences));
        assert!(Vec::<Presence>::try_from(Presences { seen: vec![9] }).is_err());
        for state in [DriveState::Up, DriveState::Suspect, DriveState::Full, DriveState::Away] {
            assert_eq!(DriveStatus::try_from(Status::from(status(state))), Ok(status(state)));
            let refilled = DriveStatus {
                refill: Some(RefillId::new(0)),
                file_system: Some(0),
                ..status(state)
            };
            assert_eq!(DriveStatus::try_from(Status::from(refilled)), Ok(refilled));
        }
        let wide = Header { data_shards: 256, ..header().into() };
        assert!(ShardHeader::try_from(wide).is_err());
        assert!(ShardHeader::try_from(Header { id: None, ..header().into() }).is_err());
    }

    fn hex(message: &impl Message) -> String {
        types::hex::encode(&message.encode_to_vec())
    }

    #[test]
    fn golden_requests() {
        let (id, after) = (id().into(), Some(id().into()));
        let requests = [
            (
                Operation::Create(header().into()),
                "1a290a1609a1000000000000001002180321c1000000000000001004180220092803310800000000000000",
            ),
            (
                Operation::Read(Read { id: after, first: 5, count: 6 }),
                "221c0a1609a1000000000000001002180321c10000000000000010051806",
            ),
            (Operation::Header(id), "2a1609a1000000000000001002180321c100000000000000"),
            (Operation::Delete(id), "321609a1000000000000001002180321c100000000000000"),
            (
                Operation::List(List { after, limit: 9 }),
                "3a1a0a1609a1000000000000001002180321c1000000000000001009",
            ),
            (
                Operation::Presence(Ids { ids: vec![id], names_suffice: false }),
                "42180a1609a1000000000000001002180321c100000000000000",
            ),
            (
                Operation::Presence(Ids { ids: vec![id], names_suffice: true }),
                "421a0a1609a1000000000000001002180321c1000000000000001001",
            ),
            (
                Operation::Scrub(Scrub { after, bytes: 5, shards: 6 }),
                "4a1c0a1609a1000000000000001002180321c10000000000000010051806",
            ),
            (Operation::Compact(300), "50ac02"),
            (Operation::Status(Ask { now: false }), "5a00"),
            (Operation::Status(Ask { now: true }), "5a020801"),
            (Operation::Refilled(0xf1), "61f100000000000000"),
        ];
        for (operation, golden) in requests {
            let request = Request::new(DRIVE, operation);
            // Version 1, the drive, the operation.
            assert_eq!(hex(&request), format!("080111d100000000000000{golden}"), "{request:?}");
            let preamble = Preamble::decode(&*request.encode_to_vec()).expect("decodes");
            assert_eq!(preamble, Preamble { version: 1, drive: DRIVE.get() });
        }
        assert_eq!(hex(&Feed { frames: None, commit: true }), "1001");
    }

    #[test]
    fn golden_answers() {
        let moved = Compacted { moved_bytes: 1, freed_bytes: 2, more: true };
        let failed = |error: ShardError| Answer::Failed(error.into());
        let refill = Some(RefillId::new(0xf1));
        let refilled = DriveStatus { refill, ..status(DriveState::Suspect) };
        let corrupt = ShardError::Corrupt { id: id(), frame: Some(0) };
        let answers = [
            (
                failed(ShardError::NotFound(id())),
                "0a180a1609a1000000000000001002180321c100000000000000",
            ),
            (failed(corrupt), "0a1c121a0a1609a1000000000000001002180321c1000000000000001000"),
            (
                failed(ShardError::Full { drive: DRIVE, available: 5 }),
                "0a0d1a0b09d1000000000000001005",
            ),
            (failed(ShardError::Away(DRIVE)), "0a0921d100000000000000"),
            (
                failed(ShardError::Io { drive: DRIVE, message: "no".to_owned() }),
                "0a0f2a0d09d10000000000000012026e6f",
            ),
            (
                failed(ShardError::Misuse(id())),
                "0a18321609a1000000000000001002180321c100000000000000",
            ),
            (Answer::Done(Empty {}), "1200"),
            (
                Answer::Header(header().into()),
                "22290a1609a1000000000000001002180321c1000000000000001004180220092803310800000000000000",
            ),
            (Answer::Deleted(false), "2800"),
            (
                Answer::Headers(vec![header()].into()),
                "322b0a290a1609a1000000000000001002180321c1000000000000001004180220092803310800000000000000",
            ),
            (Answer::Presence(vec![Presence::Whole, Presence::Absent].into()), "3a040a020103"),
            (
                Answer::Slice(slice().into()),
                "427e0a480a1609a1000000000000001002180321c10000000000000012290a1609a1000000000000001002180321c10000000000000010041802200928033108000000000000001a0301ac020a180a1609a1000000000000001002180321c100000000000000121609a1000000000000001002180321c1000000000000001807",
            ),
            (Answer::Compacted(moved.into()), "4a06080110021801"),
            (
                Answer::Status(status(DriveState::Suspect).into()),
                "520e0802100118022003280430054006",
            ),
            (Answer::Status(refilled.into()), "521708021001180220032804300539f1000000000000004006"),
        ];
        for (answer, golden) in answers {
            let reply = Reply { answer: Some(answer) };
            assert_eq!(hex(&reply), golden, "{reply:?}");
        }
    }
}
