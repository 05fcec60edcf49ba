//! Connects to a name with several addresses, of which some may be silent (RFC 8305).

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use runtime::{Clock, timeout};
use tokio::net::{TcpStream, ToSocketAddrs, lookup_host};

/// The time after which the next address is tried too.
const HEAD_START: Duration = Duration::from_millis(250);

/// Resolves `target` and connects to the first address that answers. The caller sets the deadline.
///
/// # Errors
/// That of the resolver, or of the last address.
pub async fn connect_tcp(target: impl ToSocketAddrs, clock: &dyn Clock) -> io::Result<TcpStream> {
    let addresses = lookup_host(target).await?.collect();
    let stream = first_to_answer(addresses, clock, TcpStream::connect).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Starts `attempt` for one address after the other, and returns the first success. A slow attempt stays in the race.
///
/// # Errors
/// The last one, when all attempts have failed.
pub async fn first_to_answer<T, F: Future<Output = io::Result<T>>>(
    addresses: Vec<SocketAddr>,
    clock: &dyn Clock,
    attempt: impl Fn(SocketAddr) -> F,
) -> io::Result<T> {
    let (mut waiting, mut running) = (alternating(addresses).into_iter(), FuturesUnordered::new());
    let mut failure = io::Error::other("the host has no address");
    loop {
        running.extend(waiting.next().map(&attempt));
        let ended = match waiting.len() {
            0 => Some(running.next().await),
            _ => timeout(clock, HEAD_START, running.next()).await,
        };
        match ended {
            Some(Some(Ok(connection))) => return Ok(connection),
            Some(Some(Err(error))) => failure = error,
            Some(None) => return Err(failure),
            None => {}
        }
    }
}

/// Interleaves IPv6 and IPv4, because a broken route silences a whole family.
fn alternating(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let (mut v4, mut v6) = (0_usize.., 0_usize..);
    let rank = |it: SocketAddr| (if it.is_ipv4() { v4.next() } else { v6.next() }, it);
    let mut ranked: Vec<_> = addresses.into_iter().map(rank).collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, address)| address).collect()
}

#[cfg(test)]
mod tests {
    use runtime::RealClock;
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    #[tokio::test]
    async fn a_silent_address_does_not_fail_the_call() {
        let (clock, any) = (RealClock::new(), SocketAddr::from(([127, 0, 0, 1], 0)));
        let [silent, refusing] = [(); 2].map(|()| TcpSocket::new_v4().unwrap());
        silent.bind(any).unwrap();
        refusing.bind(any).unwrap();
        let (silent, working) = (silent.listen(0).unwrap(), TcpListener::bind(any).await.unwrap());
        let all = [silent.local_addr(), refusing.local_addr(), working.local_addr()];
        let all = all.map(Result::unwrap);
        // Linux answers no SYN while a listener's queue is full.
        let mut queued = Vec::new();
        while let Some(stream) = timeout(&clock, HEAD_START, TcpStream::connect(all[0])).await {
            queued.push(stream.unwrap());
        }
        let stream = timeout(&clock, Duration::from_secs(30), connect_tcp(&all[..], &clock)).await;
        assert_eq!(stream.expect("in time").unwrap().peer_addr().unwrap(), all[2]);
        let refused = connect_tcp(all[1], &clock).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    }

    #[test]
    fn families_take_turns() {
        let all = ["[::1]:1", "[::1]:2", "[::1]:3", "127.0.0.1:4"].map(|it| it.parse().unwrap());
        let ports: Vec<_> = alternating(all.into()).iter().map(SocketAddr::port).collect();
        assert_eq!(ports, [1, 4, 2, 3]);
    }
}
