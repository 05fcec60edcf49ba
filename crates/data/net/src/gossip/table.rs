//! Who was heard when, and what they say of themselves. Pure: it is told the time.
//!
//! A node is believed about itself. About others it is believed that it hears them, which may keep a dead one alive here and
//! never makes a living one dead; and what they say of themselves, as long as they do not say it here. Only those are told of
//! whom a node hears itself: so there are no rumours of rumours, and nobody who is dead or removed comes back by them.

use std::collections::BTreeMap;
use std::time::Duration;

use types::NodeId;

use super::facts::Facts;
use super::message::Heard;
use super::rhythm::Rhythm;
use super::{NodeStatus, PeerReach};
use crate::limits::{
    FORGOTTEN_AFTER, GOSSIP_EVERY, GOSSIP_NODES_MAX, HEARSAY_AGE_MAX, REACHED_FOR, SILENCE_MAX,
};

/// What a node says of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Word {
    pub(super) incarnation: u64,
    pub(super) facts: Facts,
}

impl Word {
    /// What is known of the node that says so.
    pub(super) fn status(&self, is_alive: bool, silent_for: Option<Duration>) -> NodeStatus {
        let Self { incarnation, facts } = self.clone();
        NodeStatus { is_alive, silent_for, incarnation, facts }
    }
}

#[derive(Default)]
pub(super) struct Table {
    nodes: BTreeMap<NodeId, Known>,
    listening: Listening,
}

#[derive(Default)]
struct Known {
    word: Word,
    /// When it spoke here.
    spoke_at: Option<Duration>,
    /// When anybody heard it.
    heard_at: Option<Duration>,
    /// When it last answered a call of this node.
    answered_at: Option<Duration>,
    /// When it last started, or returned from the dead.
    alive_since: Duration,
    rhythm: Rhythm,
    is_alive: bool,
}

impl Known {
    /// Whether that changes anything.
    fn judge(&mut self, at: Duration) -> bool {
        let silence = self.heard_at.map(|heard_at| at.saturating_sub(heard_at));
        let is_alive = silence.is_some_and(|silence| !self.rhythm.is_broken(silence));
        if !self.is_alive {
            self.alive_since = at;
        }
        std::mem::replace(&mut self.is_alive, is_alive) != is_alive
    }

    fn set_word(&mut self, at: Duration, word: Word) {
        if word.incarnation != self.word.incarnation {
            self.alive_since = at;
        }
        self.word = word;
    }

    /// Compares with its last sign of life, and not with the present, so that a death never looks like a cut line.
    fn is_missed(&self) -> bool {
        let unanswered_since = self.answered_at.unwrap_or_default().max(self.alive_since);
        self.is_alive && self.heard_at > Some(unanswered_since + REACHED_FOR)
    }
}

impl Table {
    /// `node` itself says this. Whether that is news.
    pub(super) fn hear(&mut self, now: Duration, node: NodeId, word: Word) -> bool {
        let at = self.listening.until(now);
        let known = self.nodes.entry(node).or_default();
        if let Some(spoke_at) = known.spoke_at {
            known.rhythm.beat(at - spoke_at);
        }
        (known.spoke_at, known.heard_at) = (Some(at), Some(at));
        let says_new = known.word != word;
        known.set_word(at, word);
        known.judge(at) || says_new
    }

    /// Records that `node` has answered a call of this node.
    pub(super) fn note_answer(&mut self, now: Duration, node: NodeId) {
        let at = self.listening.until(now);
        if let Some(known) = self.nodes.get_mut(&node) {
            known.answered_at = Some(at);
        }
    }

    pub(super) fn reach(&mut self, now: Duration) -> PeerReach {
        let at = self.listening.until(now);
        let mut reach = PeerReach::default();
        for (node, known) in &self.nodes {
            if known.answered_at.is_some_and(|answered_at| at <= answered_at + REACHED_FOR) {
                reach.reached.insert(*node);
            } else if known.is_missed() {
                reach.missed.insert(*node);
            }
        }
        reach
    }

    /// Somebody has heard `node` say this, `age` ago. Whether that is news.
    pub(super) fn hear_of(
        &mut self,
        now: Duration,
        node: NodeId,
        word: Word,
        age: Duration,
    ) -> bool {
        let at = self.listening.until(now);
        let is_room = self.nodes.len() < GOSSIP_NODES_MAX || self.nodes.contains_key(&node);
        if age > HEARSAY_AGE_MAX || !is_room {
            return false;
        }
        let known = self.nodes.entry(node).or_default();
        let speaks_here = known.spoke_at.is_some_and(|spoke_at| at - spoke_at < SILENCE_MAX);
        let is_newer = known.heard_at.is_none() || word.incarnation > known.word.incarnation;
        let says_new = !speaks_here && is_newer;
        if says_new {
            known.set_word(at, word);
        }
        known.heard_at = known.heard_at.max(Some(at.saturating_sub(age)));
        known.judge(at) || says_new
    }

    /// Expects `members`, forgets `denied` and who has been silent for too long, and judges the rest. Whether something has
    /// changed.
    pub(super) fn review(&mut self, now: Duration, members: &[NodeId], denied: &[NodeId]) -> bool {
        let at = self.listening.until(now);
        let mut is_news = false;
        for node in members {
            self.nodes.entry(*node).or_insert_with(|| {
                is_news = true;
                Known::default()
            });
        }
        self.nodes.retain(|node, known| {
            let is_remembered = |heard_at| at - heard_at < FORGOTTEN_AFTER;
            let stays = !denied.contains(node)
                && (members.contains(node) || known.heard_at.is_some_and(is_remembered));
            is_news |= !stays || known.judge(at);
            stays
        });
        is_news
    }

    /// All nodes that are known.
    pub(super) fn nodes(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    /// What is known of all.
    pub(super) fn view(&mut self, now: Duration) -> BTreeMap<NodeId, NodeStatus> {
        let at = self.listening.until(now);
        let status = |known: &Known| {
            known.word.status(known.is_alive, known.heard_at.map(|heard_at| at - heard_at))
        };
        self.nodes.iter().map(|(node, known)| (*node, status(known))).collect()
    }

    /// Who has spoken here of late: what others may be told.
    pub(super) fn heard(&mut self, now: Duration) -> Vec<Heard> {
        let at = self.listening.until(now);
        let heard = self.nodes.iter().filter_map(|(node, known)| {
            let age = at - known.spoke_at?;
            (age <= HEARSAY_AGE_MAX).then(|| (*node, known.word.clone(), age))
        });
        heard.collect()
    }
}

/// Time, without what this process has slept through: that nobody was heard meanwhile says nothing of them.
#[derive(Default)]
struct Listening {
    total: Duration,
    until: Duration,
}

/// It looks at the time more often than that, unless it sleeps.
const AWAKE_MAX: Duration = GOSSIP_EVERY.saturating_add(Duration::from_millis(250));

impl Listening {
    /// For how long it has listened when it is `now`.
    fn until(&mut self, now: Duration) -> Duration {
        self.total += now.saturating_sub(self.until).min(AWAKE_MAX);
        self.until = self.until.max(now);
        self.total
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: NodeId = NodeId::new(1);
    const B: NodeId = NodeId::new(2);
    const NONE: Duration = Duration::ZERO;

    #[test]
    fn only_an_answer_to_an_own_call_proves_a_line() {
        let mut table = Table::default();
        let mut now = NONE;
        let mut rounds = |count: u32, round: fn(&mut Table, Duration)| {
            let mut reach = PeerReach::default();
            let mut was_missed = false;
            for _ in 0..count {
                now += GOSSIP_EVERY;
                round(&mut table, now);
                table.review(now, &[A], &[]);
                reach = table.reach(now);
                was_missed |= !reach.missed.is_empty();
            }
            assert_eq!(was_missed, !reach.missed.is_empty());
            reach
        };
        let answers: fn(&mut Table, Duration) = |table, now| {
            table.hear(now, A, Word::default());
            table.note_answer(now, A);
        };
        let calls: fn(&mut Table, Duration) = |table, now| {
            table.hear(now, A, Word::default());
        };
        let is_relayed: fn(&mut Table, Duration) = |table, now| {
            table.hear_of(now, A, Word::default(), NONE);
        };
        let reached = PeerReach { reached: [A].into(), ..PeerReach::default() };
        let missed = PeerReach { missed: [A].into(), ..PeerReach::default() };
        assert_eq!(rounds(2, calls), PeerReach::default(), "it has only just started");
        for cut in [calls, is_relayed] {
            assert_eq!(rounds(1, answers), reached);
            assert_eq!(rounds(6, cut), missed);
        }
        assert_eq!(rounds(1, answers), reached);
        assert_eq!(rounds(12, |_, _| ()), PeerReach::default(), "it has died");
    }

    fn word(incarnation: u64, url: &str) -> Word {
        let facts = Facts::new([("url".to_owned(), url.to_owned())].into()).expect("few");
        Word { incarnation, facts }
    }

    /// A table, and the time.
    #[derive(Default)]
    struct Place {
        table: Table,
        now: Duration,
    }

    impl Place {
        /// A round in which these speak.
        fn round(&mut self, speakers: &[NodeId]) {
            self.now += GOSSIP_EVERY;
            for node in speakers {
                self.table.hear(self.now, *node, word(1, "a"));
            }
            self.table.review(self.now, &[], &[]);
        }

        fn status(&mut self, node: NodeId) -> Option<NodeStatus> {
            self.table.view(self.now).remove(&node)
        }

        fn lives(&mut self, node: NodeId) -> bool {
            self.status(node).expect("known").is_alive
        }
    }

    #[test]
    fn a_lost_node_is_noticed_in_time_and_a_pause_is_borne() {
        let mut place = Place::default();
        for round in 0..1000 {
            place.round(if round % 10 < 3 { &[B] } else { &[A, B] });
            assert!(round < 3 || (place.lives(A) && place.lives(B)), "round {round}");
        }
        let lost_at = place.now;
        while place.lives(B) {
            place.round(&[A]);
            assert!(place.lives(A));
        }
        assert!(place.now - lost_at < Duration::from_secs(5), "{:?}", place.now - lost_at);
        place.round(&[A, B]);
        assert!(place.lives(B));
    }

    #[test]
    fn nobody_dies_while_this_process_sleeps() {
        let mut place = Place::default();
        place.round(&[A]);
        place.now += Duration::from_secs(60);
        place.round(&[]);
        assert!(place.lives(A));
        (0..6).for_each(|_| place.round(&[]));
        assert!(!place.lives(A));
    }

    #[test]
    fn who_speaks_here_is_believed_and_nobody_else_for_it() {
        let mut place = Place::default();
        place.round(&[A]);
        assert!(!place.table.hear_of(place.now, A, word(u64::MAX, "lie"), NONE));
        assert!(place.table.hear_of(place.now, B, word(u64::MAX, "lie"), NONE), "who is new");
        assert_eq!(place.status(A).expect("known").facts, word(1, "a").facts);
        assert!(place.table.hear(place.now, B, word(1, "b")));
        assert!(!place.table.hear_of(place.now, B, word(u64::MAX, "lie"), NONE));
        let known = place.status(B).expect("known");
        assert_eq!((known.incarnation, known.facts), (1, word(1, "b").facts));

        (0..6).for_each(|_| place.round(&[]));
        assert!(!place.table.hear_of(place.now, B, word(9, "b"), HEARSAY_AGE_MAX * 2), "too old");
        assert!(place.table.hear_of(place.now, B, word(9, "moved"), NONE), "heard elsewhere");
        let known = place.status(B).expect("known");
        assert!(known.is_alive && known.facts == word(9, "moved").facts);
        assert!(!place.table.hear_of(place.now, B, word(8, "before"), NONE));
    }

    #[test]
    fn whoever_invents_nodes_shuts_out_none_that_speaks() {
        let mut place = Place::default();
        for node in 10..10 + 2 * GOSSIP_NODES_MAX as u64 {
            place.table.hear_of(place.now, NodeId::new(node), word(1, "x"), NONE);
        }
        assert_eq!(place.table.nodes().len(), GOSSIP_NODES_MAX);
        place.round(&[A]);
        assert!(place.lives(A));
        let told: Vec<_> = place.table.heard(place.now).into_iter().map(|heard| heard.0).collect();
        assert_eq!(told, [A], "who was only heard of is not told of");
    }

    #[test]
    fn the_dead_and_the_removed_are_forgotten_by_all() {
        let mut place = Place::default();
        place.round(&[A, B]);
        assert!(place.table.review(place.now, &[], &[A]));
        assert_eq!(place.table.nodes(), [B]);
        (0..3).for_each(|_| place.round(&[]));
        assert!(place.table.heard(place.now).is_empty(), "nobody hears of it any more");
        let rounds = FORGOTTEN_AFTER.as_millis() / GOSSIP_EVERY.as_millis();
        (0..rounds).for_each(|_| place.round(&[]));
        assert!(place.status(B).is_none());
        assert!(place.table.review(place.now, &[B], &[]));
        assert!(!place.table.review(place.now, &[B], &[]), "no news");
        assert_eq!(place.status(B).expect("expected").silent_for, None);
    }
}
