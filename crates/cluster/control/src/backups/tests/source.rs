//! Backups that an operator names by a path.

use std::path::Path;

use kv::transfer::{backup_file, read_record};
use runtime::disk::{Disk, RealDisk};

use super::*;

impl TestStore {
    async fn fetch(&self, path: &str, keyring: Option<&Keyring>) -> Result<FetchedBackup, String> {
        let disk: Arc<dyn Disk> = self.disk.clone();
        let source = BackupSource::Path(path.into());
        let fetched = source.fetch(&disk, keyring, &[std::env::temp_dir()], &|_| {}).await;
        fetched.map_err(|error| format!("{error:#}"))
    }

    async fn refusal(&self, path: &str, keyring: Option<&Keyring>) -> String {
        self.fetch(path, keyring).await.err().expect("a refusal")
    }

    async fn back_up_by_hand(&self, cluster: &str, path: &str) {
        let now = self.clock.now();
        let mut progress = |_| {};
        backup_file(&*self.kv, cluster, now, self.disk.clone(), Path::new(path), &mut progress)
            .await
            .expect("written");
    }
}

#[tokio::test]
async fn a_drive_gives_a_plain_copy_of_its_newest_backup() {
    let store = TestStore::with_drives().await;
    let mut worker = store.start_on_drives();
    store.run(&mut worker, 1).await;
    store.change(&mut worker).await;
    let newest = store.files_on(2)[1].display().to_string();
    let key = control::BUCKET.key(&[&"photos"]).expect("a key");
    for path in ["/d2", "/d2/meta", "/d2/meta/backups", &newest] {
        let fetched = store.fetch(path, Some(&store.keyring())).await.expect("fetched");
        assert_eq!(fetched.origin, newest);
        let record = read_record(&RealDisk, fetched.path(), &key).expect("a plain backup");
        assert_eq!(record.expect("the record"), "a secret");
    }
}

#[tokio::test]
async fn an_encrypted_backup_on_standard_input_needs_its_keyring_and_its_end() {
    let store = TestStore::with_drives().await;
    store.change(&mut store.start_on_drives()).await;
    let file = store.disk.open(&store.files_on(2)[0], false).expect("opened");
    let whole = file.read_vec(file.len().expect("a length") as usize, 0, true).expect("read");
    let disk: Arc<dyn Disk> = store.disk.clone();
    let fetch = async |bytes: &[u8], keyring: Option<&Keyring>| {
        let source = BackupSource::Stdin(Box::new(std::io::Cursor::new(bytes.to_vec())));
        source.fetch(&disk, keyring, &[std::env::temp_dir()], &|_| {}).await
    };
    let keyring = store.keyring();
    let fetched = fetch(&whole, Some(&keyring)).await.expect("fetched");
    let key = control::BUCKET.key(&[&"photos"]).expect("a key");
    let record = read_record(&RealDisk, fetched.path(), &key).expect("a plain backup");
    assert_eq!(record.expect("the record"), "a secret");

    let refusal = fetch(&whole, None).await.err().expect("a refusal").to_string();
    assert!(refusal.contains("give the keyring"), "{refusal}");
    for len in 0..whole.len() {
        let refusal = fetch(&whole[..len], Some(&keyring)).await.err().expect("a refusal");
        assert!(refusal.to_string().starts_with("standard input cannot be used"), "{refusal}");
    }
}

#[tokio::test]
async fn a_damaged_newest_backup_is_refused_with_the_name_of_the_older_one() {
    let store = TestStore::with_drives().await;
    let mut worker = store.start_on_drives();
    store.change(&mut worker).await;
    store.change(&mut worker).await;
    assert!(store.refusal("/d2", None).await.contains("give the keyring"));
    let files = store.files_on(2);
    store.disk.corrupt(&files[1], 400, 1);
    let refusal = store.refusal("/d2", Some(&store.keyring())).await;
    assert!(refusal.contains("is damaged"), "{refusal}");
    assert!(refusal.ends_with(&format!("older backup is {}", files[0].display())), "{refusal}");
    assert!(store.refusal("/d1", None).await.contains("has no backup"));
}

#[tokio::test]
async fn a_directory_is_ordered_by_numbers_and_dates_and_has_one_cluster() {
    let store = TestStore::new().await;
    let mut worker = store.start();
    store.run(&mut worker, 1).await;
    store.clock.jump_wall_ms(-YEAR_MS);
    store.run(&mut worker, 1).await;
    let origin = store.fetch("/backups", None).await.expect("fetched").origin.clone();
    assert!(origin.contains("-000002-"), "{origin}");
    assert!(store.disk.exists(Path::new(&origin)).expect("an answer"), "a source is never removed");

    store.clock.jump_wall_ms(2 * YEAR_MS);
    store.back_up_by_hand("c1", "/backups/a.backup").await;
    assert_eq!(store.fetch("/backups", None).await.expect("fetched").origin, "/backups/a.backup");
    store.clock.jump_wall_ms(1000);
    store.back_up_by_hand("c1", "/backups/any-name").await;
    store.clock.jump_wall_ms(1000);
    store.back_up_by_hand("c1", "/backups/unfinished.part").await;
    assert_eq!(store.fetch("/backups", None).await.expect("fetched").origin, "/backups/any-name");
    store.back_up_by_hand("c2", "/backups/b.backup").await;
    assert!(store.refusal("/backups", None).await.contains("several clusters"));
    store.disk.corrupt(Path::new("/backups/b.backup"), 30, 1);
    assert!(store.refusal("/backups", None).await.contains("the newest one is unknown"));
}

#[test]
fn a_url_names_a_bucket_and_holds_no_secret() {
    let shown = |text: &str| text.parse::<BackupUrl>().ok().map(|url| url.to_string());
    assert_eq!(shown("https://s3.example/b/").as_deref(), Some("https://s3.example:443/b"));
    assert_eq!(shown("http://h:9/b/x%20y/z/").as_deref(), Some("http://h:9/b/x%20y/z"));
    for wrong in ["s3://b/x", "https://h", "https://id:secret@h/b", "https://h/b?token=1", "/b"] {
        assert_eq!(shown(wrong), None, "{wrong}");
    }
}
