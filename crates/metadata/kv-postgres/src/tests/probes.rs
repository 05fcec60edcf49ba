//! The probe of health, and the start's probe for a pooler.

use std::io;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, UnixStream};

use super::*;

async fn await_obstacle(store: &Postgres, wanted: &str) {
    for _ in 0..600 {
        let status = store.status().await.expect("reads go on");
        if status.refuses_writes && status.trouble.is_some_and(|why| why.contains(wanted)) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("health never names {wanted}");
}

#[tokio::test(flavor = "multi_thread")]
async fn health_names_what_stops_commits_and_fails_when_reads_do() {
    soak::needs!(Postgres);
    let server = Server::start();
    server.sql("postgres", "CREATE ROLE app LOGIN; CREATE SCHEMA s AUTHORIZATION app");
    let bench = Bench::new(open(&server.url_of("app", "postgres", "s")).await).await;
    assert_eq!(bench.store.status().await.expect("answers").trouble, None);

    let full_disk = "CREATE FUNCTION s.no_room() RETURNS trigger LANGUAGE plpgsql
            AS $$ BEGIN RAISE 'could not extend file' USING errcode = 'disk_full'; END $$;
        CREATE TRIGGER no_room BEFORE INSERT OR UPDATE ON s.records FOR EACH ROW EXECUTE FUNCTION s.no_room()";
    server.sql("postgres", full_disk);
    assert!(bench.add("/n").await.is_err());
    let trouble = bench.store.status().await.expect("answers").trouble.unwrap_or_default();
    assert!(trouble.contains("the last write of this machine failed"), "{trouble}");
    server.sql("postgres", "DROP TRIGGER no_room ON s.records");
    bench.add("/n").await.expect("commits");
    assert_eq!(bench.store.status().await.expect("answers").trouble, None);

    server.sql("postgres", "ALTER ROLE app CONNECTION LIMIT 0");
    assert!(bench.store.shared.dialer.dial().await.is_err());
    let trouble = bench.store.status().await.expect("answers").trouble.unwrap_or_default();
    assert!(trouble.contains("gets no new connection"), "{trouble}");
    server.sql("postgres", "ALTER ROLE app CONNECTION LIMIT -1");

    let holder = connect::get(&bench.store.shared.snapshot_pool, Duration::from_secs(30)).await;
    let holder = holder.ok().expect("connects");
    holder.batch_execute("BEGIN; SELECT FROM store FOR UPDATE").await.expect("locks");
    let writing = async { while bench.add("/n").await.is_err() {} };
    let watching = async {
        await_obstacle(&bench.store, "a lock").await;
        holder.batch_execute("ROLLBACK").await.expect("unlocks");
    };
    tokio::join!(writing, watching);

    server.sql("postgres", "ALTER ROLE uc SET synchronous_commit = local");
    server.sql("postgres", "ALTER ROLE uc SET default_transaction_read_only = off");
    server.sql("postgres", "ALTER SYSTEM SET default_transaction_read_only = on");
    server.sql("postgres", "SELECT pg_reload_conf()");
    await_obstacle(&bench.store, "read-only").await;
    server.sql("postgres", "ALTER SYSTEM RESET default_transaction_read_only");
    server.sql("postgres", "ALTER SYSTEM SET synchronous_standby_names = 'absent'");
    server.sql("postgres", "SELECT pg_reload_conf()");
    await_obstacle(&bench.store, "synchronous standby").await;
    server.sql("postgres", "REVOKE INSERT ON s.records FROM app");
    await_obstacle(&bench.store, "may not write").await;
    server.sql("postgres", "REVOKE SELECT ON s.all_records FROM app");
    assert!(bench.store.status().await.is_err());
}

/// The only session of a pooler in statement mode.
struct SharedSession {
    server: UnixStream,
    greeting: Vec<u8>,
}

impl SharedSession {
    /// Gives the server's messages up to ReadyForQuery.
    async fn exchange(&mut self, request: &[u8]) -> io::Result<Vec<u8>> {
        self.server.write_all(request).await?;
        let mut reply = Vec::new();
        while !reply.ends_with(b"Z\0\0\0\x05I") {
            reply.push(self.server.read_u8().await?);
        }
        Ok(reply)
    }
}

/// A message from its length on.
async fn read_sized(client: &mut TcpStream) -> io::Result<Vec<u8>> {
    let len = client.read_u32().await?;
    let mut message = len.to_be_bytes().to_vec();
    message.resize(len as usize, 0);
    client.read_exact(&mut message[4..]).await?;
    Ok(message)
}

async fn serve_pooled(
    mut client: TcpStream,
    session: Arc<tokio::sync::Mutex<SharedSession>>,
) -> io::Result<()> {
    let startup = read_sized(&mut client).await?;
    {
        let mut session = session.lock().await;
        if session.greeting.is_empty() {
            session.greeting = session.exchange(&startup).await?;
        }
        client.write_all(&session.greeting).await?;
    }
    while client.read_u8().await? == b'Q' {
        let query = [vec![b'Q'], read_sized(&mut client).await?].concat();
        let reply = session.lock().await.exchange(&query).await?;
        client.write_all(&reply).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pooler_that_shares_sessions_is_refused_before_any_setting() {
    soak::needs!(Postgres);
    let postgres = Server::start();
    let server = UnixStream::connect(postgres.socket()).await.expect("connects");
    let session = Arc::new(tokio::sync::Mutex::new(SharedSession { server, greeting: Vec::new() }));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let pooled = session.clone();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(serve_pooled(client, pooled.clone()));
        }
    });
    let url = format!("postgres://uc@{address}/postgres?sslmode=disable");
    let refusal = Postgres::open(&url, Runtime::real(), options()).await.err();
    assert!(
        matches!(&refusal, Some(KvError::Unavailable(why)) if why.contains("session mode")),
        "{refusal:?}"
    );
    let path = session.lock().await.exchange(b"Q\0\0\0\x15SHOW search_path\0").await;
    assert!(String::from_utf8_lossy(&path.expect("answers")).contains("public"));
}
