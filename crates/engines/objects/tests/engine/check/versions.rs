//! The check of versions, markers and settings: each test breaks one rule at a time.

use object_records::bucket::{Bucket, BucketFlags, Versioning};
use object_records::setting::BucketSetting;
use object_records::version::{Lineage, Version, VersionNaming};

use super::*;
use crate::fsck::{use_format_2, versions_of};

type Edit = (Key, Option<bytes::Bytes>);

/// A [`Store`] whose bucket `first` has versioning. The newest first, `inline` has two small versions and a small null
/// version; `blob` has a marker, a large version and a large null version.
async fn versioned_store() -> Store {
    let store = Store::new().await;
    let enable = with_flags(&store, |flags| flags.versioning = Versioning::Enabled).await;
    store.write(vec![enable]).await;
    for (key, len) in [("inline", SMALL + 1), ("inline", SMALL + 2), ("blob", LARGE + 1)] {
        store.world.put(key, &bytes(len, 5)).await;
    }
    store.world.delete("blob").await;
    store
}

async fn with_flags(store: &Store, change: impl FnOnce(&mut BucketFlags)) -> Edit {
    let key = bucket::key(store.home());
    let mut record: Bucket = store.record(&key).await;
    change(&mut record.flags);
    (key, Some(record.encode()))
}

async fn three_versions(store: &Store, key: &str) -> [Version; 3] {
    versions_of(store.world.kv.as_ref(), key).await.try_into().expect("three versions")
}

fn with_lineage(version: &Version, change: impl FnOnce(&mut Lineage)) -> Option<bytes::Bytes> {
    let mut version = version.clone();
    change(match &mut version {
        Version::Object(object) => &mut object.lineage,
        Version::Marker(marker) => &mut marker.lineage,
    });
    Some(version.encode())
}

#[tokio::test(flavor = "multi_thread")]
async fn versions_are_counted_and_their_bytes_are_checked() {
    let store = versioned_store().await;
    let home = store.home();
    let (problems, counts) = store.check(None).await;
    assert_eq!(problems, []);
    assert_eq!((counts.objects, counts.noncurrent, counts.markers), (3, 4, 1));
    assert_eq!(counts.noncurrent_bytes, 2 * (SMALL + LARGE + 1) as u64);
    for which in counter::Counter::ALL {
        let wrong = (counter::key(home, which), Some(kv::encode_counter(77).to_vec().into()));
        assert_eq!(store.with(&[wrong]).await, one(Kind::Counter, ""), "{which:?}");
    }
    let inline = three_versions(&store, "inline").await;
    for record in &inline {
        let body = version::body_key(home, "inline", record.id());
        assert_eq!(store.with(&[(body, None)]).await, one(Kind::ObjectLost, "first/inline"));
    }
    let [marker, large, null] = three_versions(&store, "blob").await;
    for id in [marker.id(), large.id(), VersionId::new(5)] {
        let stray = version::body_key(home, "blob", id);
        assert_eq!(store.with(&[(stray, junk())]).await, one(Kind::BodyStray, "first/blob"));
    }
    let stray = body::current_key(home, "inline");
    assert_eq!(store.with(&[(stray, junk())]).await, one(Kind::BodyStray, "first/inline"));
    let reference = reference::key(home, Target::Blob(store.blob), Owner::Version(null.id()));
    assert_eq!(store.with(&[(reference, None)]).await, one(Kind::ReferenceMissing, "first/blob"));
    for key in
        [version::marker_key(home, "blob"), version::noncurrent_key(home, "blob", large.id())]
    {
        assert_eq!(store.with(&[(key, junk())]).await, one(Kind::Undecodable, "first/blob"));
    }

    // A loss names the version.
    let Some(Body::Blob { blob, .. }) = large.object().map(|object| &object.body) else {
        panic!("not a blob");
    };
    let is_kept = |header: &ShardHeader| ![blob.id, store.blob].contains(&header.id.blob);
    let mut copies =
        table(&store.shards().await, |drive, header| is_kept(header).then_some((drive, None)));
    let (problems, counts) = store.check(Some(&mut copies)).await;
    let lost = problems.into_iter().filter(|problem| problem.kind == Kind::ObjectLost);
    let mut lost: Vec<_> = lost.map(|problem| problem.object.expect("an object").version).collect();
    lost.sort();
    assert_eq!(lost, [None, Some(large.id().to_string()), Some("null".to_owned())]);
    assert_eq!(counts.lost_objects, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_has_one_head_one_order_and_one_null_version() {
    let store = versioned_store().await;
    let home = store.home();
    let [marker, large, null] = three_versions(&store, "blob").await;
    let head = version::marker_key(home, "blob");
    let noncurrent = |of: &Version| version::noncurrent_key(home, "blob", of.id());
    let counter = (Kind::Counter, String::new());

    let second_head = (version::marker_key(home, "inline"), Some(marker.encode()));
    let both = (Kind::VersionHead, "first/inline".to_owned());
    assert_eq!(store.with(&[second_head]).await, [counter.clone(), both]);
    let headless = (Kind::VersionHead, "first/blob".to_owned());
    assert_eq!(store.with(&[(head.clone(), None)]).await, [counter, headless]);

    let &Version::Marker(mut too_old) = &marker else { panic!("not a marker") };
    too_old.version = VersionId::new(large.id().get() - 1);
    let since = Some(UnixMillis(1));
    let cases = [
        (Kind::VersionOrder, head.clone(), Some(Version::Marker(too_old).encode())),
        (Kind::VersionOrder, head.clone(), with_lineage(&marker, |l| l.noncurrent_since = since)),
        (
            Kind::VersionOrder,
            noncurrent(&large),
            with_lineage(&large, |l| l.noncurrent_since = None),
        ),
        (Kind::VersionNull, head.clone(), with_lineage(&marker, |l| l.null_version = None)),
        (Kind::VersionNull, head, with_lineage(&marker, |l| l.naming = VersionNaming::Null)),
        (
            Kind::VersionNull,
            noncurrent(&null),
            with_lineage(&null, |l| l.naming = VersionNaming::Id),
        ),
    ];
    for (case, (kind, key, value)) in cases.into_iter().enumerate() {
        assert_eq!(store.with(&[(key, value)]).await, one(kind, "first/blob"), "case {case}");
    }
    let second_null =
        (noncurrent(&large), with_lineage(&large, |l| l.naming = VersionNaming::Null));
    let wrong_null = (Kind::VersionNull, "first/blob".to_owned());
    assert_eq!(store.with(&[second_null]).await, [wrong_null.clone(), wrong_null]);

    let never_enabled = with_flags(&store, |flags| flags.versioning = Versioning::Off).await;
    let misplaced = ["first/blob", "first/inline"].map(|key| (Kind::VersionOrder, key.to_owned()));
    assert_eq!(store.with(&[never_enabled]).await, misplaced);
}

#[tokio::test(flavor = "multi_thread")]
async fn flags_and_settings_agree() {
    let store = Store::new().await;
    let key = setting::key(store.home(), BucketSetting::Tags);
    let record = (key.clone(), Some(bucket_tags::BucketTags::default().encode()));
    let flag = with_flags(&store, |flags| flags.settings.set(BucketSetting::Tags, true)).await;
    let lock_alone = with_flags(&store, |flags| flags.has_lock = true).await;
    for edit in [&flag, &record, &lock_alone] {
        assert_eq!(store.with(std::slice::from_ref(edit)).await, one(Kind::Setting, ""));
    }
    assert_eq!(store.with(&[flag.clone(), record]).await, []);
    assert_eq!(store.with(&[flag, (key.clone(), junk())]).await, one(Kind::Undecodable, ""));
    let (_, prefix) = key.as_bytes().split_last().expect("a key");
    let newer = Key::new([prefix, &[0xf0]].concat()).expect("a key");
    assert_eq!(store.with(&[(newer, junk())]).await, one(Kind::UnknownRecord, ""));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sealed_object_is_lost_without_the_keys_of_its_bucket() {
    let store = Store::new().await;
    use_format_2(store.world.kv.as_ref()).await;
    store.world.engine.require_format_2("the test").await.expect("format 2");
    store.world.put("sealed", &bytes(SMALL, 5)).await;
    assert_eq!(store.check(None).await.0, []);
    let keys = kv::control::BUCKET_KEYS.key(&[&store.first]).expect("a key");
    assert_eq!(store.with(&[(keys, None)]).await, one(Kind::ObjectLost, "first/sealed"));
}
