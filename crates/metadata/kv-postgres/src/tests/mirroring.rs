//! The tables for people.

use kv::sql::{Decoder, Row};
use kv::{CONTROL_SPACE, Write};

use super::*;

/// Reads test records: `/b/NAME`, `/o/KEY`, `/u/KEY`, `/n/NAME`, `/c/NAME`.
struct Paths;

impl Decoder for Paths {
    fn row(&self, key: &Key, value: &[u8]) -> Result<Option<Row>, String> {
        assert_eq!(key.as_bytes().first(), Some(&CONTROL_SPACE));
        let path = String::from_utf8_lossy(key.as_bytes()).into_owned();
        let name = path.get(3..).unwrap_or_default().to_owned();
        let at = UnixMillis(1_700_000_000_123);
        let object = |pending| Row::Object {
            bucket: "b1".to_owned(),
            key: name.clone(),
            pending,
            version: "v1".to_owned(),
            size: (!pending).then_some(value.len() as u64),
            etag: None,
            modified_at: at,
        };
        Ok(Some(match path.get(..3) {
            Some("/b/") => {
                let (id, owner) = ("b1".to_owned(), "o'1 \"\\".to_owned());
                Row::Bucket { id, name, owner, created_at: at }
            }
            Some("/o/") => object(false),
            Some("/u/") => object(true),
            Some("/n/") => Row::Node { path, document: serde_json::json!({"drives": [1, 2]}) },
            Some("/c/") => {
                let value = decode_counter(value).ok_or("no counter")?;
                Row::Usage { bucket: "b1".to_owned(), counted: name, value }
            }
            _ => return Ok(None),
        }))
    }
}

async fn reaches(server: &Server, revision: Revision) {
    for _ in 0..400 {
        let at = server.sql("postgres", "SELECT coalesce(revision, 0) FROM s.mirror_state");
        if at.parse::<u64>().expect("a number") >= revision.0 {
            return;
        }
        tokio::time::sleep(Duration::from_millis(25)).await;
    }
    panic!("the tables do not reach revision {revision}");
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_follow_records() {
    soak::needs!(Postgres);
    let server = Server::start();
    let bench = Bench::new(open(&server.url("s")).await).await;
    bench.put("/b/photos", "x").await;
    bench.put("/o/first\u{0}", "12345").await;
    bench.put("/t/none", "x").await;
    let before = bench.must_add("/c/objects").await;
    bench.store.mirror(Arc::new(Paths));
    reaches(&server, before).await;
    let sql = |statement: &str| server.sql("postgres", statement);
    assert_eq!(
        sql("SELECT name, owner, created_at AT TIME ZONE 'UTC' FROM s.buckets"),
        "photos|o'1 \"\\|2023-11-14 22:13:20.123"
    );
    assert_eq!(sql("SELECT state, key, size FROM s.objects"), "committed|first\u{2400}|5");
    bench.put("/u/second", "x").await;
    bench.put("/n/one", "x").await;
    bench.put("/c/broken", "x").await;
    let mut batch = Batch::default();
    batch.write(Write::Delete(key("/o/first\u{0}"))).write(Write::Add(key("/c/objects"), 6));
    reaches(&server, bench.must(batch).await).await;
    assert_eq!(
        sql("SELECT key, state FROM s.objects ORDER BY key"),
        "first\u{2400}|tombstoned\nsecond|pending"
    );
    assert_eq!(sql("SELECT counted, value FROM s.usage"), "objects|7");
    assert_eq!(sql("SELECT document->'drives'->>1 FROM s.nodes"), "2");
    assert_eq!(sql("SELECT unreadable FROM s.mirror_state"), "1");
    let mut batch = Batch::default();
    batch.write(Write::Delete(key("/u/second"))).write(Write::Delete(key("/b/photos")));
    batch.put(key("/o/first\u{0}"), "again");
    reaches(&server, bench.must(batch).await).await;
    assert_eq!(sql("SELECT state FROM s.objects"), "committed");
    assert_eq!(sql("SELECT count(*) FROM s.buckets"), "0");
    // Another process takes over where the first was, and fills anew what the log no longer has.
    bench.store.close(Duration::from_secs(5)).await.expect("closes");
    sql("DELETE FROM s.objects; UPDATE s.history SET floor = (SELECT revision FROM s.store)");
    sql("UPDATE s.mirror_state SET revision = revision - 1");
    let second = Bench::again(open(&server.url("s")).await, 2).await;
    second.store.mirror(Arc::new(Paths));
    let last = second.put("/o/third", "123").await;
    reaches(&server, last).await;
    assert_eq!(
        sql("SELECT key, state FROM s.objects ORDER BY key"),
        "first\u{2400}|committed\nthird|committed"
    );
}

type Hook = Box<dyn FnOnce() + Send>;

/// Does something once when it first meets each of some records, and counts how often it meets the first of all.
struct Hooked {
    first: AtomicU64,
    hooks: parking_lot::Mutex<std::collections::HashMap<&'static str, Hook>>,
}

impl Decoder for Hooked {
    fn row(&self, key: &Key, value: &[u8]) -> Result<Option<Row>, String> {
        let path = String::from_utf8_lossy(key.as_bytes()).into_owned();
        if path == "/o/00000" {
            self.first.fetch_add(1, Ordering::SeqCst);
        }
        let hook = self.hooks.lock().remove(&*path);
        if let Some(hook) = hook {
            hook();
        }
        Paths.row(key, value)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fill_goes_on_while_records_change_and_the_log_is_trimmed() {
    soak::needs!(Postgres);
    let server = Arc::new(Server::start());
    let bench = Bench::new(open(&server.url("s")).await).await;
    let pages = 3;
    let each = types::limits::KV_SCAN_MAX_ENTRIES;
    server.sql(
        "postgres",
        &format!(
            "INSERT INTO s.records SELECT convert_to('/o/' || lpad(n::text, 5, '0'), 'UTF8'), 'x', 1 \
             FROM generate_series(0, {}) AS n",
            pages * each - 1
        ),
    );
    let before = bench.must_add("/c/objects").await;
    let change = |revision: u64, path: &str, value: &str| {
        format!(
            "INSERT INTO s.changes (revision, number, key, value) VALUES ({revision}, 0, '{path}', {value}); \
             UPDATE s.store SET revision = {revision}"
        )
    };
    let hook = |statements: String| {
        let server = server.clone();
        Box::new(move || {
            server.sql("postgres", &statements);
        }) as Box<dyn FnOnce() + Send>
    };
    // In the first page something goes; in the second, which is of a later moment, something comes and the log
    // forgets all that was before the second.
    let gone = format!(
        "DELETE FROM s.records WHERE key = '/o/00001'; {}",
        change(before.0 + 1, "/o/00001", "NULL")
    );
    let come = format!(
        "UPDATE s.history SET floor = {}; DELETE FROM s.changes; \
         INSERT INTO s.records VALUES ('/o/00000x', 'y', {}); {}",
        before.0 + 1,
        before.0 + 2,
        change(before.0 + 2, "/o/00000x", "'y'")
    );
    let hooks = [("/o/00002", hook(gone)), ("/o/05000", hook(come))];
    let decoder =
        Arc::new(Hooked { first: AtomicU64::new(0), hooks: parking_lot::Mutex::new(hooks.into()) });
    bench.store.mirror(decoder.clone());
    reaches(&server, Revision(before.0 + 2)).await;
    assert_eq!(decoder.first.load(Ordering::SeqCst), 1, "it was filled once");
    let rows = server.sql("postgres", "SELECT count(*) FROM s.objects WHERE state = 'committed'");
    assert_eq!(rows, (pages * each).to_string());
    let changed = "SELECT key, state FROM s.objects WHERE key < '00002' ORDER BY key COLLATE \"C\"";
    assert_eq!(
        server.sql("postgres", changed),
        "00000|committed\n00000x|committed\n00001|tombstoned"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_schema_is_brought_up_to_date() {
    soak::needs!(Postgres);
    let server = Server::start();
    let first = format!("CREATE SCHEMA s; SET search_path = s; {}", schema::STEPS[0]);
    server.sql("postgres", &first);
    server.sql(
        "postgres",
        "INSERT INTO s.records VALUES ('/b/old', 'x', 5); UPDATE s.store SET revision = 5",
    );
    let url = server.url("s");
    let (one, two) = futures::join!(
        Postgres::open(&url, Runtime::real(), options()),
        Postgres::open(&url, Runtime::real(), options()),
    );
    let (one, _two) = (one.expect("opens"), two.expect("opens at the same moment"));
    assert_eq!(
        one.get(&key("/b/old")).await.expect("answers").map(|f| f.revision),
        Some(Revision(5))
    );
    let version = server.sql("postgres", "SELECT version FROM s.store");
    assert_eq!(version, schema::VERSION.to_string());
    assert_eq!(server.sql("postgres", "SELECT count(*) FROM s.mirror_state"), "1");
}

/// Whoever mirrors may be the last to hold the store, and drops it then: that must not wait for itself.
#[test]
fn a_store_that_is_left_while_it_mirrors_ends() {
    soak::needs!(Postgres);
    let (end, ended) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let tasks = tokio::runtime::Builder::new_current_thread().enable_all().build();
        tasks.expect("a runtime").block_on(async {
            let server = Server::start();
            for _ in 0..10 {
                let store = open(&server.url("s")).await;
                store.mirror(Arc::new(Paths));
                while Arc::strong_count(&store) < 2 {
                    tokio::task::yield_now().await;
                }
                let shared = Arc::downgrade(&store.shared);
                store.shared.close();
                drop(store);
                while shared.strong_count() > 0 {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
            }
        });
        end.send(()).expect("somebody waits");
    });
    ended.recv_timeout(Duration::from_secs(60)).expect("its tasks end");
}
