//! A commit that lands between the reads of one decision.

use kv::interpose::{Call, Interposer};

use super::*;

/// Commits its batch just before the read with this number.
struct CommitAtRead {
    tenant: Arc<TestTenant>,
    reads_left: AtomicU64,
    batch: Mutex<Option<Batch>>,
}

#[async_trait::async_trait]
impl Interposer for CommitAtRead {
    async fn before(&self, _: Call<'_>) -> Result<(), KvError> {
        let is_due = self.reads_left.fetch_sub(1, Ordering::Relaxed) == 1;
        let batch = self.batch.lock().take_if(|_| is_due);
        if let Some(batch) = batch {
            self.tenant.commit(batch).await;
        }
        Ok(())
    }
}

/// Gives the user a `Deny` or an `Allow`, and the bucket the other.
async fn moving_deny(tenant: &TestTenant, user: &User, effects: [&str; 2]) -> Batch {
    let [of_user, of_bucket] = effects;
    let mut batch = Batch::default();
    let revision = IdentityRevision::read(&*tenant.kv, account()).await.unwrap();
    revision.unwrap().raise(&mut batch).unwrap();
    let user = User { policies: inline(document(of_user, "s3:*")), ..user.clone() };
    let key = record_key::<User>(account(), &user.head.id).unwrap();
    batch.put(key, control::encode(&user).unwrap());
    let statement = json!({
        "Effect": of_bucket, "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::photos/*",
    });
    let text = json!({ "Statement": statement }).to_string();
    let policy = Some(StoredPolicy { text, principal_ids: BTreeMap::new() });
    sharing::put(&mut batch, BUCKET, &BucketAccess { policy, ..BucketAccess::default() }).unwrap();
    let (entry, read) = directory::find(&*tenant.kv, &bucket()).await.unwrap().unwrap();
    let entry = BucketEntry { has_access: true, ..entry };
    directory::rewrite(&mut batch, &bucket(), &entry, read).unwrap();
    batch
}

#[tokio::test]
async fn a_deny_that_moves_during_a_decision_holds() {
    for [from, to] in [["Deny", "Allow"], ["Allow", "Deny"]] {
        for read in 1..=3 {
            let tenant = Arc::new(TestTenant::new().await);
            let (user, ann) = tenant.user(PolicySet::default()).await;
            tenant.commit(moving_deny(&tenant, &user, [from, to]).await).await;
            let batch = Mutex::new(Some(moving_deny(&tenant, &user, [to, from]).await));
            let race =
                Arc::new(CommitAtRead { tenant: tenant.clone(), reads_left: read.into(), batch });
            let gate = Gate::new(Interposed::new(tenant.kv.clone(), race.clone()));
            let context = RequestContext::at(NOW);
            let answer = gate.authorize::<PutObject>(&ann, object(), &context).await;
            assert!(matches!(answer, Err(Refusal::AccessDenied)), "{from} at read {read}");
            assert!(race.batch.lock().is_none(), "the decision takes fewer than {read} reads");
        }
    }
}

#[tokio::test]
async fn an_expired_caller_has_no_subject() {
    let tenant = TestTenant::new().await;
    let (_, ann) = tenant.user(PolicySet::default()).await;
    let caller = session("BRIEF", SessionOrigin::Key(SourceKey::Recorded(ann.access_key)), None);
    assert!(tenant.gate.subject(&caller, NOW).await.is_ok());
    let expired = tenant.gate.subject(&caller, UnixMillis(NOW.0 + 1)).await;
    assert!(matches!(expired, Err(Refusal::AccessDenied)));
}
