//! A store that is filled, and whose power fails: what opens is whole, or is refused as half.

use super::super::machine::{Machine, MachineOptions};
use super::wires::Wires;
use super::*;

/// More than one proposal holds.
const RECORDS: u64 = 9000;

fn event(n: u64) -> kv::Event {
    let value = Some(n.to_be_bytes().to_vec().into());
    kv::Event { key: key(&format!("/{n}")), value, revision: Revision(n) }
}

fn session() -> SessionInfo {
    SessionInfo {
        id: SESSION,
        label: "test".to_owned(),
        opened_at: UnixMillis(1),
        oldest_read: Revision(3),
        ended: None,
        last_sequence: 7,
    }
}

/// A store into which all records were brought, and the end not.
async fn filling(bed: &Bed) -> (Arc<Raft>, Box<dyn Import>) {
    let store = bed.create().await;
    let mut import = store.import().await.expect("begins");
    import.apply((1..=RECORDS).map(event).collect()).await.expect("takes them");
    (store, import)
}

/// How many replicas have the end in their logs only.
fn half(bed: &Bed) -> usize {
    let is_half = |number: &usize| {
        let options = MachineOptions::new("c");
        let machine = Machine::memory(&bed.records(*number), &Runtime::real(), options);
        machine.expect("opens").handle().applied().importing
    };
    (0..bed.disks.len()).filter(is_half).count()
}

async fn is_whole(store: &Raft) {
    assert_eq!(store.revision().await.expect("answers"), Revision(RECORDS));
    assert_eq!(store.sessions().await.expect("answers"), [session()]);
    let keys: Vec<Key> = (1..=RECORDS).map(|n| key(&format!("/{n}"))).collect();
    let all = store.multi_get(&keys).await.expect("answers");
    for (n, found) in (1..).zip(all) {
        let found = found.expect("is there");
        assert_eq!((found.revision, &*found.value), (Revision(n), &n.to_be_bytes()[..]));
    }
    agree(store, 3).await;
}

fn is_refused_as_half(opened: Result<Arc<Raft>, KvError>) {
    let error = opened.map(drop).expect_err("is refused").to_string();
    assert!(error.contains("not filled to the end"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn what_was_filled_to_its_end_is_whole_after_a_power_cut() {
    let mut looked_half = 0;
    for seed in 0..4 {
        let bed = Bed::new(3);
        let (store, import) = filling(&bed).await;
        import.finish(Revision(RECORDS), vec![session()]).await.expect("ends");
        bed.power_cut(&store, seed).await;
        looked_half += half(&bed);
        let store = bed.open().await;
        is_whole(&store).await;
        close(&store).await;
    }
    assert!(looked_half > 2, "{looked_half}: the records of no replica were behind");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn what_was_not_filled_to_its_end_is_refused_after_a_power_cut() {
    for seed in 0..2 {
        let bed = Bed::new(3);
        let (store, import) = filling(&bed).await;
        drop(import);
        bed.power_cut(&store, seed).await;
        is_refused_as_half(Raft::open(bed.options.clone(), Runtime::real()).await);
        // Not only the first time.
        is_refused_as_half(Raft::open(bed.options.clone(), Runtime::real()).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_power_cut_in_the_midst_of_the_end_leaves_all_or_nothing() {
    for seed in 0..6 {
        let bed = Bed::new(3);
        let (store, import) = filling(&bed).await;
        let end = import.finish(Revision(RECORDS), vec![session()]);
        let told = store.shared.within(Duration::from_micros(300 * seed), end).await;
        bed.power_cut(&store, seed).await;
        match Raft::open(bed.options.clone(), Runtime::real()).await {
            Ok(store) => {
                is_whole(&store).await;
                close(&store).await;
            }
            refused => {
                assert!(!matches!(told, Some(Ok(()))), "seed {seed}: its end was acknowledged");
                is_refused_as_half(refused);
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_minority_that_has_only_a_part_of_an_import_opens_and_answers_nothing() {
    let mut bed = Bed::new(3);
    let (store, import) = filling(&bed).await;
    drop(import);
    close(&store).await;
    assert!(half(&bed) > 0);
    bed.options.peers = Some(Arc::new(Wires::default()));
    for place in &bed.options.places {
        let options = RaftOptions { places: vec![place.clone()], ..bed.options.clone() };
        let store = Raft::open(options, Runtime::real()).await.expect("opens");
        let answer = store.shared.within(Duration::from_millis(200), store.revision()).await;
        assert!(!matches!(answer, Some(Ok(_))), "{answer:?}");
        close(&store).await;
    }
    is_refused_as_half(Raft::open(bed.options.clone(), Runtime::real()).await);
}
