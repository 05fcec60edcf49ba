//! Metadata in a PostgreSQL or an etcd that somebody else keeps: killed and started again, with the metadata server
//! restarted in mid-load, nothing acknowledged is lost and nothing stale is served; PostgreSQL's tables for people say
//! what S3 lists; and a store that is in use moves there while clients write.
#![allow(clippy::disallowed_methods)] // A test has a clock and files of its own.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use conformance::{
    Client, Launch, Load, Machine, Noise, Place, Scratch, Server, back_off, check, get, meta,
};
use serde_json::{Value, json};

use crate::lifecycle::{await_health, await_status};

const LIMIT: Duration = Duration::from_secs(120);
/// What a load has to get done before something happens to the server, and afterwards.
const SOME: usize = 150;

/// A server of somebody else's.
enum Outside {
    Postgres(servers::Postgres),
    Etcd(servers::Etcd),
}

impl Outside {
    fn postgres() -> Self {
        Self::Postgres(servers::Postgres::start())
    }

    fn etcd() -> Self {
        Self::Etcd(servers::Etcd::start(1, &[]))
    }

    fn engine(&self) -> &'static str {
        match self {
            Self::Postgres(_) => "postgres",
            Self::Etcd(_) => "etcd",
        }
    }

    fn url(&self) -> String {
        match self {
            Self::Postgres(server) => server.url("undercroft"),
            Self::Etcd(etcd) => etcd.url("/undercroft"),
        }
    }

    /// What people and files may see of the URL.
    fn shown(&self) -> String {
        self.url().replace(":sesame", "")
    }

    /// As a power cut does.
    fn crash(&mut self) {
        match self {
            Self::Postgres(server) => server.crash(),
            Self::Etcd(etcd) => etcd.members[0].kill(),
        }
    }

    /// Starts it again, and waits until it answers.
    fn resume(&mut self) {
        match self {
            Self::Postgres(server) => server.resume(&[]),
            Self::Etcd(etcd) => {
                etcd.members[0].restart();
                assert!(etcd.is_up(), "etcd does not come back");
            }
        }
    }

    /// `undercroft dev` on this store.
    fn launch(&self, scratch: &Scratch) -> Launch {
        Launch::dev(scratch).arg(format!("--metadata={}", self.url()))
    }

    /// What says to `undercroft meta` and `check` which store is meant.
    fn place(&self, scratch: &Scratch) -> [String; 4] {
        let dir = scratch.data().display().to_string();
        ["--metadata".to_owned(), self.url(), "--dir".to_owned(), dir]
    }

    fn meta(&self, scratch: &Scratch, args: &[&str]) -> Value {
        let place = self.place(scratch);
        let place: Vec<&str> = place.iter().map(String::as_str).collect();
        meta(scratch, &[args, &place].concat()).json()
    }
}

fn script(name: &str, server: &Server, scratch: &Scratch, args: &[&str]) {
    Client::script(name, server, scratch).args(args).succeed();
}

fn started(launch: &Launch) -> Server {
    launch.start().unwrap_or_else(|refused| panic!("{}\n{}", refused.status, refused.said))
}

/// Expects that the server says of itself where its metadata is.
fn assert_is_there(server: &Server, scratch: &Scratch, outside: &Outside) {
    let health = await_health(server, |health| health["metadata"]["available"] == true);
    let metadata = &health["metadata"];
    let expected = json!({ "engine": outside.engine(), "path": outside.shown(), "available": true,
        "members": [], "warning": null, "drives_may_be_lost_now": null });
    for (name, value) in expected.as_object().expect("an object") {
        assert_eq!(&metadata[name], value, "{name} of {metadata:#}");
    }
    let status = outside.meta(scratch, &["status", "--json"]);
    assert_eq!(
        (&status["engine"], &status["running"], &status["available"], &status["path"]),
        (&json!(outside.engine()), &json!(true), &json!(true), &json!(outside.shown())),
        "{status:#}"
    );
}

/// Expects that the records are clean while it runs, and all of it once it was stopped.
fn assert_clean(server: Server, scratch: &Scratch, outside: &Outside) {
    server.quiesce(LIMIT);
    let verified = outside.meta(scratch, &["verify", "--json"]);
    assert_eq!(verified["status"], "clean", "{verified:#}");
    assert!(!server.log().contains("panicked at"), "{}", server.log());
    server.stop();
    let status = outside.meta(scratch, &["status", "--json"]);
    assert_eq!((&status["engine"], &status["running"]), (&json!(outside.engine()), &json!(false)));
    check(scratch, &outside.place(scratch)).assert_spotless();
}

/// Of each bucket the objects (key, size, ETag) and the uploads in progress, as JSON.
type Listing = BTreeMap<String, Value>;

fn listed(server: &Server, scratch: &Scratch) -> Listing {
    let report = Client::script("metadata/listing.py", server, scratch).succeed().report();
    report.as_object().expect("an object").clone().into_iter().collect()
}

/// The same, and how many objects and bytes are counted, as the tables for people say.
const TABLES: &str = "SELECT coalesce(json_object_agg(b.name, json_build_object(
    'objects', (SELECT coalesce(json_agg(json_build_array(o.key, o.size, o.etag) ORDER BY o.key COLLATE \"C\"), '[]')
        FROM objects o WHERE o.bucket = b.id AND o.state = 'committed'),
    'uploads', (SELECT coalesce(json_agg(o.key ORDER BY o.key COLLATE \"C\"), '[]')
        FROM objects o WHERE o.bucket = b.id AND o.state = 'pending'),
    'usage', (SELECT json_object_agg(u.counted, u.value) FROM usage u WHERE u.bucket = b.id))), '{}')
    FROM buckets b";

fn sql(postgres: &servers::Postgres, statement: &str) -> String {
    postgres.sql("postgres", &format!("SET search_path = undercroft; {statement}"))
}

/// What the tables are to say of what S3 lists.
fn expected(listing: &Listing) -> Listing {
    let with_usage = |(name, listed): (&String, &Value)| {
        let objects = listed["objects"].as_array().expect("a list");
        let bytes: u64 = objects.iter().map(|object| object[1].as_u64().unwrap_or(0)).sum();
        let mut expected = listed.clone();
        expected["usage"] = json!({ "objects": objects.len(), "bytes": bytes });
        (name.clone(), expected)
    };
    listing.iter().map(with_usage).collect()
}

/// Waits until the tables for people say what S3 lists. Nobody may be writing.
fn await_tables(postgres: &servers::Postgres, server: &Server, scratch: &Scratch) {
    let wanted = expected(&listed(server, scratch));
    assert!(!wanted.is_empty(), "there is nothing to compare");
    let begin = Instant::now();
    loop {
        let found: Listing = serde_json::from_str(&sql(postgres, TABLES)).expect("JSON");
        if found == wanted {
            break;
        }
        let late = || {
            let state =
                sql(postgres, "SELECT mirror_state, store.revision FROM mirror_state, store");
            format!(
                "the tables lag behind for too long, at {state}:\n{found:#?}\nare not {wanted:#?}"
            )
        };
        assert!(begin.elapsed() < LIMIT, "{}\n{}", late(), server.log());
        back_off(begin);
    }
    assert_eq!(sql(postgres, "SELECT unreadable FROM mirror_state"), "0");
    let nodes = "SELECT string_agg(path, ' ' ORDER BY path) FROM nodes";
    assert_eq!(sql(postgres, nodes), "/cluster /layout");
    let drives = "SELECT jsonb_array_length(document->'drives') FROM nodes WHERE path = '/layout'";
    assert_eq!(sql(postgres, drives), "5");
}

fn tombstones(postgres: &servers::Postgres) -> String {
    let statement = "SELECT coalesce(string_agg(key, ' '), '') FROM objects WHERE state = 'tombstoned' \
        AND bucket = (SELECT id FROM buckets WHERE name = 'dataset')";
    sql(postgres, statement)
}

/// Everything that happens to a store whose metadata is outside.
fn bears(outside: &mut Outside) {
    let (scratch, mut luck) = (Scratch::new(), Noise::of_this_run());
    for _ in 0..8 {
        // A first start, cut short at any moment, is finished by the next one.
        outside.launch(&scratch).start_and_kill(Duration::from_millis(luck.below(400)));
    }
    let mut server = started(&outside.launch(&scratch));
    assert_is_there(&server, &scratch, outside);
    script("faults/dataset.py", &server, &scratch, &["fill", "kept"]);
    script("faults/dataset.py", &server, &scratch, &["check", "kept"]);
    script("feeds/queues_kept.py", &server, &scratch, &["Fill", "LargestBatches", "Verify"]);
    script("faults/outage.py", &server, &scratch, &["fill"]);
    for round in 0..soak::size(1, 3) {
        let mut load = Load::start(&format!("killed-{round}"), &server, &scratch);
        load.await_more(SOME);
        load.assert_unharmed();
        server.kill9();
        load.end();
        server = server.restart();
        println!("killed: {}", load.check(&server, &scratch));
    }

    // The metadata server dies under the load and comes back.
    let mut load = Load::start("restarted", &server, &scratch);
    for _ in 0..2 {
        load.await_more(SOME);
        outside.crash();
        outside.resume();
    }
    load.await_more(SOME);
    load.assert_at_most_unavailable();
    server.kill9();
    load.end();
    server = server.restart();
    println!("restarted: {}", load.check(&server, &scratch));

    // It stays away: everything waits for it, and then says so.
    outside.crash();
    script("faults/outage.py", &server, &scratch, &["gone", "5"]);
    // Health checks do not wait with the clients.
    let asked = Instant::now();
    let code = |path: &str| get(server.admin(), path).map(|answer| answer.status).ok();
    assert_eq!((code("/livez"), code("/readyz")), (Some(200), Some(503)));
    assert_eq!(server.health()["metadata"]["available"], false);
    assert!(asked.elapsed() < Duration::from_secs(8), "answered after {:?}", asked.elapsed());
    outside.resume();
    script("faults/outage.py", &server, &scratch, &["back"]);
    script("faults/dataset.py", &server, &scratch, &["check", "kept"]);
    if let Outside::Postgres(postgres) = &*outside {
        await_tables(postgres, &server, &scratch);
    }
    assert_clean(server, &scratch, outside);
}

#[test]
fn metadata_in_postgresql_survives_kills_and_restarts_of_either_side() {
    soak::needs!(Python, Postgres);
    bears(&mut Outside::postgres());
}

#[test]
fn metadata_in_etcd_survives_kills_and_restarts_of_either_side() {
    soak::needs!(Python, Program("etcd"));
    bears(&mut Outside::etcd());
}

#[test]
fn a_queue_without_a_reader_cannot_fill_etcd() {
    soak::needs!(Python, Program("etcd"));
    let outside = Outside::etcd();
    let scratch = Scratch::new();
    let server = started(&outside.launch(&scratch).arg("--nodes=1"));
    script("feeds/queues_kept.py", &server, &scratch, &["FullInEtcd"]);
    server.stop();
}

#[test]
fn tables_for_people_follow_what_s3_lists() {
    soak::needs!(Python, Postgres);
    let (scratch, outside) = (Scratch::new(), Outside::postgres());
    let Outside::Postgres(postgres) = &outside else { unreachable!("it was just made") };
    let server = started(&outside.launch(&scratch));
    script("faults/dataset.py", &server, &scratch, &["fill", "kept"]);
    script("faults/outage.py", &server, &scratch, &["fill"]);
    await_tables(postgres, &server, &scratch);
    assert_eq!(tombstones(postgres), "");
    let aws = |args: &[&str]| {
        Client::python_program("aws", &server, &scratch).args(args).succeed();
    };
    aws(&["s3", "rm", "s3://dataset/kept/size-0"]);
    aws(&["s3api", "create-multipart-upload", "--bucket=dataset", "--key=begun"]);
    aws(&["s3", "rb", "--force", "s3://outage"]);
    await_tables(postgres, &server, &scratch);
    assert_eq!(tombstones(postgres), "kept/size-0");

    // A process that starts again goes on where the former one was; what was written meanwhile is not missed.
    let mut server = server;
    server.kill9();
    let before = sql(postgres, "SELECT revision FROM mirror_state");
    let server = server.restart();
    script("faults/dataset.py", &server, &scratch, &["fill", "later"]);
    await_tables(postgres, &server, &scratch);
    let after = sql(postgres, "SELECT revision FROM mirror_state");
    let number = |text: &str| text.parse::<u64>().expect("a revision");
    assert!(number(&after) > number(&before), "{before} and then {after}");
    server.stop();
}

#[test]
fn a_store_of_another_cluster_is_refused_and_nothing_is_made() {
    soak::needs!(Python, Program("etcd"), Postgres);
    for outside in [Outside::postgres(), Outside::etcd()] {
        let (ours, theirs) = (Scratch::new(), Scratch::new());
        let server = started(&outside.launch(&theirs));
        script("faults/outage.py", &server, &theirs, &["fill"]);
        let Err(refused) = outside.launch(&ours).start() else {
            panic!("two clusters in one store")
        };
        let last = refused.said.lines().last().unwrap_or_default();
        assert!(last.contains("cluster") && !last.contains("sesame"), "{}", refused.said);
        assert!(!ours.data().join("node-1/drive.json").exists(), "{}", refused.said);
        // Who has drives of his own is refused, too, and those who were there have not felt it.
        let local = Server::start(&ours);
        local.stop();
        let Err(refused) = outside.launch(&ours).start() else { panic!("it left its own records") };
        assert!(refused.said.contains("meta copy"), "{}", refused.said);
        script("faults/outage.py", &server, &theirs, &["back"]);
        server.stop();
    }
}

/// A store in its own replicas moves outside while clients write, and nobody notices.
fn moves(outside: &Outside) {
    let scratch = Scratch::new();
    let (dir, url) = (scratch.data().display().to_string(), outside.url());
    let mut server = Server::start(&scratch);
    script("faults/dataset.py", &server, &scratch, &["fill", "kept"]);
    let mut load = Load::start("moved", &server, &scratch);
    load.await_more(SOME);
    let copy = ["copy", "--json", "--from", "local", "--to", &url, "--dir", &dir];
    let moved = meta(&scratch, &copy).succeeded();
    println!("{}{}", moved.stderr, moved.stdout);
    let tells = ["copying: ", "following changes: ", "changes wait; comparing: "];
    assert!(tells.iter().all(|told| moved.stderr.contains(told)), "{moved:?}");
    assert!(moved.json()["records"].as_u64() > Some(SOME as u64), "{moved:?}");
    assert!(!format!("{}{moved:?}", server.log()).contains("sesame"), "a password was said");
    // Without a restart.
    assert_is_there(&server, &scratch, outside);
    load.await_more(SOME);
    load.assert_unharmed();
    server.kill9();
    load.end();

    let Err(refused) = Launch::dev(&scratch).start() else { panic!("it started on the old place") };
    let last = refused.said.lines().last().unwrap_or_default();
    assert!(last.contains(&outside.shown()) && last.contains("--metadata"), "{}", refused.said);
    let server = started(&outside.launch(&scratch));
    println!("moved: {}", load.check(&server, &scratch));
    script("faults/dataset.py", &server, &scratch, &["check", "kept"]);
    assert_is_there(&server, &scratch, outside);
    assert_clean(server, &scratch, outside);
}

#[test]
fn a_store_in_use_moves_to_postgresql() {
    soak::needs!(Python, Postgres);
    moves(&Outside::postgres());
}

#[test]
fn a_store_in_use_moves_to_etcd() {
    soak::needs!(Python, Program("etcd"));
    moves(&Outside::etcd());
}

#[test]
fn tables_for_people_begin_at_the_move() {
    soak::needs!(Python, Postgres);
    let (scratch, outside) = (Scratch::new(), Outside::postgres());
    let Outside::Postgres(postgres) = &outside else { unreachable!("it was just made") };
    let server = Server::start(&scratch);
    script("faults/dataset.py", &server, &scratch, &["fill", "kept"]);
    let (dir, url) = (scratch.data().display().to_string(), outside.url());
    meta(&scratch, &["copy", "--from", "local", "--to", &url, "--dir", &dir]).succeeded();
    await_tables(postgres, &server, &scratch);
    script("faults/dataset.py", &server, &scratch, &["fill", "later"]);
    await_tables(postgres, &server, &scratch);
    server.stop();
}

#[test]
fn three_machines_share_one_schema_over_tls_and_outlive_each_other() {
    soak::needs!(Python, Postgres);
    let (scratch, port) = (Scratch::new(), servers::free_port());
    let [own, other] = ["own.pem", "other.pem"].map(|name| {
        let made =
            rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
        std::fs::write(scratch.path().join(name), made.cert.pem()).expect("written");
        (made, scratch.path().join(name).display().to_string())
    });
    let postgres = servers::Postgres::start_with_tls(
        port,
        &own.0.cert.pem(),
        &own.0.signing_key.serialize_pem(),
    );
    postgres.sql("postgres", "ALTER ROLE uc PASSWORD 'sesame'");
    let flag =
        |query: &str| format!("--metadata=postgres://uc:sesame@127.0.0.1:{port}/postgres?{query}");
    for (query, cause) in [
        (String::new(), "add sslmode=verify-full"),
        (format!("sslmode=require&sslrootcert={}", other.1), "invalid peer certificate"),
        ("sslmode=verify-full&sslrootcert=missing.pem".to_owned(), "sslrootcert=missing.pem"),
    ] {
        let home = Scratch::new();
        let said =
            Launch::serve(&home, &["drive"]).arg(flag(&query)).start().expect_err("a refusal").said;
        assert!(said.contains(cause) && !said.contains("sesame"), "{said}");
    }

    let flag = flag(&format!("sslmode=verify-full&channel_binding=require&sslrootcert={}", own.1));
    let start = |machine: &Machine| started(&machine.launch.clone().arg(&flag));
    let first = Machine::first(Place::Here);
    let mut servers = vec![start(&first)];
    let others = [(); 2].map(|()| first.invite(Place::Here));
    servers.extend(others.iter().map(start));
    for (at, machine) in [&first, &others[0], &others[1]].into_iter().enumerate() {
        for server in &servers {
            await_status(server, "healthy");
        }
        let step = |server: &Server, name: &str| {
            script("metadata/shared_schema.py", server, &scratch, &[name, &at.to_string()])
        };
        step(&servers[at], "write");
        servers[at].kill9();
        step(&servers[(at + 1) % 3], "read");
        servers[at] = start(machine);
    }
    first.assert_records_decode();
    assert!(servers.iter().all(|server| !server.log().contains("sesame")));
}
