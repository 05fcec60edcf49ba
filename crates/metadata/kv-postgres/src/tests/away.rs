//! The suite of what an engine does while its server is away.

use kv_testing::conformance::{self, Switch};

use super::*;

/// A server that stops at once and is started again.
struct Power(Arc<parking_lot::Mutex<Server>>);

#[async_trait::async_trait]
impl Switch for Power {
    async fn take_away(&self) {
        tokio::task::block_in_place(|| self.0.lock().crash());
    }

    async fn bring_back(&self) {
        tokio::task::block_in_place(|| self.0.lock().resume(&[]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_is_away_comes_back() {
    soak::needs!(Postgres);
    let (server, number) = (Arc::new(parking_lot::Mutex::new(Server::start())), AtomicU64::new(0));
    conformance::away(|| async {
        let url = server.lock().url(&format!("s{}", number.fetch_add(1, Ordering::Relaxed)));
        let options = PostgresOptions { deadline: Duration::from_secs(2), ..options() };
        let store = Postgres::open(&url, Runtime::real(), options).await.expect("opens");
        let switch: Arc<dyn Switch> = Arc::new(Power(server.clone()));
        (store as Arc<dyn Kv>, switch)
    })
    .await;
}
