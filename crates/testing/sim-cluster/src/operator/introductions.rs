//! Helps a machine that knows none of the others, or whose key they have replaced, as docs/operate/health.md describes.

use std::rc::Rc;
use std::time::Duration;

use super::Operator;
use crate::Finding;
use crate::site::Server;

const LOOK_EVERY: Duration = Duration::from_secs(1);

impl Operator<'_> {
    /// Follows the advice in the log of each start that cannot reach the others. Never returns.
    pub(crate) async fn watch_stranded_machines<T>(&self) -> T {
        loop {
            self.site.sleep(LOOK_EVERY).await;
            for server in self.site.servers() {
                if server.is_stranded.take() {
                    self.introduce_peer(&server).await;
                }
                if let Some(line) = server.asked_admission.take() {
                    self.admit(&server, &line).await;
                }
            }
        }
    }

    /// Runs the `node accept-key` of `line`. The next start repeats its advice if that fails.
    async fn admit(&self, server: &Server, line: &str) {
        let site = self.site;
        if !server.had_rollback.get() {
            let evidence = format!("{server} asks for `{line}`");
            site.report(Finding::new("only a machine from an old image loses its key", evidence));
        }
        let running = server.peers(site).into_iter().filter(|peer| peer.is_running());
        if let Some(peer) = site.keys.dice.pick(running)
            && self.run(&peer, line).await.is_success
        {
            site.timeline.count("the former key of a machine is accepted");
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
