//! What is said in a call: the form of a message.
//!
//! A message is the length of its head (four bytes, big-endian), the head (protobuf, see `messages`), and the payloads
//! of frames one after another. So payloads are neither copied nor looked at by the codec. Not here: who says what when
//! (`remote` and `serve`).

mod convert;
mod messages;

use bytes::{Buf, Bytes, BytesMut};
use shards::{Frame, ReadSource, ShardError};
use types::DriveId;
use types::limits::FRAME_BYTES;

use crate::link::{LinkError, Message};
use crate::pieces::Pieces;

pub(crate) use convert::named;
pub(crate) use messages::{
    Answer, Ask, Empty, Feed, Frames, Ids, List, Operation, Preamble, Read, Reply, Request, Scrub,
};

/// Version of the messages. A server refuses by name those that it does not know.
pub(crate) const VERSION: u32 = 1;
/// Bytes of a head's length.
const HEAD_LEN_BYTES: usize = 4;

/// What is no message of this version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a malformed message: {0}")]
pub(crate) struct Malformed(pub(crate) &'static str);

/// Why a call came to nothing.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The other side cannot be talked to.
    #[error(transparent)]
    Link(#[from] LinkError),
    /// It does not make sense.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// It speaks another version.
    #[error(
        "messages of version {0} came to a node that speaks version {VERSION}: bring both to one release"
    )]
    Version(u32),
    /// The drive refuses.
    #[error(transparent)]
    Shard(#[from] ShardError),
}

impl Failure {
    /// As the callers of a carrier hear it. A drive whose node does not answer is away.
    pub(crate) fn of(self, drive: DriveId) -> ShardError {
        match self {
            Self::Link(_) => ShardError::Away(drive),
            Self::Malformed(_) | Self::Version(_) => {
                ShardError::Io { drive, message: self.to_string() }
            }
            Self::Shard(error) => error,
        }
    }
}

impl Request {
    /// What is asked of `drive`.
    pub(crate) fn new(drive: DriveId, operation: Operation) -> Self {
        Self { version: VERSION, drive: drive.get(), operation: Some(operation) }
    }
}

/// A message without payloads.
pub(crate) fn pack(head: &impl prost::Message) -> Message {
    pack_with(head, Vec::new())
}

fn pack_with(head: &impl prost::Message, payloads: Vec<Bytes>) -> Message {
    let len = head.encoded_len();
    let mut first = BytesMut::with_capacity(HEAD_LEN_BYTES + len);
    first.extend_from_slice(&(len as u32).to_be_bytes());
    // Cannot fail: there is room for it.
    let _ = head.encode(&mut first);
    let mut pieces = payloads;
    pieces.insert(0, first.freeze());
    Message { pieces }
}

/// The head of a message, and its payloads.
pub(crate) fn unpack<H: prost::Message + Default>(
    message: impl Into<Pieces>,
) -> Result<(H, Pieces), Malformed> {
    let mut message = message.into();
    let short = Malformed("it is too short");
    let len = message.try_get_u32().map_err(|_| short)? as usize;
    if message.remaining() < len {
        return Err(short);
    }
    let head = H::decode(message.copy_to_bytes(len)).map_err(|_| Malformed("its head"))?;
    Ok((head, message))
}

/// Which drive is asked, and for what if the version is ours.
pub(crate) fn unpack_request(message: Bytes) -> (DriveId, Result<Operation, Failure>) {
    let Preamble { version, drive } = match unpack(message.clone()) {
        Ok((preamble, _)) => preamble,
        Err(malformed) => return (DriveId::new(0), Err(malformed.into())),
    };
    let operation = || {
        if version != VERSION {
            return Err(Failure::Version(version));
        }
        let (request, _) = unpack::<Request>(message)?;
        Ok(request.operation.ok_or(Malformed("an unknown request"))?)
    };
    (DriveId::new(drive), operation())
}

/// The outcome, or a part of it, and payloads that belong to it.
pub(crate) fn unpack_reply(message: impl Into<Pieces>) -> Result<(Answer, Pieces), Failure> {
    let (reply, payloads) = unpack::<Reply>(message)?;
    match reply.answer.ok_or(Malformed("an unknown answer"))? {
        Answer::Failed(failed) => Err(ShardError::try_from(failed)?.into()),
        answer => Ok((answer, payloads)),
    }
}

/// Frames that a client writes.
pub(crate) fn feed(frames: Vec<Frame>) -> Message {
    let (frames, payloads) = split(frames);
    pack_with(&Feed { frames: Some(frames), commit: false }, payloads)
}

/// All frames of a shard, and the order to commit it.
pub(crate) fn feed_whole(frames: Vec<Frame>) -> Message {
    let (frames, payloads) = split(frames);
    pack_with(&Feed { frames: Some(frames), commit: true }, payloads)
}

/// Frames that a server has read.
pub(crate) fn answer_frames(frames: Vec<Frame>, source: ReadSource) -> Message {
    let (frames, payloads) = split(frames);
    let frames = Frames { are_cached: source == ReadSource::PageCache, ..frames };
    pack_with(&Reply { answer: Some(Answer::Frames(frames)) }, payloads)
}

fn split(frames: Vec<Frame>) -> (Frames, Vec<Bytes>) {
    let lens = frames.iter().map(|frame| frame.payload.len() as u32).collect();
    let checksums = frames.iter().map(|frame| frame.checksum).collect();
    // Room for the head too.
    let mut payloads = Vec::with_capacity(frames.len() + 1);
    payloads.extend(frames.into_iter().map(|frame| frame.payload));
    (Frames { lens, checksums, are_cached: false }, payloads)
}

/// The frames of a message: slices of it.
pub(crate) fn join(heads: Frames, mut payloads: impl Buf) -> Result<Vec<Frame>, Malformed> {
    let Frames { lens, checksums, .. } = heads;
    let total = lens.iter().map(|len| *len as usize).sum::<usize>();
    let fits = lens.iter().all(|len| *len as usize <= FRAME_BYTES);
    if lens.len() != checksums.len() || !fits || total != payloads.remaining() {
        return Err(Malformed("its frames"));
    }
    let frames = lens.into_iter().zip(checksums);
    Ok(frames
        .map(|(len, checksum)| Frame { payload: payloads.copy_to_bytes(len as usize), checksum })
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn whole(message: &Message) -> Bytes {
        message.pieces.concat().into()
    }

    #[test]
    fn frames_travel_beside_their_heads() {
        let frame = |text: &'static [u8], checksum| Frame { payload: text.into(), checksum };
        let frames = vec![frame(b"abc", 5), frame(b"", 6), frame(b"de", 7)];
        let golden: &[u8] = &[
            0, 0, 0, 33, // length of the head
            0x0a, 31, // frames
            0x0a, 3, 3, 0, 2, // lengths
            0x12, 24, 5, 0, 0, 0, 0, 0, 0, 0, 6, 0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, b'a',
            b'b', b'c', b'd', b'e',
        ];
        let message = feed(frames.clone());
        assert_eq!(whole(&message), golden);
        let (head, payloads) = unpack::<Feed>(whole(&message)).expect("a message");
        assert_eq!(join(head.frames.expect("frames"), payloads), Ok(frames.clone()));
        let answer = answer_frames(frames.clone(), ReadSource::PageCache);
        let (head, payloads) = unpack::<Reply>(whole(&answer)).expect("one");
        let Some(Answer::Frames(heads)) = head.answer else { panic!("no frames") };
        assert!(heads.are_cached);
        assert_eq!(join(heads, payloads), Ok(frames));
    }

    #[test]
    fn what_is_no_message_is_refused() {
        for bytes in [&[][..], &[0, 0, 0], &[0, 0, 0, 2, 1], &[255, 255, 255, 255, 0]] {
            assert!(unpack::<Reply>(Bytes::copy_from_slice(bytes)).is_err(), "{bytes:?}");
        }
        let heads = |lens: &[u32], checksums: &[u64]| Frames {
            lens: lens.to_vec(),
            checksums: checksums.to_vec(),
            are_cached: false,
        };
        let payload = Bytes::from_static(b"abc");
        for wrong in
            [heads(&[2], &[0]), heads(&[3], &[]), heads(&[4], &[0]), heads(&[u32::MAX; 9], &[0; 9])]
        {
            assert!(join(wrong, payload.clone()).is_err());
        }
        let long = Bytes::from(vec![0; FRAME_BYTES + 1]);
        assert!(join(heads(&[FRAME_BYTES as u32 + 1], &[0]), long).is_err());
    }
}
