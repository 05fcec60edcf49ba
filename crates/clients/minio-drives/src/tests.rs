//! Drives in memory, in sets of 2 + 2. The process tests read those of a real MinIO.

use std::io::{self, IoSlice};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highway::{HighwayHash as _, HighwayHasher};
use rmpv::Value;
use runtime::disk::{Call, Disk as _, Interposed, Interposer, SimDisk};

use crate::meta::framed;
use crate::shards::HASH_KEY;
use crate::{FoundEntry, MinioDrives};

const IN_ORDER: [usize; 4] = [1, 2, 3, 4];

fn map<const N: usize>(entries: [(&str, Value); N]) -> Value {
    Value::Map(entries.into_iter().map(|(name, value)| (name.into(), value)).collect())
}

fn packed(values: &[Value]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for value in values {
        rmpv::encode::write_value(&mut bytes, value).unwrap();
    }
    bytes
}

/// A set has a letter, such as `a`, and its drives are `/a1` to `/a4`.
struct TestDrives(Arc<SimDisk>);

impl TestDrives {
    /// Each pool is the letters of its sets.
    fn new(pools: &[&str]) -> Self {
        let drives = Self(Arc::new(SimDisk::new(1 << 30, 0)));
        for pool in pools {
            let sets =
                Vec::from_iter(pool.chars().map(|set| IN_ORDER.map(|it| format!("{set}{it}"))));
            for id in sets.iter().flatten() {
                let format = serde_json::json!({"id": "one", "xl": {"this": id, "sets": sets}});
                drives
                    .write(&format!("/{id}/.minio.sys/format.json"), format.to_string().as_bytes());
            }
        }
        drives
    }

    fn write(&self, path: &str, bytes: &[u8]) {
        let path = Path::new(path);
        self.0.create_dir_all(path.parent().unwrap()).unwrap();
        let file = self.0.create(path).unwrap();
        file.write_at(&[IoSlice::new(bytes)], 0).unwrap();
        file.sync().unwrap();
        self.0.sync_dir(path.parent().unwrap()).unwrap();
    }

    /// An inline object as a copy onto itself leaves it, with the position in `EcIndex`. Its parity is blank.
    fn put(&self, set: char, name: &str, body: &[u8], date_ns: u64, distribution: [usize; 4]) {
        let shard_len = body.len().div_ceil(2);
        let mut padded = body.to_vec();
        padded.resize(4 * shard_len, 0);
        for (position, number) in IN_ORDER.into_iter().zip(distribution) {
            let object = map([
                ("ID", Value::Binary(vec![0; 16])),
                ("DDir", Value::Binary(vec![1; 16])),
                ("MTime", date_ns.into()),
                ("EcM", 2.into()),
                ("EcN", 2.into()),
                ("EcIndex", position.into()),
                ("EcDist", Value::Array(distribution.map(Value::from).to_vec())),
                ("EcBSize", 1024.into()),
                ("Size", body.len().into()),
                ("PartNums", Value::Array(vec![1.into()])),
                ("PartSizes", Value::Array(vec![body.len().into()])),
            ]);
            let record = Value::Binary(packed(&[map([("Type", 1.into()), ("V2Obj", object)])]));
            let records =
                packed(&[3.into(), 3.into(), 1.into(), Value::Binary(Vec::new()), record]);
            let shard = &padded[(number - 1) * shard_len..][..shard_len];
            let hash = HighwayHasher::new(HASH_KEY).hash256(shard).map(u64::to_le_bytes);
            let inline = map([("null", Value::Binary([hash.as_flattened(), shard].concat()))]);
            let file = [framed(&records), packed(&[1.into(), inline])].concat();
            self.write(&format!("/{set}{position}/{name}/xl.meta"), &file);
        }
    }

    fn list_pools(&self, set: char, arguments: &[&str], date_ns: u64) {
        let pools = arguments.iter().map(|it| map([("cl", Value::from(*it))])).collect();
        let body = [vec![1, 0, 1, 0], packed(&[map([("pls", Value::Array(pools))])])].concat();
        self.put(set, ".minio.sys/pool.bin", &body, date_ns, IN_ORDER);
    }

    fn open(&self, names: &str) -> MinioDrives {
        MinioDrives::open(self.0.clone(), &roots(names)).unwrap()
    }
}

fn roots(names: &str) -> Vec<PathBuf> {
    names.split(' ').map(|name| Path::new("/").join(name)).collect()
}

fn read(drives: &MinioDrives, key: &str) -> io::Result<Vec<u8>> {
    drives.read_current(drives.find("app", key).unwrap().versions)
}

#[test]
fn the_distribution_and_the_position_place_each_shard() {
    for turns in 0..4 {
        let mut distribution = IN_ORDER;
        distribution.rotate_left(turns);
        let drives = TestDrives::new(&["a"]);
        drives.put('a', "app/k", b"first second!", 1, distribution);
        assert_eq!(read(&drives.open("a3 a1 a4 a2"), "k").unwrap(), b"first second!");
    }
}

#[test]
fn a_distribution_that_repeats_a_shard_is_damage() {
    let drives = TestDrives::new(&["a"]);
    drives.put('a', "app/k", b"body", 1, [1, 2, 2, 4]);
    let error = read(&drives.open("a1 a2 a3 a4"), "k").unwrap_err();
    assert_eq!(error.to_string(), "its xl.meta is damaged");
}

#[test]
fn nothing_is_absent_without_half_of_each_set() {
    let drives = TestDrives::new(&["ab"]);
    drives.write("/b3/.minio.sys/buckets/.healing.bin", b"x");
    let cases = [
        ("a1 a2 b1 b4", true),
        ("a1 a2 a3 a4", false),
        ("a1 a2 b1", false),
        ("a1 a2 b1 b3", false),
    ];
    for (names, is_complete) in cases {
        let opened = drives.open(names);
        assert_eq!(opened.require_complete().is_ok(), is_complete, "{names}");
        assert_eq!(opened.settings("app").is_ok(), is_complete, "{names}");
        assert_eq!(opened.identities().is_ok(), is_complete, "{names}");
    }
}

#[test]
fn a_drive_that_goes_during_the_run_is_noticed() {
    let drives = TestDrives::new(&["a"]);
    let opened = drives.open("a1 a2");
    opened.require_complete().unwrap();
    drives.0.wipe(Path::new("/a2"));
    assert!(opened.require_complete().unwrap_err().to_string().starts_with("/a2 is no longer"));
}

#[test]
fn a_missing_pool_is_a_gap_that_no_retired_pool_fills() {
    let drives = TestDrives::new(&["a", "b", "c"]);
    drives.list_pools('a', &["/a", "/b"], 1);
    drives.list_pools('b', &["/b", "/c"], 2);
    drives.list_pools('c', &["/b", "/c"], 3);
    for names in ["b1 b2 c1 c2", "a1 a2 b1 b2 c1 c2"] {
        drives.open(names).require_complete().unwrap();
    }
    for names in ["b1 b2", "c1 c2", "a1 a2 b1 b2"] {
        let gaps = drives.open(names).gaps.concat();
        assert!(gaps.contains("1 of MinIO's 2 pools (/b, /c)"), "{names}: {gaps}");
    }
}

#[test]
fn an_unreadable_list_of_pools_is_a_gap() {
    let drives = TestDrives::new(&["a"]);
    drives.put('a', ".minio.sys/pool.bin", b"another format", 1, IN_ORDER);
    assert!(drives.open("a1 a2 a3 a4").gaps.concat().starts_with("a pool may be missing"));
}

#[test]
fn damage_in_one_pool_does_not_make_the_version_of_another_current() {
    let drives = TestDrives::new(&["a", "b"]);
    drives.put('a', "app/k", b"older", 1, IN_ORDER);
    drives.write("/b1/app/k/xl.meta", b"rotten");
    drives.write("/b2/app/k/xl.meta", b"rotten");
    assert!(read(&drives.open("a1 a2 b1 b2"), "k").is_err());
}

#[test]
fn a_look_up_follows_no_path_to_another_key() {
    let drives = TestDrives::new(&["a"]);
    drives.put('a', "app/k", b"body", 1, IN_ORDER);
    for key in ["/k", "./k", "../app/k", "k/"] {
        assert!(drives.open("a1 a2").find("app", key).is_none(), "{key}");
    }
}

/// Refuses each call in these folders.
struct ClosedFolders(Vec<PathBuf>);

impl Interposer for ClosedFolders {
    fn intercept<T>(
        &self,
        _: Call,
        path: &Path,
        inner: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        if self.0.iter().any(|folder| path.starts_with(folder)) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        inner()
    }
}

#[test]
fn a_folder_is_unknown_when_most_drives_cannot_list_it() {
    let drives = TestDrives::new(&["a"]);
    drives.put('a', "app/sub/k", b"body", 1, IN_ORDER);
    let walk = |closed: &str| {
        let disk = Interposed::new(drives.0.fork(0), Arc::new(ClosedFolders(roots(closed))));
        let opened = MinioDrives::open(disk, &roots("a1 a2 a3 a4")).unwrap();
        let mut names = Vec::new();
        opened.walk("app", "", &mut |entry| {
            names.push(match entry {
                FoundEntry::Key(found) => found.key,
                FoundEntry::Unlisted { prefix, .. } => format!("{prefix}*"),
            });
            ControlFlow::Continue(())
        });
        names
    };
    assert_eq!(walk("a3/app a4/app"), ["sub/k"]);
    assert_eq!(walk("a2/app a3/app a4/app"), ["*"]);
    assert_eq!(walk("a2/app a3/app/sub a4/app/sub"), ["sub", "sub/*"]);
}
