//! What people may do to nodes, also when several do it at once.

use NodeState::{Active, Banned, Disabled, Draining, Joining, Removed};
use placement::Drive;
use types::DriveId;

use super::*;
use crate::bed::{Bed, facts};

const ALL: [NodeState; 6] = [Joining, Active, Draining, Disabled, Banned, Removed];

async fn join(bed: &Bed, id: u64) -> NodeId {
    let id = NodeId::new(id);
    register(&bed.records, id, facts(id)).await.expect("is new").id
}

async fn take(bed: &Bed, id: NodeId, to: NodeState) -> Result<Node, NodeError> {
    match to {
        Joining => get(&bed.records, id).await,
        Active => enable(&bed.records, id).await,
        Draining => drain(&bed.records, id).await,
        Disabled => disable(&bed.records, id).await,
        Banned => ban(&bed.records, id).await,
        Removed => remove(&bed.records, id, false).await,
    }
}

#[tokio::test]
async fn operations_follow_the_table() {
    let bed = Bed::new().await;
    let other = join(&bed, 1).await;
    take(&bed, other, Active).await.expect("joins");
    let mut next = 2;
    for from in ALL {
        for to in [Active, Draining, Disabled, Banned, Removed] {
            let id = join(&bed, next).await;
            next += 1;
            if from == Draining {
                take(&bed, id, Active).await.expect("joins");
            }
            let before = take(&bed, id, from).await.expect("is reached");
            assert_eq!(before.state, from);
            let result = take(&bed, id, to).await;
            let after = get(&bed.records, id).await.expect("is there");
            if (from, to) == (Removed, Banned) {
                // A removed machine may turn out to be stolen, which retires the join secrets.
                assert_eq!(result.expect("is allowed").state, Removed);
            } else if from == to || from.leads_to(to) {
                assert_eq!((after.state, &after.facts), (to, &before.facts), "{from:?} to {to:?}");
                assert_eq!(result.expect("is allowed"), after);
            } else {
                assert!(matches!(result, Err(NodeError::NotFrom { .. })), "{from:?} to {to:?}");
                assert_eq!(after, before);
            }
        }
    }
    let unknown = take(&bed, NodeId::new(99), Active).await;
    assert!(matches!(unknown, Err(NodeError::Unknown(_))));
}

#[tokio::test]
async fn one_node_stays_active_whoever_asks_at_once() {
    for operations in [[Disabled, Disabled], [Draining, Removed], [Banned, Draining]] {
        let bed = Bed::new().await;
        let ids = [join(&bed, 1).await, join(&bed, 2).await];
        for id in ids {
            take(&bed, id, Active).await.expect("joins");
        }
        let [first, second] = [0, 1].map(|at| take(&bed, ids[at], operations[at]));
        let (first, second) = tokio::join!(first, second);
        let refused = [first, second].into_iter().filter_map(Result::err).collect::<Vec<_>>();
        assert!(matches!(refused.as_slice(), [NodeError::LastActive(_)]), "{refused:?}");
        let nodes = list(&bed.records).await.expect("answers");
        assert_eq!(nodes.iter().filter(|node| node.state == Active).count(), 1);
    }
}

#[tokio::test]
async fn an_id_is_never_used_again() {
    let bed = Bed::new().await;
    let id = NodeId::new(5);
    let facts = facts(id);
    let (first, second) = tokio::join!(
        register(&bed.records, id, facts.clone()),
        register(&bed.records, id, facts.clone())
    );
    assert_eq!([first.is_ok(), second.is_ok()].iter().filter(|won| **won).count(), 1);
    remove(&bed.records, id, false).await.expect("goes");
    let refused = register(&bed.records, id, facts).await.expect_err("is refused");
    let said = "node id 0000000000000005 is taken by `host-5`, which is removed. An id is never used twice: give this machine a new one in cluster.toml";
    assert_eq!(refused.to_string(), said);
}

#[tokio::test]
async fn a_node_goes_without_its_drives_or_by_force() {
    let bed = Bed::new().await;
    let ids = [join(&bed, 1).await, join(&bed, 2).await];
    let mut layout = Layout::empty();
    for (drive, node) in [(10, ids[0]), (11, ids[0]), (20, ids[1])] {
        let drive = Drive {
            id: DriveId::new(drive),
            node,
            zone: String::new(),
            tier: placement::DriveTier::Hot,
            capacity_bytes: 1,
            state: DriveRole::Active,
            path_hint: String::new(),
        };
        layout = layout.with_drive(drive).expect("is new");
    }
    let key = records::key(kv::control::LAYOUT).expect("a key");
    let mut batch = Batch::default();
    batch.put(key.clone(), control::encode(&layout).expect("JSON"));
    assert!(bed.records.commit(batch).await.expect("answers"));
    let refused = remove(&bed.records, ids[0], false).await.expect_err("has drives");
    assert!(matches!(refused, NodeError::HasDrives { drives: 2, .. }), "{refused}");
    assert_eq!(get(&bed.records, ids[0]).await.expect("is there").state, Joining);
    remove(&bed.records, ids[0], true).await.expect("is forced");
    let (now, _) = bed.records.find::<Layout>(&key).await.expect("reads").expect("is there");
    assert_eq!(now.epoch, layout.epoch + 1);
    let states: Vec<_> = now.drives.iter().map(|drive| drive.state).collect();
    assert_eq!(states, [DriveRole::Out, DriveRole::Out, DriveRole::Active]);
}

#[tokio::test]
async fn a_machine_stands_in_for_a_silent_one_and_for_one_at_its_address_from_format_5_on() {
    let bed = Bed::new().await;
    let mut layout = Layout::empty();
    for number in 1..=3 {
        let node = join(&bed, number).await;
        enable(&bed.records, node).await.expect("it serves");
        layout.drives.push(Drive {
            id: DriveId::new(number),
            node,
            zone: String::new(),
            tier: placement::DriveTier::Hot,
            capacity_bytes: 1,
            state: DriveRole::Active,
            path_hint: String::new(),
        });
    }
    let [former, silent, newcomer] = [1, 2, 4].map(NodeId::new);
    register(&bed.records, newcomer, facts(former)).await.expect("is new");
    let key = records::key(control::LAYOUT).expect("a key");
    let mut batch = Batch::default();
    batch.put(key.clone(), control::encode(&layout).expect("JSON"));
    assert!(bed.records.commit(batch).await.expect("answers"));
    let offline_after = async |id, silent: &[NodeId]| {
        note_arrival(&bed.records, id, silent).await.expect("is recorded");
        let (now, _) = bed.records.find::<Layout>(&key).await.expect("reads").expect("is there");
        Vec::from_iter(now.stand_ins.into_keys())
    };
    assert_eq!(offline_after(newcomer, &[silent]).await, []);

    let mut batch = Batch::default();
    version::create(&mut batch, 5, UnixMillis(0)).expect("a record");
    assert!(bed.records.commit(batch).await.expect("answers"));
    assert_eq!(offline_after(newcomer, &[silent]).await, [former, silent]);
    assert_eq!(offline_after(silent, &[]).await, [former]);
}

#[tokio::test]
async fn what_a_node_says_is_checked_and_kept() {
    let bed = Bed::new().await;
    let id = join(&bed, 1).await;
    let good = NodeFacts { speaks: 2, ..facts(id) };
    describe(&bed.records, id, good.clone()).await.expect("is fine");
    let bad = [
        NodeFacts { name: "two words".to_owned(), ..good.clone() },
        NodeFacts { zone: "\u{1b}[2J".to_owned(), ..good.clone() },
        NodeFacts { addresses: Vec::new(), ..good.clone() },
        NodeFacts { addresses: vec![good.addresses[0].clone(); 9], ..good.clone() },
        NodeFacts { roles: Default::default(), ..good.clone() },
    ];
    for facts in bad {
        let refused = describe(&bed.records, id, facts).await;
        assert!(matches!(refused, Err(NodeError::Invalid(_))), "{refused:?}");
    }
    assert_eq!(get(&bed.records, id).await.expect("is there").facts, good);
}

#[test]
fn the_stored_form_is_golden() {
    let id = NodeId::new(5);
    let node = Node {
        keys: NodeKeys::default(),
        retired_secrets: Default::default(),
        trust_serial: 0,
        v: 1,
        id,
        facts: facts(id),
        state: Active,
        since: UnixMillis(7),
        certificate_ends: None,
    };
    let text = concat!(
        r#"{"v":1,"id":"0000000000000005","name":"host-5","addresses":["quic://10.0.0.5:9995"],"zone":"rack-1","#,
        r#""roles":["gateway","data","control","metadata"],"speaks":1,"state":"active","since_ms":7}"#
    );
    assert_eq!(serde_json::to_string(&node).expect("JSON"), text);
    assert_eq!(serde_json::from_str::<Node>(text).expect("JSON"), node);
}

/// Servers run them on any thread.
#[tokio::test]
async fn operations_can_be_spawned() {
    let bed = Bed::new().await;
    let id = join(&bed, 1).await;
    let records = bed.records.clone();
    let enabled = tokio::spawn(async move { enable(&records, id).await }).await;
    assert_eq!(enabled.expect("ends").expect("joins").state, Active);
}
