//! Answers the calls on a direct connection, one after the other.

use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio_rustls::server::TlsStream;

use super::call::{CallSide, DirectCall, DirectConnection};
use crate::limits::{HANG_UP_LOOK_EVERY, WIND_UP_MAX};
use crate::link::{LinkError, cut, within};
use crate::listen::Serving;
use crate::peer_line::{PeerLine, SocketKind};
use crate::roster::Caller;
use crate::serve::Answerer;
use crate::service::Service;
use crate::tcp::BufferedSocket;

/// Serves `caller` until it closes the connection, or until the listener closes and the current call has ended.
pub(crate) async fn serve(
    stream: TlsStream<BufferedSocket>,
    place: OwnedSemaphorePermit,
    caller: &Caller,
    service: Service,
    line: &PeerLine,
    serving: &Serving,
) -> Result<(), LinkError> {
    stream.get_ref().0.get_ref().configure(super::probe_when_idle).map_err(cut)?;
    let mut connection = DirectConnection::new(stream, place);
    line.add(connection.meter(), SocketKind::Direct, &serving.clock);
    let clock = &*serving.clock;
    let mut closing = std::pin::pin!(serving.closing());
    loop {
        let has_call = tokio::select! {
            biased;
            () = &mut closing => break,
            has_call = connection.has_call() => has_call,
        };
        if !has_call {
            return Ok(());
        }
        match serving.answerer(caller, service) {
            Ok(answerer) => connection = answer(connection, answerer, serving).await?,
            Err(refusal) => connection.refuse(Some(refusal)),
        }
        connection.finish();
        // A caller that is still sending finds the answer when it next looks, and then closes the connection.
        within(clock, serving.server.limits().stalled, connection.wind_up()).await?;
    }
    // A call may be on its way. The notice tells its caller that nothing of it was done.
    connection.refuse(None);
    within(clock, WIND_UP_MAX, connection.flush()).await
}

/// Lends `connection` to one call. The answerer is dropped when the caller hangs up, also while it waits for a drive.
async fn answer(
    connection: Box<DirectConnection>,
    answerer: Answerer,
    serving: &Serving,
) -> Result<Box<DirectConnection>, LinkError> {
    let socket = connection.meter();
    let (lender, returned) = oneshot::channel();
    let call = DirectCall::begin(connection, CallSide::Server, |lent| drop(lender.send(lent)));
    let hung_up = async {
        loop {
            serving.clock.sleep(HANG_UP_LOOK_EVERY).await;
            if socket.is_closed() {
                return;
            }
        }
    };
    tokio::select! {
        biased;
        () = answerer.answer(call) => returned.await.map_err(cut),
        () = hung_up => Err(cut("the caller has given the call up")),
    }
}
