//! Records that are ahead of their own log: the library applies what a majority has, also where the own disk does not
//! have it yet, and then the process or the power ends.

use runtime::disk::Call;

use super::super::log::{Log, LogOptions, stamp};
use super::*;

/// What the log at a place would be found to end with after a power cut.
fn last_durable(bed: &Bed, id: ReplicaId) -> Option<u64> {
    let (number, runtime) = (bed.number(id.drive), Runtime::simulated(1));
    let (disk, dir) = (Arc::new(bed.disks[number].fork(1)), bed.place(number).dir.join("log"));
    let log = Log::open(disk, &runtime, &dir, stamp("c", id), LogOptions::default());
    log.expect("opens").state().last.map(|last| last.index)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_replica_whose_records_are_ahead_of_its_log_comes_back_as_what_it_was() {
    for seed in 0..4 {
        let bed = Bed::new(3);
        let store = bed.create().await;
        open_session(&store).await;
        let mut sequence = 0;
        let mut write = async |count: u64| {
            for _ in 0..count {
                sequence += 1;
                must(&store, sequence, put(&format!("/{sequence}"), b"x")).await;
            }
        };
        write(20).await;
        settled(&store, 3).await;
        let before = ids(&store).await;
        let leads = leader(&store).expect("leads");
        let victim = store.shared.open_replicas().into_iter().find(|replica| replica.id != leads);
        let victim = victim.expect("another");
        let (number, name) = (bed.number(victim.id.drive), victim.id);

        // Its log hangs, and the others go on.
        bed.disks[number].stall(Some(Call::Write));
        write(20).await;
        until("it applies what its log has not", async || {
            victim.is_overtaken() && last_durable(&bed, name) < victim.applied()
        })
        .await;

        // Its process is killed. What it applied is in the system's cache, if it was not written out by itself.
        store.shared.let_go(name);
        bed.disks[number].crash(seed);
        victim.stop().await;
        drop(victim);
        until("it is opened again", async || store.shared.replica(name).is_some()).await;
        write(5).await;
        agree(&store, 3).await;
        assert_eq!(ids(&store).await, before, "it has lost nothing that it had promised");

        // Now that its log goes on behind that, nothing but the records knows what was before.
        let again = store.shared.let_go(name).expect("is open");
        again.stop().await;
        drop(again);
        bed.disks[number].crash(seed);
        bed.records(number).power_cut(seed);
        until("it is opened again", async || store.shared.replica(name).is_some()).await;
        write(5).await;
        agree(&store, 3).await;
        assert_eq!(ids(&store).await, before, "seed {seed}: its records were made durable first");
        close(&store).await;
    }
}
