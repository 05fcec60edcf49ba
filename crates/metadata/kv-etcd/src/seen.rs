//! What this process has seen of etcd, so that it notices when etcd has gone back: when somebody restored an older
//! snapshot under it, or put another cluster in its place. Every answer to a linearizable read shows at least what
//! was shown before it was asked for.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use kv::KvError;
use kv::engine::remote::GoneBack;

use super::client::ResponseHeader;
use super::record::State;

/// The newest that was seen.
#[derive(Debug, Default)]
pub(super) struct Seen {
    /// The cluster that answers; 0 before the first answer.
    cluster: AtomicU64,
    /// The newest revision of etcd.
    etcd: AtomicI64,
    /// The newest revision of ours.
    ours: AtomicU64,
    pub(super) gone_back: GoneBack,
}

/// What had been seen when something was asked.
#[derive(Clone, Copy)]
pub(super) struct Asked {
    etcd: i64,
    ours: u64,
}

impl Seen {
    /// To be called before each question, for answers overtake each other.
    pub(super) fn asking(&self) -> Asked {
        Asked { etcd: self.etcd.load(Ordering::Acquire), ours: self.ours.load(Ordering::Acquire) }
    }

    /// Checks and notes the head of an answer.
    pub(super) fn answered(
        &self,
        asked: Asked,
        header: Option<&ResponseHeader>,
    ) -> Result<(), KvError> {
        let Some(header) = header else { return self.gone_back.check() };
        let first =
            self.cluster.compare_exchange(0, header.cluster, Ordering::AcqRel, Ordering::Acquire);
        if let Err(known) = first
            && known != header.cluster
        {
            return Err(self
                .gone_back
                .note(&format!("the etcd cluster was {known:x} and then {:x}", header.cluster)));
        }
        if header.revision < asked.etcd {
            return Err(self.gone_back.note(&format!(
                "etcd was at its revision {} and then at {}",
                asked.etcd, header.revision
            )));
        }
        self.etcd.fetch_max(header.revision, Ordering::AcqRel);
        self.gone_back.check()
    }

    /// Checks and notes the newest state.
    pub(super) fn state(&self, asked: Asked, state: &State) -> Result<(), KvError> {
        if state.revision < asked.ours {
            return Err(self.gone_back.note(&format!(
                "the store in etcd was at revision {} and then at {}",
                asked.ours, state.revision
            )));
        }
        self.committed(state.revision);
        self.gone_back.check()
    }

    /// Notes a revision that is committed.
    pub(super) fn committed(&self, revision: u64) {
        self.ours.fetch_max(revision, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(cluster: u64, revision: i64) -> ResponseHeader {
        ResponseHeader { cluster, revision }
    }

    fn state(revision: u64) -> State {
        State { revision, ..State::new("s".to_owned()) }
    }

    #[test]
    fn answers_may_overtake_each_other_and_not_go_back() {
        let seen = Seen::default();
        let early = seen.asking();
        seen.answered(early, Some(&header(1, 9))).expect("the first");
        seen.state(early, &state(4)).expect("the first");
        seen.answered(early, Some(&header(1, 7))).expect("it was asked for before");
        seen.state(early, &state(3)).expect("it was asked for before");
        let late = seen.asking();
        seen.answered(late, Some(&header(1, 9))).expect("nothing happened");
        seen.state(late, &state(4)).expect("nothing happened");
        assert!(seen.answered(late, Some(&header(1, 8))).is_err());
        assert!(seen.answered(late, Some(&header(1, 10))).is_err(), "it stays refused");
    }

    #[test]
    fn an_older_state_and_another_cluster_are_noticed() {
        let seen = Seen::default();
        seen.committed(5);
        // However far etcd itself has come since.
        let refused = seen.state(seen.asking(), &state(4)).expect_err("it is older").to_string();
        assert!(refused.contains("at revision 5 and then at 4"), "{refused}");
        let seen = Seen::default();
        seen.answered(seen.asking(), Some(&header(0xa, 1))).expect("the first");
        let other = seen.answered(seen.asking(), Some(&header(0xb, 2)));
        let refused = other.expect_err("it is another").to_string();
        assert!(refused.contains("was a and then b"), "{refused}");
    }
}
