//! The record that shares a bucket: its format, its races, and its repair.

use objects::*;
use tenancy::action::{DeleteBucket, ListBucket, PutBucketAcl};
use tenancy::policy::acl::{Acl, Grant, Grantee, ObjectOwnership, Permission, PublicAccessBlock};
use tenancy::sharing::{BucketAccess, bucket_key};
use tenancy::{Refusal, RequestContext};

use crate::fsck::use_format_2;
use crate::sealing::write;
use crate::support::*;

const NAME: &str = "shared";
const PUBLIC: &str = r#"{"Version": "2012-10-17", "Statement": [
    {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::shared/*"}]}"#;

async fn set_block(world: &World, block: Option<PublicAccessBlock>) -> Result<(), SharingError> {
    world.engine.put_bucket_block(world.on_bucket(NAME).await, block).await
}

async fn set_ownership(world: &World, ownership: Option<ObjectOwnership>) {
    let changed = world.engine.put_bucket_ownership(world.on_bucket(NAME).await, ownership).await;
    changed.expect("a change");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_change_needs_format_2() {
    let world = World::new().await;
    world.create_bucket(NAME).await;
    set_block(&world, Some(PublicAccessBlock::ALL)).await.expect("nothing changes");
    let refused = set_block(&world, None).await;
    assert!(matches!(refused, Err(SharingError::Failure(Failure::NotFinalized(_)))), "{refused:?}");
    let setup = BucketSetup { access: Some(BucketAccess::with_acls()), ..BucketSetup::default() };
    let refused = world.engine.create_bucket_with(world.new_bucket(1, "other").await, setup).await;
    assert!(matches!(refused, Err(CreateBucketError::Failure(Failure::NotFinalized(_)))));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proof_meets_the_settings_that_came_after_it() {
    let world = World::new().await;
    use_format_2(world.kv.as_ref()).await;
    world.create_bucket(NAME).await;
    set_block(&world, None).await.expect("a change");
    set_ownership(&world, None).await;
    let (policy, deletion) =
        (world.on_bucket(NAME).await, world.on_bucket::<DeleteBucket>(NAME).await);
    let acls = [world.on_bucket::<PutBucketAcl>(NAME).await, world.on_bucket(NAME).await];
    let [blocked, disabled] = acls;
    let grants = vec![Grant { grantee: Grantee::AllUsers, permission: Permission::Read }];
    let public = Acl { owner: Some(world.principal.account), grants };

    set_block(&world, Some(PublicAccessBlock::ALL)).await.expect("a change");
    let engine = &world.engine;
    assert!(matches!(
        engine.put_bucket_policy(policy, PUBLIC).await,
        Err(SharingError::PublicPolicy)
    ));
    assert!(matches!(
        engine.put_bucket_acl(blocked, public.clone()).await,
        Err(SharingError::PublicAcl)
    ));
    set_ownership(&world, Some(ObjectOwnership::BucketOwnerEnforced)).await;
    assert!(matches!(
        engine.put_bucket_acl(disabled, public).await,
        Err(SharingError::AclsDisabled)
    ));

    let late = world.on_bucket(NAME).await;
    engine.delete_bucket(deletion).await.expect("the entry was rewritten, the bucket is the same");
    world.create_bucket(NAME).await;
    let refused = engine.put_bucket_block(late, None).await;
    assert!(matches!(refused, Err(SharingError::Failure(Failure::NoSuchBucket))), "{refused:?}");
    world.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_record_denies_until_root_replaces_it() {
    let world = World::new().await;
    use_format_2(world.kv.as_ref()).await;
    let bucket = world.create_bucket(NAME).await;
    set_block(&world, None).await.expect("a change");
    write(&world, bucket_key(bucket.id).expect("a key"), "{".into()).await;

    let context = RequestContext::default();
    let gate = tenancy::Gate::new(world.kv.clone());
    let listing = gate.authorize::<ListBucket>(&world.principal, bucket.name, &context).await;
    assert!(matches!(listing, Err(Refusal::AccessDenied)), "{listing:?}");
    let (reader, mut problems) = (world.kv.snapshot().await.expect("a snapshot"), Vec::new());
    let sessions = world.kv.sessions().await.expect("the sessions");
    let mut report = |problem| problems.push(format!("{problem:?}"));
    object_check::check(&*reader, &sessions, None, &mut report).await.expect("a check");
    assert!(matches!(&problems[..], [only] if only.contains("access settings")), "{problems:?}");

    world.engine.delete_bucket_policy(world.on_bucket(NAME).await).await.expect("a repair");
    let listing = world.on_bucket::<ListBucket>(NAME).await;
    assert_eq!(listing.resource().sharing.block, PublicAccessBlock::ALL);
    world.check().await;
}
