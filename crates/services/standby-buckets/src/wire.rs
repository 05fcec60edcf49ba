//! The calls between the sites, as protobuf messages. Versions, parts and settings travel in their stored form, so a site
//! refuses one that a newer release has written, instead of dropping a field.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;
use kv::control;
use object_records::Record;
use object_records::setting::BucketSetting;
use objects::{
    BodySource, BucketDescription, CopyAddress, Evidence, RowPage, RowPosition, SitePiece,
    SlotChange, VersionName, VersionRow,
};
use prost::Message;
use standby::PartError;
use types::{BucketId, BucketName, ErrorKind, ObjectKey, Revision, UploadId, VersionId, limits};

/// The name of the part.
pub(crate) const PART: &str = "buckets";

/// `()` gives a [`ListReply`].
pub(crate) const LIST: &str = "list";
/// An [`Address`] gives `()`.
pub(crate) const DROP: &str = "drop";
/// A [`DescribeCall`] gives a [`DescribeReply`].
pub(crate) const DESCRIBE: &str = "describe";
/// A [`RowsCall`] gives a [`RowsReply`].
pub(crate) const ROWS: &str = "rows";
/// An [`ApplyCall`] gives an [`ApplyReply`].
pub(crate) const APPLY: &str = "apply";
/// A [`StageCall`] gives a [`StageReply`].
pub(crate) const STAGE: &str = "stage";
/// A [`PieceCall`] with bytes gives `()`.
pub(crate) const PIECE: &str = "piece";
/// A [`PieceCall`] with a stage of chunks gives `()`.
pub(crate) const JOIN: &str = "join";
/// A [`LossesCall`] gives a [`LossesReply`].
pub(crate) const LOSSES: &str = "losses";
/// A [`FetchCall`] gives a [`FetchReply`]. Release 0.4 does not know it.
pub(crate) const FETCH: &str = "fetch";

/// By their numbers on the wire.
const EVIDENCES: [Evidence; 3] = [Evidence::Unexplained, Evidence::Suspect, Evidence::Witnessed];

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Address {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(fixed64, tag = "2")]
    pub(crate) identity: u64,
    #[prost(uint64, optional, tag = "3")]
    pub(crate) as_of: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ListReply {
    #[prost(uint64, tag = "1")]
    pub(crate) ticket: u64,
    #[prost(message, repeated, tag = "2")]
    pub(crate) buckets: Vec<Address>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct DescribeCall {
    #[prost(message, required, tag = "1")]
    pub(crate) address: Address,
    #[prost(uint64, tag = "2")]
    pub(crate) ticket: u64,
    #[prost(bytes = "bytes", tag = "3")]
    record: Bytes,
    #[prost(btree_map = "uint32, bytes", tag = "4")]
    settings: BTreeMap<u32, Vec<u8>>,
    #[prost(bytes = "vec", tag = "5")]
    access: Vec<u8>,
    #[prost(bool, tag = "6")]
    has_tenant: bool,
    /// Set if the standby's bucket is known to have no version that the primary never had.
    #[prost(bool, tag = "7")]
    pub(crate) is_compared: bool,
    /// See [`crate::restrictions`].
    #[prost(bytes = "vec", tag = "8")]
    pub(crate) restrictions: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct DescribeReply {
    /// Set if nothing was changed, because the sender must list the buckets again.
    #[prost(bool, tag = "1")]
    pub(crate) is_ticket_stale: bool,
    /// The standby's own id of the bucket, if a call has created it.
    #[prost(fixed64, optional, tag = "2")]
    pub(crate) created_as: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Position {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bytes = "vec", tag = "2")]
    id: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RowsCall {
    #[prost(message, required, tag = "1")]
    pub(crate) address: Address,
    #[prost(message, required, tag = "2")]
    pub(crate) from: Position,
    #[prost(uint32, tag = "3")]
    pub(crate) limit: u32,
}

#[derive(Clone, PartialEq, Message)]
struct Row {
    #[prost(message, required, tag = "1")]
    position: Position,
    #[prost(string, tag = "2")]
    name: String,
    /// Empty for a damaged record.
    #[prost(bytes = "vec", tag = "3")]
    digest: Vec<u8>,
    #[prost(bool, tag = "4")]
    is_plain: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RowsReply {
    #[prost(message, repeated, tag = "1")]
    rows: Vec<Row>,
    #[prost(message, optional, tag = "2")]
    next: Option<Position>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Slot {
    #[prost(string, tag = "1")]
    pub(crate) key: String,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(bytes = "bytes", optional, tag = "3")]
    version: Option<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "4")]
    bytes: Option<Bytes>,
    #[prost(bytes = "vec", optional, tag = "5")]
    stage: Option<Vec<u8>>,
    #[prost(uint32, tag = "6")]
    evidence: u32,
    #[prost(bool, tag = "7")]
    is_reported_lost: bool,
    #[prost(bool, tag = "8")]
    is_last_copy: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ApplyCall {
    #[prost(message, required, tag = "1")]
    pub(crate) address: Address,
    /// Neighbours with one key are applied in their order.
    #[prost(message, repeated, tag = "2")]
    pub(crate) slots: Vec<Slot>,
    /// See [`crate::restrictions`].
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) restrictions: Vec<u8>,
}

/// Without any of its fields it says that the standby needs the bytes.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SlotReply {
    #[prost(bool, tag = "1")]
    pub(crate) is_done: bool,
    #[prost(string, optional, tag = "2")]
    pub(crate) failure: Option<String>,
    #[prost(bool, tag = "3")]
    pub(crate) is_lasting: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ApplyReply {
    /// One for each slot of the call.
    #[prost(message, repeated, tag = "1")]
    pub(crate) slots: Vec<SlotReply>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct StageCall {
    #[prost(message, required, tag = "1")]
    pub(crate) address: Address,
    #[prost(string, tag = "2")]
    pub(crate) key: String,
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) version: Bytes,
    /// The piece whose chunks the stage collects; 0 for the stage of the pieces.
    #[prost(uint32, tag = "4")]
    pub(crate) piece: u32,
    #[prost(uint64, tag = "5")]
    pub(crate) chunk_len: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct StageReply {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) id: Vec<u8>,
    #[prost(uint32, repeated, tag = "2")]
    pub(crate) present: Vec<u32>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct PieceCall {
    #[prost(message, required, tag = "1")]
    pub(crate) address: Address,
    #[prost(string, tag = "2")]
    pub(crate) key: String,
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) stage: Vec<u8>,
    #[prost(uint32, tag = "4")]
    number: u32,
    #[prost(bytes = "bytes", tag = "5")]
    part: Bytes,
    #[prost(bool, tag = "6")]
    has_md5: bool,
    #[prost(bytes = "bytes", tag = "7")]
    pub(crate) bytes: Bytes,
    #[prost(bytes = "vec", tag = "8")]
    pub(crate) chunks: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct LossesCall {
    /// The `next` of the last reply; `None` at the start of a search.
    #[prost(bytes = "vec", optional, tag = "1")]
    pub(crate) from: Option<Vec<u8>>,
    /// Set if the standby is to look at its drives first. Release 0.4 does not.
    #[prost(bool, tag = "2")]
    pub(crate) wants_spot_check: bool,
}

/// A version whose bytes the standby cannot read.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Loss {
    #[prost(string, tag = "1")]
    pub(crate) bucket: String,
    #[prost(string, tag = "2")]
    pub(crate) key: String,
    #[prost(string, tag = "3")]
    pub(crate) name: String,
    #[prost(fixed64, tag = "4")]
    pub(crate) identity: u64,
    /// Set if drives may return with the bytes.
    #[prost(bool, tag = "5")]
    pub(crate) is_offline: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct LossesReply {
    #[prost(message, repeated, tag = "1")]
    pub(crate) losses: Vec<Loss>,
    /// `None` at the end of the search.
    #[prost(bytes = "vec", optional, tag = "2")]
    pub(crate) next: Option<Vec<u8>>,
    /// A reason why the search may miss losses, for people.
    #[prost(string, optional, tag = "3")]
    pub(crate) doubt: Option<String>,
    /// The JSON of the verdict on what this reply covers, or of null. Release 0.4 sends none.
    #[prost(bytes = "vec", optional, tag = "4")]
    pub(crate) verdict: Option<Vec<u8>>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct FetchCall {
    #[prost(message, required, tag = "1")]
    pub(crate) address: Address,
    #[prost(string, tag = "2")]
    pub(crate) key: String,
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) version: Bytes,
    #[prost(uint64, tag = "4")]
    pub(crate) start: u64,
    #[prost(uint64, tag = "5")]
    pub(crate) len: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct FetchReply {
    /// `None` if the standby lacks the version.
    #[prost(bytes = "bytes", optional, tag = "1")]
    pub(crate) bytes: Option<Bytes>,
}

pub(crate) fn malformed(what: &str) -> PartError {
    let message = format!(
        "a message between the sites has an unreadable {what}: upgrade both to one release"
    );
    PartError::new(ErrorKind::Invalid, message)
}

pub(crate) fn encode(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

pub(crate) fn decode<M: Message + Default>(body: Bytes) -> Result<M, PartError> {
    M::decode(body).map_err(|_| malformed("form"))
}

pub(crate) fn record<R: Record>(stored: &[u8]) -> Result<R, PartError> {
    R::decode(stored).map_err(|_| malformed(R::NAME))
}

pub(crate) fn object_key(text: &str) -> Result<ObjectKey, PartError> {
    ObjectKey::new(text).map_err(|_| malformed("key"))
}

pub(crate) fn upload_id(bytes: &[u8]) -> Result<UploadId, PartError> {
    UploadId::from_slice(bytes).ok_or_else(|| malformed("stage"))
}

pub(crate) fn version_name(text: &str) -> Result<VersionName, PartError> {
    VersionName::parse(text).ok_or_else(|| malformed("name of a version"))
}

impl Address {
    pub(crate) fn new(name: &BucketName, identity: BucketId, as_of: Option<Revision>) -> Self {
        Self { name: name.to_string(), identity: identity.get(), as_of: as_of.map(|it| it.0) }
    }

    pub(crate) fn read(&self) -> Result<CopyAddress, PartError> {
        Ok(CopyAddress {
            name: BucketName::new(&self.name).map_err(|_| malformed("name of a bucket"))?,
            identity: BucketId::new(self.identity),
            as_of: self.as_of.map(Revision),
        })
    }

    /// For a call that has a place in the order of calls.
    pub(crate) fn read_ordered(&self) -> Result<CopyAddress, PartError> {
        self.as_of.ok_or_else(|| malformed("revision")).and_then(|_| self.read())
    }
}

impl DescribeCall {
    pub(crate) fn new(
        address: Address,
        ticket: u64,
        sent: &BucketDescription,
    ) -> Result<Self, PartError> {
        Ok(Self {
            address,
            ticket,
            record: sent.record.encode(),
            settings: sent
                .settings
                .iter()
                .map(|(which, it)| (*which as u32, it.to_vec()))
                .collect(),
            access: control::encode(&sent.access)?,
            has_tenant: sent.has_tenant,
            is_compared: false,
            restrictions: Vec::new(),
        })
    }

    pub(crate) fn read(self) -> Result<BucketDescription, PartError> {
        let mut settings = BTreeMap::new();
        for (number, value) in self.settings {
            let which = BucketSetting::ALL.into_iter().find(|which| *which as u32 == number);
            settings.insert(which.ok_or_else(|| malformed("setting"))?, value.into());
        }
        Ok(BucketDescription {
            record: record(&self.record)?,
            settings,
            access: control::parse(&self.access).ok_or_else(|| malformed("policy"))?,
            has_tenant: self.has_tenant,
        })
    }
}

impl Position {
    pub(crate) fn new(position: RowPosition) -> Self {
        Self { key: position.key, id: position.id.0.to_bytes().into() }
    }

    pub(crate) fn read(self) -> Result<RowPosition, PartError> {
        let id = VersionId::from_slice(&self.id)
            .filter(|_| self.key.len() <= limits::OBJECT_KEY_MAX_BYTES);
        Ok(RowPosition { id: Reverse(id.ok_or_else(|| malformed("position"))?), key: self.key })
    }
}

impl RowsReply {
    /// Omits the versions under clients' keys, which no comparison may remove.
    pub(crate) fn new(page: RowPage) -> Self {
        let row = |row: VersionRow| Row {
            position: Position::new(row.position),
            name: row.name.to_string(),
            digest: row.digest.map(|digest| digest.to_be_bytes().into()).unwrap_or_default(),
            is_plain: row.is_plain,
        };
        let rows = page.rows.into_iter().filter(|row| !row.is_withheld).map(row).collect();
        Self { rows, next: page.next.map(Position::new) }
    }

    pub(crate) fn read(self) -> Result<RowPage, PartError> {
        let mut page =
            RowPage { rows: Vec::new(), next: self.next.map(Position::read).transpose()? };
        for row in self.rows {
            page.rows.push(VersionRow {
                position: row.position.read()?,
                name: version_name(&row.name)?,
                digest: row.digest.try_into().ok().map(u128::from_be_bytes),
                is_withheld: false,
                is_plain: row.is_plain,
            });
        }
        Ok(page)
    }
}

impl Slot {
    pub(crate) fn new(change: &SlotChange) -> Self {
        // Release 0.4 keeps a last copy only for this evidence.
        let evidence = if change.is_last_copy { Evidence::Unexplained } else { change.evidence };
        let evidence = EVIDENCES.iter().position(|it| *it == evidence).unwrap_or(0);
        let mut slot = Self {
            key: change.key.as_str().to_owned(),
            name: change.name.to_string(),
            version: change.version.as_ref().map(Record::encode),
            evidence: evidence as u32,
            is_reported_lost: change.is_reported_lost,
            is_last_copy: change.is_last_copy,
            ..Self::default()
        };
        match &change.source {
            Some(BodySource::Bytes(bytes)) => slot.bytes = Some(bytes.clone()),
            Some(BodySource::Stage(stage)) => slot.stage = Some(stage.to_bytes().into()),
            None => {}
        }
        slot
    }

    pub(crate) fn read(&self) -> Result<SlotChange, PartError> {
        let stage = self.stage.as_deref().map(upload_id).transpose()?;
        Ok(SlotChange {
            key: object_key(&self.key)?,
            name: version_name(&self.name)?,
            version: self.version.as_deref().map(record).transpose()?,
            source: stage.map(BodySource::Stage).or(self.bytes.clone().map(BodySource::Bytes)),
            evidence: *EVIDENCES.get(self.evidence as usize).unwrap_or(&Evidence::Unexplained),
            is_reported_lost: self.is_reported_lost,
            is_last_copy: self.is_last_copy,
        })
    }
}

impl PieceCall {
    pub(crate) fn new(
        address: Address,
        key: &ObjectKey,
        stage: UploadId,
        piece: &SitePiece,
    ) -> Self {
        Self {
            address,
            key: key.as_str().to_owned(),
            stage: stage.to_bytes().into(),
            number: piece.number.into(),
            part: piece.part.encode(),
            has_md5: piece.has_md5,
            ..Self::default()
        }
    }

    pub(crate) fn piece(&self) -> Result<SitePiece, PartError> {
        let number = self.number.try_into().map_err(|_| malformed("number of a part"))?;
        Ok(SitePiece { number, part: record(&self.part)?, has_md5: self.has_md5 })
    }
}
