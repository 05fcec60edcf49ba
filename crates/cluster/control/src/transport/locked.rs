//! The control sockets of a server that waits for shares. They take `key unlock`, and tell every other command why not.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt as _};
use host::unlock::Unlock;
use runtime::Clock;
use runtime::disk::Disk;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use zeroize::Zeroizing;

use super::client::is_listening;
use super::protocol::{Line, decode};
use super::socket::ControlSocket;
use crate::keyring_copy::{KeyringCopyError, UnlockKeyring, Unlocked};
use crate::operation::{Operation as _, Refusal};

const REQUEST_MAX_BYTES: u64 = 1 << 20;
const REQUESTS_MAX: usize = 16;
/// The pause after a failed `accept`.
const ACCEPT_PAUSE: Duration = Duration::from_secs(1);

/// Listens in each of `dirs` that exists, and in which no other server does. Never returns. Dropping it removes the sockets.
pub async fn serve(
    unlock: Arc<Unlock>,
    dirs: Vec<PathBuf>,
    disk: Arc<dyn Disk>,
    clock: &dyn Clock,
) -> ! {
    let open = |dir: &PathBuf| {
        // This process may not hold the locks of the drives yet.
        runtime::off_the_runtime(|| {
            (!is_listening(dir)).then(|| ControlSocket::open(dir, disk.clone()).ok())
        })?
    };
    let sockets: Vec<ControlSocket> = dirs.iter().filter_map(open).collect();
    join_all(sockets.iter().map(|socket| accept(socket, &unlock, clock))).await;
    std::future::pending().await
}

async fn accept(socket: &ControlSocket, unlock: &Arc<Unlock>, clock: &dyn Clock) {
    let mut answers = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = socket.accept(), if answers.len() < REQUESTS_MAX => match accepted {
                // A task of its own, because the answer to `key unlock` must outlive the lock.
                Ok(stream) => answers.push(tokio::spawn(answer(stream, unlock.clone()))),
                Err(_) => clock.sleep(ACCEPT_PAUSE).await,
            },
            Some(_) = answers.next() => {}
        }
    }
}

async fn answer(stream: UnixStream, unlock: Arc<Unlock>) -> std::io::Result<()> {
    let (input, mut output) = stream.into_split();
    let mut message = Zeroizing::new(String::new());
    BufReader::new(input).take(REQUEST_MAX_BYTES).read_line(&mut message).await?;
    let line = run(&message, &unlock).await.map_or_else(Line::Error, Line::Done);
    output.write_all((serde_json::to_string(&line)? + "\n").as_bytes()).await
}

async fn run(message: &str, unlock: &Unlock) -> Result<Value, String> {
    let request = serde_json::from_str(message).ok().and_then(decode);
    let request = request.filter(|(name, _)| name == UnlockKeyring::NAME);
    let request =
        request.and_then(|(_, arguments)| serde_json::from_value::<UnlockKeyring>(arguments).ok());
    let Some(UnlockKeyring { text }) = request else {
        let reason = unlock.reason().borrow().clone();
        return Err(reason.unwrap_or_else(|| "the server is starting: try again".to_owned()));
    };
    let keyring = host::keyring::parse(&text.0);
    let keyring =
        keyring.map_err(|error| Refusal::from(KeyringCopyError::Malformed(error)).message)?;
    unlock.offer(keyring).await.map_err(|error| error.to_string())?;
    tracing::info!("an operator has unlocked this machine with the saved keyring");
    serde_json::to_value(Unlocked { was_locked: true }).map_err(|error| error.to_string())
}
