//! What survives a power cut, and when room returns.

use std::collections::BTreeSet;

use super::*;

const NOW: Duration = Duration::ZERO;

fn disk(names: NameOrder) -> Disk {
    Disk::new(DiskModel { capacity_bytes: 1 << 20, sync_time: Duration::ZERO, names })
}

fn create(disk: &mut Disk, path: &str, bytes: &[u8]) -> Inode {
    let inode = disk.tree.create(path, NodeKind::File, 0o600, NOW).unwrap();
    disk.write(inode, 0, bytes, &Dice::new(0)).unwrap();
    inode
}

fn sync(disk: &mut Disk, path: &str) {
    let inode = disk.tree.find(path).unwrap();
    let (_, pending) = disk.begin_sync(inode, NOW, &Dice::new(0)).unwrap();
    disk.end_sync(pending);
}

/// The contents that `path` has after many different power cuts.
fn survivors(disk: &Disk, path: &str) -> BTreeSet<Option<Vec<u8>>> {
    let read = |seed| {
        let DiskImage(tree) = disk.image(&Dice::new(seed));
        let node = tree.node(tree.find(path).ok()?);
        let mut bytes = vec![0; node.len() as usize];
        node.read(0, &mut bytes);
        Some(bytes)
    };
    (0..300).map(read).collect()
}

#[test]
fn a_name_needs_the_sync_of_its_directory_unless_there_is_a_journal() {
    let whole = Some(b"data".to_vec());
    for (names, expected) in
        [(NameOrder::Any, vec![None, whole.clone()]), (NameOrder::Journal, vec![whole.clone()])]
    {
        let mut disk = disk(names);
        create(&mut disk, "/file", b"data");
        sync(&mut disk, "/file");
        assert_eq!(survivors(&disk, "/file"), expected.into_iter().collect());
        sync(&mut disk, "");
        assert_eq!(survivors(&disk, "/file"), [whole.clone()].into());
    }
}

#[test]
fn a_rename_leaves_the_old_file_or_the_new_one() {
    let mut disk = disk(NameOrder::Any);
    disk.install("/file", b"old");
    create(&mut disk, "/next", b"new");
    sync(&mut disk, "/next");
    disk.tree.rename("/next", "/file", NOW).unwrap();
    assert_eq!(survivors(&disk, "/file"), [Some(b"old".to_vec()), Some(b"new".to_vec())].into());
}

#[test]
fn an_unsynced_write_tears_between_sectors() {
    let mut disk = disk(NameOrder::Journal);
    disk.install("/file", &[1; 1024]);
    let inode = disk.tree.find("/file").unwrap();
    disk.write(inode, 0, &[2; 1024], &Dice::new(0)).unwrap();
    let sectors = [[1, 1], [1, 2], [2, 1], [2, 2]];
    let expected = sectors.map(|[first, second]| Some([[first; 512], [second; 512]].concat()));
    assert_eq!(survivors(&disk, "/file"), expected.into());
}

#[test]
fn a_sync_does_not_cover_a_write_that_follows_its_start() {
    let mut disk = disk(NameOrder::Journal);
    let inode = create(&mut disk, "/file", b"first");
    let (_, pending) = disk.begin_sync(inode, NOW, &Dice::new(0)).unwrap();
    disk.write(inode, 0, b"later", &Dice::new(0)).unwrap();
    disk.end_sync(pending);
    let expected = [Some(b"first".to_vec()), Some(b"later".to_vec())];
    assert_eq!(survivors(&disk, "/file"), expected.into());
}

#[test]
fn room_returns_when_the_name_and_the_last_description_are_gone() {
    let mut disk = disk(NameOrder::Journal);
    let inode = create(&mut disk, "/file", &vec![1; 1 << 20]);
    assert_eq!(disk.write(inode, 1 << 20, b"more", &Dice::new(0)), Err(Errno(libc::ENOSPC)));
    disk.punch_hole(inode, 100, 3 * 4096);
    assert_eq!(disk.free_bytes(), 2 * 4096);
    disk.tree.hold(inode);
    disk.tree.remove("/file", NOW).unwrap();
    assert_eq!(disk.free_bytes(), 2 * 4096);
    disk.tree.release(inode);
    assert_eq!(disk.free_bytes(), 1 << 20);
}
