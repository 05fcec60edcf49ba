//! Helps a machine that knows none of the others, as docs/operate/health.md describes.

use std::rc::Rc;
use std::time::Duration;

use super::Operator;
use crate::site::Server;

const LOOK_EVERY: Duration = Duration::from_secs(1);

impl Operator<'_> {
    /// Follows the advice in the log of each start that waits for machines that have left. Never returns.
    pub(crate) async fn watch_stranded_machines<T>(&self) -> T {
        loop {
            self.site.sleep(LOOK_EVERY).await;
            for server in self.site.servers() {
                if server.is_stranded.take() {
                    self.introduce_peer(&server).await;
                }
            }
        }
    }

    /// The setting stays, also after that peer has left, because operators forget it.
    async fn introduce_peer(&self, server: &Rc<Server>) {
        let site = self.site;
        let peers = server.peers(site);
        // The log repeats its advice if no peer runs now.
        let running = peers.iter().filter(|peer| peer.is_running() && !peer.is_waiting.get());
        let Some(peer) = running.filter_map(|peer| peer.as_peer(site)).next_back() else { return };
        site.timeline.step(format_args!("{server} knows no peer, and gets --peer={peer}"));
        site.timeline.count("a machine knows none of the others");
        server.introduced_peer.replace(Some(peer));
        site.restart(server).await;
    }
}
