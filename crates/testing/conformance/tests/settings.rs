//! Settings, MinIO's command line, health checks, and commands that find the running server.
#![allow(clippy::disallowed_methods, reason = "a test has files of its own")]

use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use conformance::{Client, Launch, MetaOutput, Scratch, Server, server_binary};

const FREE_PORTS: &str =
    "--s3-listen localhost:0 --tables-listen localhost:0 --admin-listen localhost:0";

/// Runs `program` for a user whose home and runtime directory are `scratch`.
fn run_as(program: &Path, scratch: &Scratch, line: &str, variables: &[(&str, &str)]) -> MetaOutput {
    let mut command = Command::new(program);
    command.args(line.split(' ')).current_dir(scratch.path()).env_clear();
    command.env("UNDERCROFT_SETTINGS", "").env("XDG_RUNTIME_DIR", scratch.path());
    let output = command.envs(variables.iter().copied()).output().expect("it runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    MetaOutput { status: output.status, stdout: text(&output.stdout), stderr: text(&output.stderr) }
}

fn run(scratch: &Scratch, line: &str) -> MetaOutput {
    run_as(server_binary(), scratch, line, &[])
}

/// Repeats a readiness probe while a busy server answers 503, as an orchestrator does.
fn when_ready(probe: impl Fn() -> MetaOutput) -> MetaOutput {
    let begin = Instant::now();
    loop {
        let output = probe();
        if !output.stderr.contains("is not ready: 503") || begin.elapsed().as_secs() > 60 {
            return output.succeeded();
        }
        conformance::back_off(begin);
    }
}

fn launch(scratch: &Scratch, line: &str) -> Launch {
    line.split(' ').fold(Launch::bare(scratch), Launch::arg)
}

fn registered(scratch: &Scratch, line: &str) -> Launch {
    launch(scratch, line).env("XDG_RUNTIME_DIR", &scratch.path().display().to_string())
}

fn start(launch: &Launch) -> Server {
    launch.start().unwrap_or_else(|refused| panic!("{}", refused.said))
}

fn assert_refused(output: &MetaOutput, words: &[&str]) {
    let has_all = words.iter().all(|word| output.stderr.contains(word));
    assert!(!output.status.success() && has_all, "{words:?} in {output:?}");
}

/// The status of a request that is signed with the key `minio` for `region`.
fn status_of(server: &Server, scratch: &Scratch, region: &str, path: &str) -> String {
    let curl = Client::system_program("curl", server, scratch)
        .args(&["-sS", "-o", "/dev/null", "-w", "%{http_code}", "-u", "minio:minio123"])
        .args(&["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--aws-sigv4"]);
    curl.arg(format!("aws:amz:{region}:s3")).arg(format!("{}{path}", server.s3())).succeed().stdout
}

#[test]
fn one_file_starts_the_server_and_leads_commands_to_it() {
    let scratch = Scratch::new();
    let text = "\u{feff}data = [“a”]\r\nmeta\u{a0}= 'm'\r\nS3_LISTEN = 'localhost:0'\r\nregion = 'file'\r\n\
                tables-listen = 'localhost:0'\r\nadmin-listen = 'localhost:0'\r\ntls-self-signed = true\r\n\
                access-key-id = 'root'\r\nsecret-access-key = 'sesame-sesame-sesame'\r\n";
    std::fs::write(scratch.folder("etc").join("own.toml"), text).expect("written");
    let variables = [("UNDERCROFT_SETTINGS", "etc/own.toml"), ("UNDERCROFT_REGION", "variable")];
    let ask = |line| run_as(server_binary(), &scratch, line, &variables).succeeded();
    let shown = ask("config show --scrub-pass 1d");
    let lines: Vec<_> = shown
        .stdout
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
        .collect();
    for line in [
        "s3-listen localhost:0 etc/own.toml, line 3",
        "region variable variable UNDERCROFT_REGION",
        "scrub-pass 1d flag --scrub-pass",
        "repair-after 10m default",
        "secret-access-key (hidden) etc/own.toml, line 9",
    ] {
        assert!(lines.iter().any(|shown| shown == line), "{line} in {lines:#?}");
    }
    assert!(!format!("{shown:?}{:?}", ask("config show --json")).contains("sesame"));

    let server =
        start(&launch(&scratch, "serve --settings etc/own.toml").env("UNDERCROFT_REGOIN", "a"));
    server.await_log("the nearest is UNDERCROFT_REGION");
    let drives = ask("drive list").stdout;
    assert!(
        drives.contains("etc/a") && drives.contains("iB ") && !drives.contains("BYTES"),
        "{drives}"
    );
    let admin = server.admin().strip_prefix("https://").expect("TLS");
    assert_eq!(
        when_ready(|| run(&scratch, &format!("health --admin-listen {admin}"))).stdout,
        "ready\n"
    );
    server.stop();
    ask("check");
}

#[test]
fn minios_command_line_starts_a_server_that_passes_its_health_checks() {
    soak::needs!(Program("curl"));
    let scratch = Scratch::new();
    scratch.folder("data1/lost+found");
    let line =
        "minio server data{1...2} --address localhost:0 --console-address localhost:0 --json";
    let minio = registered(&scratch, line)
        .env("UNDERCROFT_TABLES_LISTEN", "localhost:0")
        .env("MINIO_ROOT_USER", "minio")
        .env("MINIO_ROOT_PASSWORD", "minio123")
        .env("MINIO_DEFAULT_BUCKETS", "one:none, two");
    let server = start(&minio);
    assert_eq!(status_of(&server, &scratch, "eu-west-3", "/two"), "200");
    assert_eq!(status_of(&server, &scratch, "eu-west-3", "/three"), "404");
    assert!(scratch.path().join("data2/drive.json").exists() && !server.log().contains("minio123"));
    let link = |name: &str, line: &str| {
        let path = scratch.folder("bin").join(name);
        assert!(path.exists() || symlink(server_binary(), &path).is_ok());
        run_as(&path, &scratch, line, &[])
    };
    let live = format!("-f {}/minio/health/live", server.s3());
    link("curl", &live).succeeded();
    when_ready(|| link("mc", "ready local"));
    when_ready(|| run(&scratch, "health"));
    assert_refused(&link("curl", &format!("{}/one", server.s3())), &["not curl"]);
    assert_refused(&link("mc", "mirror . local/one"), &["Undercroft's mc", "from-minio.md"]);
    server.stop();

    let server =
        start(&minio.env("MINIO_SITE_REGION", "eu").env("UNDERCROFT_BUCKETS", "two,three"));
    for (region, path, status) in
        [("eu", "/one", "200"), ("eu", "/three", "200"), ("us", "/one", "400")]
    {
        assert_eq!(status_of(&server, &scratch, region, path), status, "{region} {path}");
    }
}

#[test]
fn a_start_that_cannot_work_makes_nothing() {
    let scratch = Scratch::new();
    let (old, closed) = (scratch.folder("old"), scratch.folder("closed"));
    scratch.folder("old/.minio.sys");
    assert_refused(
        &run(&scratch, &format!("server old {FREE_PORTS}")),
        &["MinIO's data", "undercroft mirror /"],
    );
    assert_eq!(std::fs::read_dir(old).expect("there").count(), 1);
    std::fs::set_permissions(closed, std::fs::Permissions::from_mode(0o555)).expect("set");
    // In a user namespace of its own, even root obeys the mode.
    let line = format!("--user {} server closed {FREE_PORTS}", server_binary().display());
    let unshare = |line: &str| run_as(Path::new("unshare"), &scratch, line, &[]);
    match unshare("--user true").status.success() {
        true => assert_refused(&unshare(&line), &["cannot write", "chown"]),
        false => soak::skip("this system forbids user namespaces"),
    }

    let keys = [("MINIO_ROOT_USER", "minio"), ("MINIO_ROOT_PASSWORD", "short")];
    let short = run_as(server_binary(), &scratch, &format!("server new {FREE_PORTS}"), &keys);
    assert_refused(&short, &["variable MINIO_ROOT_PASSWORD", "8 characters"]);
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    for flag in ["--s3-listen", "--tables-listen", "--admin-listen"] {
        let busy = format!("{flag} {}", taken.local_addr().expect("bound"));
        let ports = FREE_PORTS.replace(&format!("{flag} localhost:0"), &busy);
        assert_refused(
            &run(&scratch, &format!("serve --data new {ports}")),
            &["cannot be used", flag],
        );
    }
    assert!(!scratch.path().join("new").exists());
}

#[test]
fn commands_find_the_only_server_and_refuse_to_choose_among_several() {
    let scratch = Scratch::new();
    assert_refused(&run(&scratch, "status"), &["found no running server", "--data"]);
    let _dev = start(&launch(&scratch, &format!("dev --nodes 1 {FREE_PORTS}")));
    assert!(run(&scratch, "drive list").succeeded().stdout.contains("node-1"));
    let examined = run(&scratch, "doctor --timeout 2m").stdout;
    assert!(examined.contains("node-1 holds drive") && !examined.contains(":9000"), "{examined}");
    let mut other = start(&registered(&scratch, &format!("serve --data other {FREE_PORTS}")));
    assert_refused(
        &run(&scratch, "tenant create a"),
        &["several", "\n  --data /", "/other\n", "\n  --dir /", "/undercroft-data\n"],
    );
    assert_refused(
        &run(&scratch, "status --data absent"),
        &["no server answers here", "one runs with --data /"],
    );
    let file = "[[nodes]]\nid = 1\nhost = 'a'\nport = 1\npath = 'absent'\n\
                [[nodes]]\nid = 2\nhost = 'b'\nport = 1\npath = 'other'\n";
    std::fs::write(scratch.path().join("cluster.toml"), file).expect("written");
    for line in ["drive list --config cluster.toml", "drive list --config cluster.toml --node 2"] {
        assert!(run(&scratch, line).succeeded().stdout.contains("/other"));
    }
    other.kill9();
    run(&scratch, "meta status").succeeded();
}
