//! Streams, as requests and replies name them and places in them.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value as Json, json};
use tables::access::TableAccess;
use tables::engine::Position;
use tables::schema::table::Table;
use tables::settings::{Stream, View};
use tenancy::action::Action;
use tenancy::{Authorized, TableRef};
use types::{Revision, TableId, TableName, UnixMillis};

use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::names::NamedTable;
use crate::validation::{Breaches, Names, quoted};

/// `StreamViewType`
const VIEWS: Names<View, 4> = [
    ("NEW_IMAGE", View::NewImage),
    ("OLD_IMAGE", View::OldImage),
    ("NEW_AND_OLD_IMAGES", View::NewAndOldImages),
    ("KEYS_ONLY", View::KeysOnly),
];
/// How long an iterator can be used, in milliseconds.
const ITERATOR_LIFE_MS: u64 = 15 * 60 * 1000;
const ITERATOR_VERSION: u8 = 2;

/// `StreamViewType` of a name.
pub(crate) fn view(breaches: &mut Breaches, given: Option<&str>) -> Option<View> {
    breaches.named("streamSpecification.streamViewType", given, &VIEWS)
}

/// The name of a `StreamViewType`.
pub(crate) fn view_name(view: View) -> &'static str {
    VIEWS.iter().find(|(_, known)| *known == view).map_or("", |(name, _)| *name)
}

/// What a table's description says of its streams.
pub(crate) fn specification(stream: &Stream) -> Json {
    json!({ "StreamEnabled": true, "StreamViewType": view_name(stream.view) })
}

/// `StreamLabel`: when it began, in ISO 8601.
pub(crate) fn label(stream: &Stream) -> String {
    let begun = stream.begun_at_ms.to_rfc3339_millis().unwrap_or_default();
    // DynamoDB's labels name no zone.
    begun.trim_end_matches('Z').to_owned()
}

/// `ShardId` of one of [`Stream::shards`].
pub(crate) fn shard(stream: &Stream, number: u16) -> String {
    let site = stream.site_tag.unwrap_or(0);
    format!("shardId-{:020}-{site:04x}{number:04x}", stream.begun_at_ms.0)
}

/// A stream that a request names.
pub(crate) struct Named {
    /// Of this table.
    pub(crate) table: NamedTable,
    label: String,
}

impl Named {
    /// Reads `StreamArn`.
    pub(crate) fn read(call: &Call, given: Option<&str>) -> ApiResult<Self> {
        let Some(arn) = given else {
            return Err(Breaches::one("null", "streamArn", "Member must not be null"));
        };
        let named = call.split_arn(arn).and_then(|(owner, rest)| {
            let (table, label) = rest.split_once("/stream/")?;
            let table = call.table_of(owner, TableName::new(table).ok()?);
            Some(Self { table, label: label.to_owned() })
        });
        named.ok_or_else(|| ApiError::invalid(format!("Invalid StreamArn: {}", quoted(arn))))
    }

    /// The end of its ARN.
    pub(crate) fn part(&self) -> String {
        format!("stream/{}", self.label)
    }

    /// Proves that the caller may perform `A` on this stream.
    pub(crate) async fn may<A>(&self, call: &Call) -> ApiResult<Authorized<A>>
    where
        A: Action<Resource = TableRef>,
    {
        let case = call.case(&self.table, Some(self.part())).await?;
        call.decide(&case, &TableAccess::default()).await
    }

    /// The stream, among those of its table.
    pub(crate) fn find<'a>(&self, table: &'a Table) -> ApiResult<&'a Stream> {
        let found = table.settings.streams.iter().find(|stream| label(stream) == self.label);
        found.ok_or_else(no_stream)
    }
}

/// There is no such stream.
pub(crate) fn no_stream() -> ApiError {
    ApiError::new(Code::NotFound, "Requested resource not found: Stream not found")
}

/// `SequenceNumber`: of a fixed length, so that the order of the texts is that of the changes.
pub(crate) fn sequence(at: Position) -> String {
    format!("1{:020}{:010}", at.revision.0, at.number)
}

/// The position that a `SequenceNumber` stands for.
pub(crate) fn position(sequence: &str) -> Option<Position> {
    let (revision, number) = sequence.strip_prefix('1')?.split_at_checked(20)?;
    let at = Position { revision: Revision(revision.parse().ok()?), number: number.parse().ok()? };
    (self::sequence(at) == sequence).then_some(at)
}

/// `ShardIterator`: where to go on in which stream, and since when.
///
/// ```text
/// 02  table's id (8)  stream (2)  revision (8)  number (4)  time in ms (8)  table
/// ```
pub(crate) struct Iterator {
    /// The table's name, or its ARN if it belongs to another account.
    pub(crate) table: String,
    /// The table's id, and the stream's number.
    pub(crate) stream: (TableId, u16),
    pub(crate) at: Position,
}

impl Iterator {
    /// As clients get it.
    pub(crate) fn to_text(&self, now: UnixMillis) -> String {
        let parts = [
            &[ITERATOR_VERSION][..],
            &self.stream.0.get().to_be_bytes(),
            &self.stream.1.to_be_bytes(),
            &self.at.revision.0.to_be_bytes(),
            &self.at.number.to_be_bytes(),
            &now.0.to_be_bytes(),
            self.table.as_bytes(),
        ];
        URL_SAFE_NO_PAD.encode(parts.concat())
    }

    /// Reads one that was given out.
    pub(crate) fn read(given: Option<&str>, now: UnixMillis) -> ApiResult<Self> {
        let Some(text) = given else {
            return Err(Breaches::one("null", "shardIterator", "Member must not be null"));
        };
        let (read, made) =
            Self::parse(text).ok_or_else(|| ApiError::invalid("Invalid ShardIterator"))?;
        if now.0.saturating_sub(made) > ITERATOR_LIFE_MS {
            return Err(ApiError::new(
                Code::ExpiredIterator,
                "Iterator expired. The iterator was created more than 15 minutes ago.",
            ));
        }
        Ok(read)
    }

    fn parse(text: &str) -> Option<(Self, u64)> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (&[ITERATOR_VERSION], rest) = bytes.split_first_chunk()? else { return None };
        let (id, rest) = rest.split_first_chunk()?;
        let (stream, rest) = rest.split_first_chunk()?;
        let (revision, rest) = rest.split_first_chunk()?;
        let (number, rest) = rest.split_first_chunk()?;
        let (made, table) = rest.split_first_chunk()?;
        let table = std::str::from_utf8(table).ok()?.to_owned();
        let revision = Revision(u64::from_be_bytes(*revision));
        let at = Position { revision, number: u32::from_be_bytes(*number) };
        let stream = (TableId::new(u64::from_be_bytes(*id)), u16::from_be_bytes(*stream));
        Some((Self { table, stream, at }, u64::from_be_bytes(*made)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_come_back_from_their_texts() {
        let at = Position { revision: Revision(123), number: 7 };
        let text = sequence(at);
        assert_eq!((text.len(), position(&text)), (31, Some(at)));
        for wrong in
            ["", "1", &text[1..], &text[..30], &format!("{text}0"), &text.replace('1', "+")]
        {
            assert_eq!(position(wrong), None, "{wrong}");
        }
        let table = "Music".to_owned();
        let stream = (TableId::new(9), 3);
        let iterator = Iterator { table: table.clone(), stream, at };
        let text = iterator.to_text(UnixMillis(1000));
        let read = Iterator::read(Some(&text), UnixMillis(2000)).expect("it is one");
        assert_eq!((read.table, read.stream, read.at), (table, stream, at));
        assert!(Iterator::read(Some(&text), UnixMillis(1_000_000)).is_err(), "too old");
        assert!(Iterator::read(Some("AAAA"), UnixMillis(0)).is_err());
    }

    #[test]
    fn a_stream_is_labelled_by_its_beginning() {
        let begun_at_ms = UnixMillis(1_767_225_600_123);
        let stream = Stream {
            number: 3,
            view: View::KeysOnly,
            begun_at_ms,
            ended_at_ms: None,
            is_spread: false,
            site_tag: None,
        };
        assert_eq!(label(&stream), "2026-01-01T00:00:00.123");
        assert_eq!(shard(&stream, 3), "shardId-00000001767225600123-00000003");
        let at_standby = Stream { site_tag: Some(0xbeef), ..stream };
        assert_eq!(shard(&at_standby, 3), "shardId-00000001767225600123-beef0003");
    }
}
