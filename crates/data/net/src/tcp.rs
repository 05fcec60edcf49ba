//! Makes the TLS connections over TCP that gRPC and direct connections run on.

use std::sync::Arc;

use outbound::dial::connect_tcp;
use runtime::Clock;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::address::NodeAddress;
use crate::limits::{TLS_RECEIVE_BYTES, TLS_SEND_BYTES};
use crate::link::{LinkError, unreached};
use crate::peer_line::PeerLine;
use crate::socket::MeteredSocket;

/// A socket as TLS reads it.
pub(crate) type BufferedSocket = BufReader<MeteredSocket>;

pub(crate) fn buffered(tcp: TcpStream) -> BufferedSocket {
    BufReader::with_capacity(TLS_RECEIVE_BYTES, MeteredSocket::new(tcp))
}

/// Connects to one node.
#[derive(Clone)]
pub(crate) struct TcpDialer {
    pub(crate) address: NodeAddress,
    pub(crate) name: ServerName<'static>,
    pub(crate) config: Arc<ClientConfig>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) line: PeerLine,
}

impl TcpDialer {
    /// The same for connections with this ALPN name.
    pub(crate) fn speaking(&self, protocol: Vec<u8>) -> Self {
        let mut config = ClientConfig::clone(&self.config);
        config.alpn_protocols = vec![protocol];
        Self { config: Arc::new(config), ..self.clone() }
    }

    pub(crate) async fn connect(&self) -> Result<TcpStream, LinkError> {
        let NodeAddress { host, port, .. } = &self.address;
        connect_tcp((host.as_str(), *port), &*self.clock).await.map_err(unreached)
    }

    pub(crate) async fn shake_hands(
        &self,
        tcp: TcpStream,
    ) -> Result<TlsStream<BufferedSocket>, LinkError> {
        let connector = TlsConnector::from(self.config.clone());
        let mut stream =
            connector.connect(self.name.clone(), buffered(tcp)).await.map_err(unreached)?;
        stream.get_mut().1.set_buffer_limit(Some(TLS_SEND_BYTES));
        Ok(stream)
    }
}
