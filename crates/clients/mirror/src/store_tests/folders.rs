//! Directories on either side.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::time::SystemTime;

use tempfile::TempDir;

use super::mock::{MockServer, object, reply};
use super::{DELETE, PLAIN, folder, mirror, network};
use crate::StoreKind::S3;
use crate::report::Findings;
use crate::stores::KeyAddress;

fn files(names: &[&str]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    for name in names {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "1").unwrap();
    }
    dir
}

#[tokio::test]
async fn the_keys_below_a_link_are_unknown() {
    for goal in ["../moved", "../broken"] {
        let dir = files(&["in/a", "in/sub-x", "moved/b"]);
        symlink(goal, dir.path().join("in/sub")).unwrap();
        let target = MockServer::new(S3, &[object("sub/b", "1")]);
        mirror(folder(dir.path().join("in")), target.place(), DELETE).await.assert(1, "link");
        assert_eq!(target.contents(), ["a=1", "sub-x=1", "sub/b=1"]);
    }
}

#[tokio::test]
async fn a_replaced_directory_is_unhealthy_and_denies_no_file() {
    let dir = files(&["in/a"]);
    let root = dir.path().join("in");
    let (client, clock) = network();
    let store = Box::pin(folder(&root).open_source(&client, &clock, &mut Findings::default()))
        .await
        .unwrap();
    store.health().await.unwrap();
    fs::rename(&root, dir.path().join("away")).unwrap();
    fs::create_dir(&root).unwrap();
    assert!(store.health().await.is_err());
    assert!(
        store
            .holds(&KeyAddress { bucket: "".into(), key: "a".to_owned() }, None)
            .await
            .is_unknown()
    );
}

#[tokio::test]
async fn no_spelling_hides_an_overlap() {
    let dir = files(&["s/sub/a"]);
    symlink("s", dir.path().join("link")).unwrap();
    for target in ["s/../s", "link", "link/sub/new/deeper", "absent/../link/sub"] {
        let source = folder(dir.path().join("s/sub"));
        mirror(source, folder(dir.path().join(target)), DELETE).await.assert(1, "overlap");
    }
    assert_eq!(fs::read_dir(dir.path().join("s/sub")).unwrap().count(), 1);
}

#[tokio::test]
async fn the_files_of_a_drive_are_never_changed() {
    let source = MockServer::new(S3, &[object("k", "2"), object("x/d/app/k", "2")]);
    for marks in [["x/d/.minio.sys/format.json"; 2], ["x/d/drive.json", "x/d/segments/0"]] {
        let dir = files(&[marks[0], marks[1], "x/d/app/k"]);
        for target in ["x/d/app/new", "x/d/app", "x/d", "x", "."] {
            mirror(source.place(), folder(dir.path().join(target)), DELETE)
                .await
                .assert(1, "drive");
            assert_eq!(fs::read(dir.path().join("x/d/app/k")).unwrap(), b"1");
            assert!(dir.path().join(marks[0]).exists());
        }
    }
}

#[tokio::test]
async fn a_replaced_file_with_an_old_date_is_not_equal() {
    let dir = files(&["a", "b"]);
    File::open(dir.path().join("a")).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    let target = MockServer::new(S3, &[object("a", "0"), object("b", "1")]);
    mirror(folder(&dir), target.place(), PLAIN).await.assert(1, "");
    mirror(folder(&dir), target.place(), DELETE).await.assert(0, "");
    assert_eq!(target.contents(), ["a=1", "b=1"]);
    assert_eq!(target.count(|it| it.key == "b"), 0, "its ETag is the file's MD5");
}

#[tokio::test]
async fn emptied_folders_go_and_block_no_file() {
    let dir = files(&["gone/deep/a", "sub/b"]);
    fs::create_dir_all(dir.path().join("empty/deep")).unwrap();
    let source = MockServer::new(S3, &[object("empty", "2"), object("sub", "3")]);
    mirror(source.place(), folder(&dir), DELETE).await.assert(0, "");
    assert!(dir.path().join("empty").is_file() && dir.path().join("sub").is_file());
    assert!(!dir.path().join("gone").exists());
}

#[tokio::test]
async fn hidden_names_at_the_top_are_named() {
    let dir = files(&["bucket/a", ".hidden/a", ".env"]);
    let target = MockServer::new(S3, &[]);
    let buckets = "<ListAllMyBucketsResult><Buckets/></ListAllMyBucketsResult>";
    target.habit(move |it, _| (it.path == "/").then(|| reply(buckets)));
    let outcome = mirror(folder(&dir), target.place_at(""), PLAIN).await;
    outcome.assert(3, ".hidden");
    outcome.assert(3, ".env");
    assert_eq!(target.contents(), ["a=1"]);
}

#[tokio::test]
async fn the_files_of_a_drive_never_pass_for_objects() {
    let dir =
        files(&["a", "x/d/.minio.sys/format.json", "x/d/app/k", "v/.undercroft/meta/keyring.json"]);
    let target = MockServer::new(S3, &[]);
    mirror(folder(&dir), target.place(), PLAIN).await.assert(3, "drive");
    for source in ["v", "v/.undercroft/meta"] {
        mirror(folder(dir.path().join(source)), target.place(), PLAIN).await.assert(1, "own files");
    }
    assert_eq!(target.contents(), ["a=1"]);
}

#[tokio::test]
async fn a_broken_link_on_a_drive_is_a_bucket_that_cannot_be_listed() {
    let drive = files(&[".minio.sys/format.json", "stray"]);
    let format = r#"{"id": "one", "xl": {"this": "a", "sets": [["a"]]}}"#;
    fs::write(drive.path().join(".minio.sys/format.json"), format).unwrap();
    symlink("unmounted", drive.path().join("big")).unwrap();
    let out = files(&[]);
    let outcome = mirror(folder(&drive), folder(&out), PLAIN).await;
    outcome.assert(1, "cannot be listed");
    assert!(!outcome.text.contains("stray"), "{}", outcome.text);
}

#[tokio::test]
async fn no_key_makes_the_directory_look_like_a_drive() {
    for keys in [
        &["site/meta/keyring.json"][..],
        &["site/meta/keyring.shares.json"],
        &[".undercroft"],
        &["x/.minio.sys/format.json"],
        &["x/drive.json", "x/segments/0"],
    ] {
        let dir = files(&[]);
        let mut objects = Vec::from_iter(keys.iter().map(|key| object(key, "1")));
        for later in ["y", "z"] {
            objects.push(object(later, "2"));
            let source = MockServer::new(S3, &objects);
            let outcome = mirror(source.place(), folder(dir.path()), DELETE).await;
            assert!(outcome.code != 0 && outcome.text.contains("look like"), "{}", outcome.text);
            assert!(dir.path().join(later).exists(), "{keys:?}: {}", outcome.text);
        }
    }
}
