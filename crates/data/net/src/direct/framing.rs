//! The pieces on a direct connection, in both directions. Each long piece of a message stays a piece of its own.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes};
use tokio::io::AsyncBufRead;

use crate::landing::FrameLanding;
use crate::limits::{MESSAGE_MAX_BYTES, PIECE_MIN_BYTES};
use crate::link::{LinkError, Message, Refusal, cut, unreached};
use crate::pieces::Pieces;

const PREFIX_BYTES: usize = 5;

const PART: u8 = 0;
const LAST_PART: u8 = 1;
const END: u8 = 2;
const REFUSED: u8 = 3;

/// The reason of a server that is about to end.
const CLOSING: u8 = 0;
const REASONS: [(u8, Refusal); 4] = [
    (1, Refusal::Banned),
    (2, Refusal::Outdated),
    (3, Refusal::UnknownKey),
    (4, Refusal::NotServed),
];

fn put_prefix(to: &mut Pieces, kind: u8, len: usize) {
    to.copy(&[kind]);
    to.copy(&(len as u32).to_be_bytes());
}

/// Appends `message`. Neighbouring short pieces become one.
pub(super) fn put_message(to: &mut Pieces, message: &Message) {
    let is_short = |piece: &Bytes| piece.len() < PIECE_MIN_BYTES;
    let mut runs = message.pieces.chunk_by(|one, next| is_short(one) && is_short(next)).peekable();
    if runs.peek().is_none() {
        put_prefix(to, LAST_PART, 0);
    }
    while let Some(run) = runs.next() {
        let kind = if runs.peek().is_some() { PART } else { LAST_PART };
        put_prefix(to, kind, run.iter().map(Bytes::len).sum());
        run.iter().for_each(|piece| to.push(piece.clone()));
    }
}

/// Appends the end of this side's messages.
pub(super) fn put_end(to: &mut Pieces) {
    put_prefix(to, END, 0);
}

/// Appends a server's notice that it takes no call. Without a `refusal`, it is about to end.
pub(super) fn put_refusal(to: &mut Pieces, refusal: Option<Refusal>) {
    let reason = REASONS.into_iter().find(|(_, known)| Some(*known) == refusal);
    put_prefix(to, REFUSED, 1);
    to.copy(&[reason.map_or(CLOSING, |(code, _)| code)]);
}

fn refusal_of(reason: &[u8]) -> LinkError {
    match REASONS.into_iter().find(|(code, _)| reason == [*code]) {
        Some((_, refusal)) => LinkError::Refused(refusal),
        None => unreached("the node is about to end"),
    }
}

/// Collects the messages of the other side. Its state survives a poll that is given up.
#[derive(Default)]
pub(super) struct PieceReader {
    prefix: Vec<u8>,
    piece: Option<OpenPiece>,
    message: Pieces,
}

/// A piece whose prefix was read.
struct OpenPiece {
    kind: u8,
    buffer: Vec<u8>,
    padding_bytes: usize,
    missing_bytes: usize,
}

impl PieceReader {
    /// The next message; `None` at the end of the other side's messages.
    pub(super) fn poll_message(
        &mut self,
        mut stream: Pin<&mut impl AsyncBufRead>,
        context: &mut Context<'_>,
        mut landing: Option<&mut FrameLanding>,
    ) -> Poll<Result<Option<Pieces>, LinkError>> {
        loop {
            if let Some(piece) = self.piece.take_if(|piece| piece.missing_bytes == 0) {
                let mut bytes = Bytes::from(piece.buffer);
                bytes.advance(piece.padding_bytes);
                match piece.kind {
                    PART | LAST_PART => self.add(bytes),
                    END if !self.message.has_remaining() => return Poll::Ready(Ok(None)),
                    REFUSED => return Poll::Ready(Err(refusal_of(&bytes))),
                    _ => return Poll::Ready(Err(cut("a malformed piece"))),
                }
                if piece.kind == LAST_PART {
                    return Poll::Ready(Ok(Some(std::mem::take(&mut self.message))));
                }
            }
            let arrived = ready!(stream.as_mut().poll_fill_buf(context)).map_err(cut)?;
            if arrived.is_empty() {
                return Poll::Ready(Err(cut("the other side has closed the connection")));
            }
            let taken = self.take(arrived, landing.as_deref_mut())?;
            stream.as_mut().consume(taken);
        }
    }

    fn add(&mut self, piece: Bytes) {
        // Most messages have one short piece, which `push` would copy.
        match self.message.has_remaining() {
            true => self.message.push(piece),
            false => self.message = piece.into(),
        }
    }

    /// Takes the bytes of `arrived` that belong to the current prefix or piece, and returns their number.
    fn take(
        &mut self,
        arrived: &[u8],
        landing: Option<&mut FrameLanding>,
    ) -> Result<usize, LinkError> {
        if let Some(piece) = &mut self.piece {
            let taken = arrived.len().min(piece.missing_bytes);
            piece.buffer.extend_from_slice(&arrived[..taken]);
            piece.missing_bytes -= taken;
            return Ok(taken);
        }
        let taken = arrived.len().min(PREFIX_BYTES - self.prefix.len());
        self.prefix.extend_from_slice(&arrived[..taken]);
        let [kind, a, b, c, d] = self.prefix[..] else { return Ok(taken) };
        self.prefix.clear();
        let len = u32::from_be_bytes([a, b, c, d]) as usize;
        if len > MESSAGE_MAX_BYTES - self.message.remaining() {
            return Err(cut("a message exceeds the limit"));
        }
        let buffer = match landing.filter(|_| len >= PIECE_MIN_BYTES) {
            Some(landing) => landing.next_buffer(len),
            None => Vec::with_capacity(len),
        };
        self.piece =
            Some(OpenPiece { kind, padding_bytes: buffer.len(), buffer, missing_bytes: len });
        Ok(taken)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use runtime::disk::DIRECT_ALIGN_BYTES;
    use shards::{FramePool, ShardHeader};
    use tokio::io::BufReader;
    use types::limits::FRAME_BYTES;

    use super::*;

    fn encoded(messages: &[Vec<Bytes>]) -> Bytes {
        let mut wire = Pieces::default();
        for pieces in messages {
            put_message(&mut wire, &Message { pieces: pieces.clone() });
        }
        put_end(&mut wire);
        wire.into_bytes()
    }

    /// Reads up to the end, from a stream that delivers `step` bytes at a time.
    async fn decoded(
        wire: &[u8],
        step: usize,
        mut landing: Option<FrameLanding>,
    ) -> Result<Vec<Pieces>, LinkError> {
        let mut stream = BufReader::with_capacity(step, wire);
        let mut reader = PieceReader::default();
        let mut messages = Vec::new();
        loop {
            let next = poll_fn(|context| {
                reader.poll_message(Pin::new(&mut stream), context, landing.as_mut())
            });
            match next.await? {
                Some(message) => messages.push(message),
                None => return Ok(messages),
            }
        }
    }

    #[test]
    fn golden_pieces() {
        let wire = encoded(&[vec!["ab".into(), "c".into()], vec![]]);
        assert_eq!(wire[..], [1, 0, 0, 0, 3, b'a', b'b', b'c', 1, 0, 0, 0, 0, 2, 0, 0, 0, 0]);
        let mut wire = Pieces::default();
        put_refusal(&mut wire, Some(Refusal::UnknownKey));
        assert_eq!(wire.into_bytes()[..], [3, 0, 0, 0, 1, 3]);
    }

    #[tokio::test]
    async fn messages_arrive_whole_however_their_bytes_are_split() {
        let long = |byte| Bytes::from(vec![byte; FRAME_BYTES]);
        let messages = [
            vec!["head".into(), long(1), long(2), "a".into(), Bytes::new(), "b".into()],
            vec![],
            vec![long(3)],
        ];
        for step in [1, 3, 16_384, 1 << 20] {
            let heard = decoded(&encoded(&messages), step, None).await.unwrap();
            let heard: Vec<Bytes> = heard.into_iter().map(Pieces::into_bytes).collect();
            assert!(heard == messages.each_ref().map(|pieces| pieces.concat()), "{step}");
        }
    }

    #[tokio::test]
    async fn each_frame_lands_alone_and_in_phase_with_its_file() {
        let frame = Bytes::from(vec![7; FRAME_BYTES]);
        let message = vec!["head".into(), frame.clone(), frame.clone()];
        let landing = FrameLanding::in_phase(FramePool::default());
        let heard = decoded(&encoded(&[message.clone(), message]), 5000, Some(landing)).await;
        let mut number = 0;
        for mut message in heard.unwrap() {
            assert_eq!(message.copy_to_bytes(4), "head");
            while message.has_remaining() {
                let landed = message.copy_to_bytes(FRAME_BYTES);
                let offset = ShardHeader::frame_offset(number) as usize;
                assert_eq!(
                    landed.as_ptr().addr() % DIRECT_ALIGN_BYTES,
                    offset % DIRECT_ALIGN_BYTES
                );
                assert!(landed.is_unique() && landed == frame);
                number += 1;
            }
        }
        assert_eq!(number, 4);
    }

    #[tokio::test]
    async fn a_broken_stream_is_no_end_of_the_messages() {
        let whole = encoded(&[vec!["abc".into()]]);
        let too_long = [&[PART, 0, 0, 0, 1, 9, LAST_PART][..], &[0, 0x40, 0, 0]].concat();
        let mut wires = vec![&[9, 0, 0, 0, 0][..], &[0, 0, 0, 0, 1, 9, 2, 0, 0, 0, 0], &too_long];
        wires.extend((0..whole.len()).map(|len| &whole[..len]));
        for wire in wires {
            assert!(matches!(decoded(wire, 64, None).await, Err(LinkError::Cut(_))), "{wire:?}");
        }
        let error = decoded(&too_long, 64, None).await.unwrap_err();
        assert!(error.to_string().contains("exceeds the limit"), "{error}");
    }

    #[tokio::test]
    async fn a_refusal_keeps_its_reason() {
        for refusal in REASONS.map(|(_, refusal)| Some(refusal)).into_iter().chain([None]) {
            let mut wire = Pieces::default();
            put_refusal(&mut wire, refusal);
            let heard = decoded(&wire.into_bytes(), 64, None).await.unwrap_err();
            match refusal {
                Some(refusal) => assert_eq!(heard, LinkError::Refused(refusal)),
                None => assert!(matches!(heard, LinkError::Unreached(_))),
            }
        }
    }
}
