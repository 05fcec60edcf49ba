//! Real clusters of MongoDB, on free ports of the loopback.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use mongodb::bson::{Document, doc};

const LOOK: Duration = Duration::from_millis(100);
const LIMIT: Duration = Duration::from_secs(180);

/// A `mongod` or a `mongos`. The system ends it with the thread that started it.
struct Process {
    child: Child,
    command: Vec<String>,
    address: String,
}

impl Process {
    fn kill(&mut self) {
        // An error means that it has ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    fn restart(&mut self) {
        self.kill();
        self.child = spawn(&self.command);
    }

    fn url(&self) -> String {
        format!("mongodb://{}/?directConnection=true", self.address)
    }

    fn is_primary(&self) -> bool {
        run(&self.url(), doc! { "hello": 1 })
            .is_ok_and(|hello| hello.get_bool("isWritablePrimary").unwrap_or(false))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

fn spawn(command: &[String]) -> Child {
    let installed = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../.servers/mongod/bin");
    let path = format!("{installed}:{}", std::env::var("PATH").unwrap_or_default());
    let mut process = Command::new("setpriv");
    process.args(["--pdeathsig", "KILL"]).args(command).env("PATH", path);
    process.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    process.spawn().expect("setpriv is there")
}

/// Runs a command of the database `admin`, on a thread of its own, since the caller's may have a runtime.
fn run(url: &str, command: Document) -> Result<Document, String> {
    let ask = async {
        let mut options = mongodb::options::ClientOptions::parse(url).await?;
        options.server_selection_timeout = Some(Duration::from_millis(400));
        mongodb::Client::with_options(options)?.database("admin").run_command(command).await
    };
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let answer = std::thread::scope(|scope| scope.spawn(move || runtime.block_on(ask)).join());
    answer.expect("the driver does not panic").map_err(|error| error.to_string())
}

/// Repeats `attempt` until it succeeds.
fn insist<T>(mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        match attempt() {
            Ok(done) => return done,
            Err(why) => assert!(began.elapsed() < LIMIT, "MongoDB does not get on: {why}"),
        }
        std::thread::sleep(LOOK);
    }
}

fn primary_of(members: &[Process]) -> usize {
    insist(|| members.iter().position(Process::is_primary).ok_or_else(|| "no primary".to_owned()))
}

/// Shards with their routers, or a single server.
pub struct MongoCluster {
    routers: Vec<Process>,
    shards: Vec<Vec<Process>>,
    config: Vec<Process>,
    /// What stands before the hosts of a URL, and behind its database.
    login: (String, String),
    dir: tempfile::TempDir,
}

impl MongoCluster {
    fn empty() -> Self {
        let (routers, shards, config) = Default::default();
        Self { routers, shards, config, login: Default::default(), dir: soak::scratch() }
    }

    fn process(&self, program: &str, flags: &str) -> Process {
        let port = crate::free_port();
        let dir = self.dir.path().join(port.to_string());
        std::fs::create_dir_all(&dir).expect("a directory");
        let mut line =
            format!("{program} --port {port} --bind_ip 127.0.0.1 --nounixsocket {flags}");
        line += " --setParameter diagnosticDataCollectionEnabled=false";
        let mut command: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        command
            .extend(["--logappend".to_owned(), format!("--logpath={}", dir.join("log").display())]);
        if program == "mongod" {
            command.extend([
                "--wiredTigerCacheSizeGB=0.25".to_owned(),
                format!("--dbpath={}", dir.display()),
            ]);
        }
        Process { child: spawn(&command), command, address: format!("127.0.0.1:{port}") }
    }

    /// Starts a replica set, and gives it with its name for routers.
    fn replica_set(&self, name: &str, role: &str, count: usize) -> (Vec<Process>, String) {
        let flags = format!(
            "--replSet {name} {role} --oplogSize 200 --setParameter orphanCleanupDelaySecs=0"
        );
        let members: Vec<Process> = (0..count).map(|_| self.process("mongod", &flags)).collect();
        let hosts = members
            .iter()
            .enumerate()
            .map(|(at, member)| doc! { "_id": at as i32, "host": &member.address });
        let settings = doc! { "electionTimeoutMillis": 3000, "heartbeatIntervalMillis": 500 };
        let config = doc! { "_id": name, "members": Vec::from_iter(hosts), "settings": settings };
        insist(|| run(&members[0].url(), doc! { "replSetInitiate": &config }));
        let hosts = Vec::from_iter(members.iter().map(|member| member.address.as_str())).join(",");
        (members, format!("{name}/{hosts}"))
    }

    /// Starts shards with so many members each, and so many routers.
    ///
    /// # Panics
    /// When they do not come up.
    pub fn start(shards: &[usize], routers: usize) -> Self {
        let mut cluster = Self::empty();
        let (config, name) = cluster.replica_set("config", "--configsvr", 1);
        cluster.config = config;
        cluster.routers = (0..routers)
            .map(|_| cluster.process("mongos", &format!("--configdb {name}")))
            .collect();
        shards.iter().for_each(|members| cluster.add_shard(*members));
        cluster
            .routers
            .iter()
            .for_each(|router| drop(insist(|| run(&router.url(), doc! { "listShards": 1 }))));
        cluster
    }

    /// One shard and one router that want a password. The user `uc` has these roles, and may grant itself more.
    ///
    /// # Panics
    /// When they do not come up.
    pub fn sharded_with_roles(roles: &[&str]) -> Self {
        let mut cluster = Self::empty();
        let key = cluster.dir.path().join("members");
        std::fs::write(&key, "OpenSesame").expect("written");
        std::fs::set_permissions(&key, std::os::unix::fs::PermissionsExt::from_mode(0o600))
            .expect("ours");
        let key = format!("--keyFile {}", key.display());
        let (config, config_name) = cluster.replica_set("config", &format!("--configsvr {key}"), 1);
        cluster.config = config;
        cluster.routers =
            vec![cluster.process("mongos", &format!("--configdb {config_name} {key}"))];
        let (members, shard_name) = cluster.replica_set("shard0", &format!("--shardsvr {key}"), 1);
        cluster.shards.push(members);
        // Until the first user exists, a client on the loopback may do both.
        insist(|| cluster.admin(doc! { "addShard": &shard_name }));
        let roles = [roles, &["userAdminAnyDatabase"]].concat();
        insist(|| {
            cluster.admin(doc! { "createUser": "uc", "pwd": "sesame", "roles": roles.clone() })
        });
        cluster.login = ("uc:sesame@".to_owned(), "?authSource=admin".to_owned());
        cluster
    }

    /// A replica set of one member.
    pub fn single() -> Self {
        let mut cluster = Self::empty();
        cluster.routers = cluster.replica_set("one", "", 1).0;
        primary_of(&cluster.routers);
        cluster
    }

    /// A primary, a secondary and an arbiter. The secondary counts as shard 0, so [`Self::kill_shard`] ends it.
    pub fn with_arbiter() -> Self {
        let mut cluster = Self::empty();
        let [primary, secondary, arbiter] =
            [(); 3].map(|()| cluster.process("mongod", "--replSet one --oplogSize 200"));
        let members = vec![
            doc! { "_id": 0, "host": &primary.address },
            doc! { "_id": 1, "host": &secondary.address, "priority": 0 },
            doc! { "_id": 2, "host": &arbiter.address, "arbiterOnly": true },
        ];
        let config = doc! { "_id": "one", "members": members };
        insist(|| run(&primary.url(), doc! { "replSetInitiate": &config }));
        cluster.routers = vec![primary];
        cluster.shards = vec![vec![secondary], vec![arbiter]];
        primary_of(&cluster.routers);
        cluster
    }

    /// A server without replication, and so without transactions.
    pub fn standalone() -> Self {
        let mut cluster = Self::empty();
        cluster.routers = vec![cluster.process("mongod", "")];
        primary_of(&cluster.routers);
        cluster
    }

    /// A replica set of one member that wants TLS under a private authority, and this password of the user `uc`.
    ///
    /// # Panics
    /// When it does not come up.
    pub fn secured(password: &str) -> Self {
        const SCRIPT: &str = "new='openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2' && \
            $new -subj /CN=authority -keyout ca.key -out ca.pem && \
            $new -subj /CN=server -CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE \
                -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out cert.pem && \
            cat key.pem cert.pem > server.pem && openssl rand -base64 48 > members && chmod 600 members";
        let mut cluster = Self::empty();
        let dir: &Path = cluster.dir.path();
        let made =
            Command::new("sh").args(["-c", SCRIPT]).current_dir(dir).output().expect("a shell");
        assert!(made.status.success(), "{made:?}");
        let dir = dir.display();
        let flags = format!(
            "--replSet one --keyFile {dir}/members --tlsMode requireTLS --tlsCertificateKeyFile {dir}/server.pem \
             --tlsCAFile {dir}/ca.pem --tlsAllowConnectionsWithoutCertificates"
        );
        let (member, tls) =
            (cluster.process("mongod", &flags), format!("tls=true&tlsCAFile={dir}/ca.pem"));
        let url = format!("{}&{tls}", member.url());
        insist(|| {
            run(
                &url,
                doc! { "replSetInitiate": { "_id": "one", "members": [{ "_id": 0, "host": &member.address }] } },
            )
        });
        insist(|| {
            run(
                &url,
                doc! { "createUser": "uc", "pwd": password, "roles": ["readWriteAnyDatabase"] },
            )
        });
        cluster.login = (format!("uc:{password}@"), format!("?authSource=admin&{tls}"));
        cluster.routers = vec![member];
        cluster
    }

    /// Adds the next shard, `shard0` at first.
    pub fn add_shard(&mut self, members: usize) {
        let (members, name) =
            self.replica_set(&format!("shard{}", self.shards.len()), "--shardsvr", members);
        primary_of(&members);
        insist(|| self.admin(doc! { "addShard": &name }));
        self.shards.push(members);
    }

    /// Runs a command of the database `admin` through the first router.
    ///
    /// # Errors
    /// The server's message.
    pub fn admin(&self, command: Document) -> Result<Document, String> {
        run(&self.routers[0].url(), command)
    }

    /// Moves the range that begins at the id `min` to this shard.
    pub fn move_range(&self, namespace: &str, min: &str, shard: usize) {
        insist(|| {
            self.admin(doc! { "moveRange": namespace, "min": { "_id": min }, "toShard": format!("shard{shard}") })
        });
    }

    /// As `kill -9` does. Starts it again once another member has taken over.
    pub fn kill_primary(&mut self, shard: usize) {
        let members = &mut self.shards[shard];
        let primary = primary_of(members);
        members[primary].kill();
        primary_of(members);
        members[primary].restart();
    }

    /// Kills all members of a shard.
    pub fn kill_shard(&mut self, shard: usize) {
        self.shards[shard].iter_mut().for_each(Process::kill);
    }

    /// Starts them again.
    pub fn restart_shard(&mut self, shard: usize) {
        self.shards[shard].iter_mut().for_each(Process::restart);
    }

    /// Sets the cache of each shard, which is 256 MB at first.
    pub fn set_cache(&self, megabytes: u32) {
        let command = doc! { "setParameter": 1, "wiredTigerEngineRuntimeConfig": format!("cache_size={megabytes}M") };
        self.shards
            .iter()
            .flatten()
            .for_each(|member| drop(insist(|| run(&member.url(), command.clone()))));
    }

    /// The process ids of the first member of each shard, and of the routers.
    pub fn process_ids(&self) -> (Vec<u32>, Vec<u32>) {
        let shards = self.shards.iter().map(|members| members[0].child.id());
        (shards.collect(), self.routers.iter().map(|router| router.child.id()).collect())
    }

    /// The URL of a database through all routers.
    pub fn url(&self, database: &str) -> String {
        let hosts =
            Vec::from_iter(self.routers.iter().map(|router| router.address.as_str())).join(",");
        format!("mongodb://{}{hosts}/{database}{}", self.login.0, self.login.1)
    }

    /// The same through one router.
    pub fn url_of(&self, router: usize, database: &str) -> String {
        format!("mongodb://{}/{database}", self.routers[router].address)
    }
}
