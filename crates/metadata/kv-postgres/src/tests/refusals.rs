//! What is refused at the start, in one line that says what to do.

use super::*;

/// Opens what must be refused and gives the reason.
async fn refused(url: &str) -> String {
    let options = PostgresOptions { deadline: Duration::from_secs(2), ..options() };
    let why = match Postgres::open(url, Runtime::real(), options).await {
        Ok(_) => panic!("it was taken"),
        Err(error) => error.to_string(),
    };
    assert!(!why.contains('\n'), "more than a line: {why}");
    assert!(!why.contains("sesame"), "the password: {why}");
    why
}

#[track_caller]
fn says(why: &str, parts: &[&str]) {
    for part in parts {
        assert!(why.contains(part), "not {part:?} in: {why}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_that_is_not_fit_is_refused() {
    soak::needs!(Postgres);
    let server = Server::start();
    server.sql("postgres", "CREATE DATABASE latin ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0");
    let why = refused(&server.url_of("uc", "latin", "s")).await;
    says(&why, &["LATIN1", "UTF8", "CREATE DATABASE"]);
    let why = refused(&server.url_of("nobody", "postgres", "s")).await;
    says(&why, &["nobody"]);
    let why = refused(&server.url_of("uc", "absent", "s")).await;
    says(&why, &["absent"]);
    server.sql("postgres", "CREATE SCHEMA theirs; CREATE TABLE theirs.records (x int)");
    let why = refused(&server.url("theirs")).await;
    says(&why, &["theirs", "?schema="]);
    assert_eq!(server.sql("postgres", "SELECT to_regclass('theirs.store') IS NULL"), "t");
    server.sql("postgres", "CREATE SCHEMA others; CREATE TABLE others.store (x int)");
    says(&refused(&server.url("others")).await, &["others", "?schema="]);
    says(&refused("postgres://uc:sesame@%2Fnowhere/postgres").await, &["PostgreSQL"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_rights_are_named() {
    soak::needs!(Postgres);
    let server = Server::start();
    server.sql("postgres", "CREATE ROLE app LOGIN");
    let url = |schema: &str| server.url_of("app", "postgres", schema);
    says(&refused(&url("s")).await, &["app", "CREATE SCHEMA s AUTHORIZATION app"]);
    server.sql("postgres", "CREATE SCHEMA s");
    says(&refused(&url("s")).await, &["GRANT USAGE, CREATE ON SCHEMA s TO app"]);
    server.sql("postgres", "GRANT USAGE ON SCHEMA s TO app");
    says(&refused(&url("s")).await, &["GRANT USAGE, CREATE ON SCHEMA s TO app"]);
    server.sql("postgres", "GRANT CREATE ON SCHEMA s TO app");
    let bench = Bench::new(open(&url("s")).await).await;
    bench.must_add("/n").await;
    drop(open(&server.url("t")).await);
    server.sql("postgres", "GRANT USAGE ON SCHEMA t TO app");
    says(&refused(&url("t")).await, &["GRANT SELECT, INSERT", "app"]);
    server.sql("postgres", "GRANT SELECT ON ALL TABLES IN SCHEMA t TO app");
    says(&refused(&url("t")).await, &["GRANT SELECT, INSERT", "app"]);
    server.sql("postgres", "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA t TO app");
    Bench::new(open(&url("t")).await).await.must_add("/n").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn versions_and_clusters_are_told_apart() {
    soak::needs!(Postgres);
    let server = Server::start();
    let bench = Bench::new(open(&server.url("s")).await).await;
    bench.must_add("/n").await;
    let with_cluster = |cluster: &str| {
        let options = PostgresOptions { cluster: Some(cluster.to_owned()), ..options() };
        let url = server.url("s");
        async move { Postgres::open(&url, Runtime::real(), options).await }
    };
    with_cluster("blue").await.expect("is noted");
    with_cluster("blue").await.expect("is the same");
    let Err(error) = with_cluster("green").await else { panic!("it was taken") };
    says(&error.to_string(), &["blue", "green"]);
    server.sql("postgres", "UPDATE s.store SET version = 999");
    says(&refused(&server.url("s")).await, &["999", "newer program"]);
    server.sql("postgres", "UPDATE s.store SET version = 2, state = 'filling'");
    says(&refused(&server.url("s")).await, &["DROP SCHEMA s CASCADE"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_may_forget_is_refused() {
    soak::needs!(Postgres);
    let mut server = Server::start();
    for setting in ["fsync", "full_page_writes"] {
        server.crash();
        server.resume(&[&format!("{setting}=off")]);
        says(&refused(&server.url("s")).await, &[&format!("{setting}=off"), "power cut"]);
    }
    server.crash();
    server.resume(&["synchronous_commit=off"]);
    let store = open(&server.url("s")).await;
    let setting = async || {
        let client = connect::get(&store.shared.writer.pool, Duration::from_secs(5)).await.ok();
        let client = client.expect("connects");
        let row = client.query_one("SHOW synchronous_commit", &[]).await.expect("answers");
        row.get::<_, String>(0)
    };
    assert_eq!(setting().await, "on", "each connection is set");
    drop(store);
    server.crash();
    server.be_standby();
    server.resume(&[]);
    says(&refused(&server.url("s")).await, &["standby", "primary"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_went_back_is_refused() {
    soak::needs!(Postgres);
    let server = Server::start();
    let bench = Bench::new(open(&server.url("s")).await).await;
    bench.must_add("/n").await;
    bench.must_add("/n").await;
    let revision = bench.must_add("/n").await;
    server.sql("postgres", &format!("UPDATE s.store SET revision = {}", revision.0 - 1));
    let refused = bench.add("/n").await;
    let Err(KvError::Corrupt(why)) = refused else { panic!("{refused:?}") };
    says(&why, &["lacks acknowledged commits"]);
    let read = bench.store.get(&key("/n")).await;
    assert!(matches!(read, Err(KvError::Corrupt(_))), "nothing is served stale: {read:?}");
    // A process that only reads notices, too.
    let reader = open(&server.url("s")).await;
    server.sql("postgres", "UPDATE s.store SET revision = 0");
    for _ in 0..400 {
        match reader.get(&key("/n")).await {
            Ok(_) => tokio::time::sleep(Duration::from_millis(25)).await,
            Err(error) => return assert!(matches!(error, KvError::Corrupt(_)), "{error:?}"),
        }
    }
    panic!("the reader has not noticed");
}
