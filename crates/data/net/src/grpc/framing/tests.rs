//! The framing against itself, and against tonic's, which version 0.3 uses.

use std::collections::VecDeque;

use bytes::BufMut as _;
use http::StatusCode;
use shards::Frame as ShardFrame;
use tonic::codec::{DecodeBuf, Decoder, EncodeBody, EncodeBuf, Encoder};
use tonic::{Status, Streaming};
use types::limits::FRAME_BYTES;

use super::*;
use crate::limits::MESSAGE_FRAMES;
use crate::wire::{self, Feed};

/// A body that has arrived.
struct Arrived(VecDeque<Frame<Bytes>>);

impl Body for Arrived {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Poll::Ready(self.0.pop_front().map(Ok))
    }
}

async fn frames_of<B: Body<Error: Error>>(body: B) -> Vec<Frame<B::Data>> {
    let mut body = std::pin::pin!(body);
    let mut frames = Vec::new();
    while let Some(frame) = poll_fn(|context| body.as_mut().poll_frame(context)).await {
        frames.push(frame.expect("a frame"));
    }
    frames
}

/// Carries `body` in frames of at most `step` bytes.
async fn carry(body: impl Body<Error: Error>, step: usize) -> Arrived {
    let mut arrived = VecDeque::new();
    for frame in frames_of(body).await {
        match frame.into_data() {
            Ok(mut data) => {
                let data = data.copy_to_bytes(data.remaining());
                arrived.extend(data.chunks(step).map(|part| Frame::data(data.slice_ref(part))));
            }
            Err(frame) => arrived.extend(frame.into_trailers().ok().map(Frame::trailers)),
        }
    }
    Arrived(arrived)
}

fn response(messages: Vec<Message>) -> MessageBody {
    let (sender, receiver) = mpsc::channel(messages.len());
    messages.into_iter().for_each(|message| sender.try_send(message).expect("room"));
    MessageBody::response(receiver, JoinSet::new())
}

struct Verbatim;

impl Encoder for Verbatim {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(message);
        Ok(())
    }
}

impl Decoder for Verbatim {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

#[tokio::test]
async fn tonic_and_this_framing_read_each_other_however_the_bytes_are_split() {
    let long: Bytes = (0..=250).cycle().take(400_000).collect();
    let message = |lens: &[usize]| Message {
        pieces: lens.iter().map(|len| long.slice(long.len() - len..)).collect(),
    };
    let short = vec![message(&[]), message(&[1]), message(&[0, 300, 2])];
    let mixed = vec![message(&[9, 65_536, 3, 0, 400_000, 40_000, 7]), message(&[5])];
    for (messages, step) in [(&short, 1), (&short, 7), (&mixed, 16_384), (&mixed, 100_001)] {
        let wanted: Vec<Bytes> = messages.iter().map(|it| it.pieces.concat().into()).collect();
        let ours = carry(response(messages.clone()), step).await;
        let mut tonic_reader = Streaming::new_response(Verbatim, ours, StatusCode::OK, None, None);
        let source = futures::stream::iter(wanted.clone().into_iter().map(Ok));
        let theirs = EncodeBody::new_server(Verbatim, source, None, Default::default(), None);
        let mut reader = MessageReader::response(carry(theirs, step).await);
        for message in wanted.into_iter().map(Some).chain([None]) {
            assert!(tonic_reader.message().await.expect("well-formed") == message);
            assert!(reader.next().await.expect("well-formed").map(Pieces::into_bytes) == message);
        }
    }
}

#[tokio::test]
async fn neither_side_copies_the_frames_of_a_shard() {
    let memory = Bytes::from(vec![7; MESSAGE_FRAMES * FRAME_BYTES]);
    let frame = |payload| ShardFrame { payload: memory.slice_ref(payload), checksum: 1 };
    let frames: Vec<_> = memory.chunks(FRAME_BYTES).map(frame).collect();
    let mut lent_bytes = 0;
    for sent in frames_of(response(vec![wire::feed(frames.clone())])).await {
        let Ok(mut data) = sent.into_data() else { continue };
        while data.has_remaining() {
            let chunk = data.chunk();
            if memory.as_ptr_range().contains(&chunk.as_ptr()) {
                lent_bytes += chunk.len();
            }
            data.advance(chunk.len());
        }
    }
    assert_eq!(lent_bytes, memory.len());

    let body = response(vec![wire::feed(frames.clone())]);
    let arrived = carry(body, HTTP2_FRAME_BYTES as usize).await;
    let buffers: Vec<Bytes> = arrived.0.iter().filter_map(Frame::data_ref).cloned().collect();
    assert_eq!(buffers.len(), 4);
    let message = MessageReader::response(arrived).next().await.expect("whole").expect("one");
    let (feed, payloads): (Feed, _) = wire::unpack(message).expect("a head");
    let received = wire::join(feed.frames.expect("frames"), payloads).expect("frames");
    assert!(received == frames);
    for frame in received {
        assert!(buffers.iter().any(|it| it.as_ptr_range().contains(&frame.payload.as_ptr())));
    }
}

#[tokio::test]
async fn a_malformed_or_unfinished_body_cuts_the_call() {
    let body = |bytes: &'static [u8]| Arrived([Frame::data(Bytes::from_static(bytes))].into());
    for bytes in [&[0, 0][..], &[0, 0, 0, 0, 2, 7], &[1, 0, 0, 0, 0], &[0, 0, 0, 0, 3, 7, 7, 7]] {
        let mut reader = MessageReader::request(body(bytes), 2);
        for _ in 0..2 {
            assert!(matches!(reader.next().await, Err(LinkError::Cut(_))), "{bytes:?}");
        }
    }
    assert!(matches!(MessageReader::request(body(&[]), 2).next().await, Ok(None)));
    assert!(MessageReader::response(body(&[])).next().await.is_err(), "no status");
    let failure = HeaderMap::from_iter([(STATUS, HeaderValue::from_static("13"))]);
    let failed = Arrived([Frame::trailers(failure)].into());
    assert!(MessageReader::response(failed).next().await.is_err());
}
