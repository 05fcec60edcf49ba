//! Publishes to NATS JetStream and waits for the stream's acknowledgement
//! (<https://docs.nats.io/reference/reference-protocols/nats-protocol>). A connection carries one request at a time.

use std::io;
use std::time::Duration;

use outbound::{Endpoint, OutboundClient, OutboundStream};
use parking_lot::Mutex;
use runtime::Runtime;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};

use crate::error::EventError;
use crate::targets::TargetSecrets;

const DEFAULT_PORT: u16 = 4222;
const DEADLINE: Duration = Duration::from_secs(10);
/// Bounds a line of the protocol, and an answer.
const READ_MAX_BYTES: u64 = 64 << 10;

pub(crate) struct NatsPublisher {
    client: OutboundClient,
    runtime: Runtime,
    endpoint: Endpoint,
    subject: String,
    /// The argument of `CONNECT`.
    greeting: Value,
    idle: Mutex<Vec<NatsConnection>>,
}

struct NatsConnection {
    stream: BufReader<Box<dyn OutboundStream>>,
    inbox: String,
}

impl NatsPublisher {
    pub(crate) fn new(
        client: OutboundClient,
        runtime: Runtime,
        secrets: &TargetSecrets,
    ) -> Result<Self, EventError> {
        let (scheme, rest) = secrets.url.split_once("://").unwrap_or_default();
        let (server, subject) = rest.split_once('/').unwrap_or((rest, ""));
        if server.contains('@') {
            return Err(EventError::invalid(
                "give the token, or USER:PASSWORD, in --token-file and not in the URL",
            ));
        }
        let is_in_word = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        if subject.len() > 255
            || !subject.split('.').all(|it| !it.is_empty() && it.bytes().all(is_in_word))
        {
            return Err(EventError::invalid(
                "name a subject without wildcards, as in nats://HOST/uploads.photos",
            ));
        }
        let mut greeting = json!({
            "name": "undercroft", "verbose": false, "pedantic": false, "protocol": 1, "headers": true, "no_responders": true,
        });
        match secrets.token.as_deref().map(|token| token.split_once(':').ok_or(token)) {
            Some(Ok((user, password))) => {
                (greeting["user"], greeting["pass"]) = (user.into(), password.into())
            }
            Some(Err(token)) => greeting["auth_token"] = token.into(),
            None => {}
        }
        let endpoint = Endpoint::parse(server, DEFAULT_PORT, scheme == "tls")?;
        client.guard().check(&endpoint)?;
        Ok(Self {
            client,
            runtime,
            endpoint,
            subject: subject.to_owned(),
            greeting,
            idle: Mutex::default(),
        })
    }

    /// Signs in, and refuses a subject that no stream takes. The key need not be allowed to ask for that.
    pub(crate) async fn test(&self) -> Result<(), String> {
        let mut connection = self.within_deadline(self.connect()).await?;
        let question = json!({ "subject": self.subject }).to_string();
        let answer = connection.request("$JS.API.STREAM.NAMES", "test", &question);
        match self.within_deadline(answer).await {
            Ok(None) => Err(format!("the NATS server at {} has no JetStream", self.endpoint)),
            Ok(Some(answer)) if answer["total"] == 0 => Err(self.no_stream()),
            Ok(Some(_)) | Err(_) => Ok(()),
        }
    }

    /// The stream drops a repetition of `id` within its window for duplicates.
    pub(crate) async fn send(&self, id: &str, body: &str) -> Result<(), String> {
        let kept = self.idle.lock().pop();
        let mut connection = match kept {
            Some(connection) => connection,
            None => self.within_deadline(self.connect()).await?,
        };
        let answer = self.within_deadline(connection.request(&self.subject, id, body)).await?;
        let answer = answer.ok_or_else(|| self.no_stream())?;
        if answer["seq"].as_u64().is_none() || !answer["error"].is_null() {
            return Err(format!(
                "NATS at {} did not store the event: {}",
                self.endpoint, answer["error"]
            ));
        }
        self.idle.lock().push(connection);
        Ok(())
    }

    fn no_stream(&self) -> String {
        format!(
            "no JetStream stream at {} takes the subject {}: create one",
            self.endpoint, self.subject
        )
    }

    async fn within_deadline<T>(
        &self,
        work: impl Future<Output = io::Result<T>>,
    ) -> Result<T, String> {
        let ended = runtime::timeout(&*self.runtime.clock, DEADLINE, Box::pin(work)).await;
        let ended = ended.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into()));
        ended.map_err(|error| format!("NATS at {}: {error}", self.endpoint))
    }

    async fn connect(&self) -> io::Result<NatsConnection> {
        let connected = self.client.guard().connect(&self.endpoint, &*self.runtime.clock).await;
        let mut plain = BufReader::new(connected.map_err(io::Error::other)?);
        // The server greets in plain text, and then waits for the handshake.
        let greeting = read_line(&mut plain).await?;
        let info: Option<Value> =
            greeting.strip_prefix("INFO ").and_then(|it| serde_json::from_str(it).ok());
        let stream = match info.ok_or_else(|| io::Error::other("it is no NATS server"))?["tls_required"]
            == true
        {
            _ if self.endpoint.is_tls => self
                .client
                .start_tls(&self.endpoint, plain.into_inner())
                .await
                .map_err(io::Error::other)?,
            true => return Err(io::Error::other("it requires TLS: use tls://")),
            false => Box::new(plain.into_inner()),
        };
        let inbox = format!("_INBOX.{:032x}", self.runtime.entropy.u128());
        let mut connection = NatsConnection { stream: BufReader::new(stream), inbox };
        connection
            .write(&format!("CONNECT {}\r\nSUB {} 1\r\nPING\r\n", self.greeting, connection.inbox))
            .await?;
        while connection.next_line().await? != "PONG" {}
        Ok(connection)
    }
}

impl NatsConnection {
    /// `None` if the subject has no responder.
    async fn request(&mut self, subject: &str, id: &str, body: &str) -> io::Result<Option<Value>> {
        let headers = format!("NATS/1.0\r\nNats-Msg-Id: {id}\r\n\r\n");
        let (inbox, head_len, len) = (&self.inbox, headers.len(), headers.len() + body.len());
        self.write(&format!("HPUB {subject} {inbox} {head_len} {len}\r\n{headers}{body}\r\n"))
            .await?;
        let (head_len, len) = loop {
            let line = self.next_line().await?;
            let mut numbers = line.rsplit(' ').map(str::parse::<u64>);
            match (line.split(' ').next(), numbers.next(), numbers.next()) {
                (Some("MSG"), Some(Ok(len)), _) => break (0, len),
                (Some("HMSG"), Some(Ok(len)), Some(Ok(head_len))) => break (head_len, len),
                _ => {}
            }
        };
        if len > READ_MAX_BYTES || head_len > len {
            return Err(io::Error::other("its answer is too long"));
        }
        let mut answer = vec![0; len as usize + 2];
        self.stream.read_exact(&mut answer).await?;
        if answer.starts_with(b"NATS/1.0 503") {
            return Ok(None);
        }
        Ok(Some(serde_json::from_slice(&answer[head_len as usize..])?))
    }

    async fn write(&mut self, text: &str) -> io::Result<()> {
        self.stream.write_all(text.as_bytes()).await?;
        self.stream.flush().await
    }

    /// Answers pings, and turns the server's errors into ours.
    async fn next_line(&mut self) -> io::Result<String> {
        let line = read_line(&mut self.stream).await?;
        if let Some(reason) = line.strip_prefix("-ERR ") {
            return Err(io::Error::other(reason.replace(char::is_control, " ")));
        }
        if line == "PING" {
            self.write("PONG\r\n").await?;
        }
        Ok(line)
    }
}

async fn read_line(
    stream: &mut BufReader<impl tokio::io::AsyncRead + Unpin>,
) -> io::Result<String> {
    let mut line = String::new();
    stream.take(READ_MAX_BYTES).read_line(&mut line).await?;
    let line = line
        .strip_suffix("\r\n")
        .ok_or_else(|| io::Error::other("it has closed the connection"))?;
    Ok(line.to_owned())
}
