//! Lines to the processes of other nodes: all that this crate asks of a network.
//!
//! Who connects, proves who it is and gives up those that are dead is behind [`Peers`] and [`Line`]. Texts of any length go
//! over a line in messages of a bounded one: a length (4 bytes, big-endian), and the text. Not here: what the texts say.

#[cfg(test)]
mod tests;
mod wire;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use types::NodeId;

pub use wire::Wire;

/// Longest message of a line, in bytes.
pub const MESSAGE_MAX_BYTES: usize = 1 << 20;

/// The way to the processes of other nodes.
#[async_trait::async_trait]
pub trait Peers: Send + Sync + 'static {
    /// Lays a line to the process that `node` is in. At its other end is whoever these lines are for: either
    /// `kv_raft::Raft::answer` or [`crate::remote::answer`], which do not understand each other's.
    ///
    /// # Errors
    /// Why not, for people.
    async fn open(&self, node: NodeId) -> Result<Box<dyn Line>, String>;
}

/// One conversation: messages both ways, each whole and in order. A sender waits when the receiver does not read.
/// Dropping it ends it, and the other end is dropped or hears so.
#[async_trait::async_trait]
pub trait Line: Send {
    /// Hands over a message of at most [`MESSAGE_MAX_BYTES`].
    ///
    /// # Errors
    /// Why the line is dead, for people.
    async fn send(&mut self, message: Bytes) -> Result<(), String>;

    /// The next message of the other end; `None` when it has hung up. The call may be dropped as long as nothing has come.
    ///
    /// # Errors
    /// Why the line is dead, for people.
    async fn receive(&mut self) -> Result<Option<Bytes>, String>;
}

/// Says a text of any length.
pub async fn say(line: &mut dyn Line, mut text: Bytes) -> Result<(), String> {
    let len = u32::try_from(text.len()).map_err(|_| "a text is too long for a line".to_owned())?;
    let head = text.split_to(text.len().min(MESSAGE_MAX_BYTES - 4));
    let mut first = BytesMut::with_capacity(4 + head.len());
    first.put_u32(len);
    first.put(head);
    line.send(first.freeze()).await?;
    while !text.is_empty() {
        line.send(text.split_to(text.len().min(MESSAGE_MAX_BYTES))).await?;
    }
    Ok(())
}

/// The next text of at most `most` bytes; `None` when the other end has hung up before it.
pub async fn hear(line: &mut dyn Line, most: usize) -> Result<Option<Bytes>, String> {
    let Some(mut part) = line.receive().await? else { return Ok(None) };
    let len = part.try_get_u32().map_err(|_| "a message has no length".to_owned())? as usize;
    if len > most || part.len() > len {
        return Err(format!("a text of {len} bytes is not what belongs here"));
    }
    if part.len() == len {
        return Ok(Some(part));
    }
    // Memory for what has come, not for what is announced.
    let mut whole = BytesMut::from(part);
    while whole.len() < len {
        let part = line.receive().await?.filter(|part| !part.is_empty());
        let part =
            part.ok_or_else(|| "the other end hung up in the middle of a text".to_owned())?;
        if whole.len() + part.len() > len {
            return Err("a text is longer than was announced".to_owned());
        }
        whole.extend_from_slice(&part);
    }
    Ok(Some(whole.freeze()))
}
