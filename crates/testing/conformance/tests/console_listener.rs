//! The console's port: its default, the way there from the admin port, one port for both, and TLS.

use std::net::{TcpListener, TcpStream};

use conformance::{Client, Launch, Scratch, Server, get, post};

const BROWSER: &str = "Accept: text/html,application/xhtml+xml";

/// `line`, with one drive and with free ports for tables and, unless it names one, for the admin listener.
fn launch(scratch: &Scratch, line: &str) -> Launch {
    let launch = line.split(' ').fold(Launch::bare(scratch), Launch::arg).arg("--data=drive");
    launch
        .env("UNDERCROFT_TABLES_LISTEN", "localhost:0")
        .env("UNDERCROFT_ADMIN_LISTEN", "localhost:0")
}

fn start(launch: &Launch) -> Server {
    launch.start().unwrap_or_else(|refused| panic!("{}", refused.said))
}

/// The status of curl's request and the target of a redirect.
fn curl(server: &Server, scratch: &Scratch, args: &[&str]) -> String {
    let curl = Client::system_program("curl", server, scratch).args(args);
    let output = curl.args(&["-sS", "-o", "out", "-w", "%{http_code} %{redirect_url}"]).succeed();
    output.stdout.trim_end().to_owned()
}

fn assert_serves_console(server: &Server) {
    let page = get(server.console(), "/sign-in").expect("an answer");
    assert!(page.status == 200 && page.text().contains("<form"), "{}", page.text());
}

/// Each server has a loopback address of its own, so no other program has the ports there.
#[test]
fn the_default_port_is_taken_only_if_it_is_free() {
    let scratch = Scratch::new();
    let [_, a, b, c] = std::process::id().to_be_bytes();
    let host = format!("127.{}.{b}.{c}", a + 1);
    let serve = |more: &str| start(&launch(&scratch, &format!("serve --s3-listen={host}:{more}")));
    let default = format!("http://{host}:9002");
    let assert_yields = |server: Server| {
        server.await_log("name its address with --console-listen");
        assert_ne!(server.console(), default);
        assert_serves_console(&server);
        server.stop();
    };

    let server = serve("19000");
    assert_eq!(server.console(), default);
    assert_serves_console(&server);
    server.stop();
    assert!(TcpStream::connect((host.as_str(), 9002)).is_err());

    let taken = TcpListener::bind((host.as_str(), 9002)).expect("a free port");
    assert_yields(serve("19000"));
    drop(taken);
    assert_yields(serve("9002"));
    assert_yields(serve(&format!("19000 --tables-listen={host}:9002")));
    assert_yields(serve(&format!("19000 --node-url=grpc://{host}:9002")));
}

#[test]
fn a_named_port_that_is_taken_stops_the_start() {
    let (scratch, taken) = (Scratch::new(), TcpListener::bind("127.0.0.1:0").expect("a port"));
    let address = taken.local_addr().expect("an address");
    let line = format!("serve --s3-listen=localhost:0 --console-listen={address}");
    let said = launch(&scratch, &line).start().expect_err("no start").said;
    assert!(said.contains(&format!("{address} cannot be used for the console")), "{said}");
}

#[test]
fn the_admin_port_leads_only_browsers_to_the_console() {
    soak::needs!(Program("curl"));
    let scratch = Scratch::new();
    let serve = launch(&scratch, "serve --s3-listen=localhost:0");
    let server = start(&serve.clone().arg("--tls-self-signed"));
    let ask = |args: &[&str]| {
        curl(&server, &scratch, &[&["--cacert", "drive/meta/tls/ca.pem"], args].concat())
    };
    assert!(server.console().starts_with("https://"));
    assert_eq!(ask(&["-H", BROWSER, server.admin()]), format!("302 {}/", server.console()));
    assert_eq!(ask(&["-H", BROWSER, "-L", server.admin()]), "200");
    assert_eq!(ask(&["-H", BROWSER, &format!("{}/livez", server.admin())]), "200");
    assert_eq!(ask(&[server.admin()]), "200");
    assert_eq!(ask(&[&format!("{}/metrics", server.console())]), "404");
    server.stop();

    let server = start(&serve.clone().arg("--console-url=https://example.com/storage"));
    let led = curl(&server, &scratch, &["-H", BROWSER, server.admin()]);
    assert_eq!(led, "302 https://example.com/storage/");
    server.stop();

    let server = start(&serve.arg("--console-listen=off"));
    assert_eq!(server.console(), "");
    assert_eq!(curl(&server, &scratch, &["-H", BROWSER, server.admin()]), "200");
}

#[test]
fn the_s3_port_shows_only_browsers_the_way_to_the_console() {
    soak::needs!(Program("curl"));
    let scratch = Scratch::new();
    let server = start(&launch(&scratch, "serve --s3-listen=localhost:0"));
    let body = || std::fs::read_to_string(scratch.path().join("out")).expect("curl wrote it");
    assert_eq!(curl(&server, &scratch, &["-H", BROWSER, server.s3()]), "403");
    assert!(body().contains(&format!("href=\"{}/\"", server.console())), "{}", body());
    assert_eq!(curl(&server, &scratch, &[server.s3()]), "403");
    assert!(body().contains("<Code>AccessDenied</Code>"), "{}", body());
}

#[test]
fn minios_console_address_serves_the_console_and_the_admin_api() {
    soak::needs!(Program("curl"));
    let scratch = Scratch::new();
    let server =
        start(&launch(&scratch, "server --address localhost:0 --console-address localhost:0"));
    let both = server.admin();
    assert_eq!(server.console(), both);
    assert_serves_console(&server);
    assert!(get(both, "/").expect("an answer").text().contains("undercroft admin"));
    assert!(curl(&server, &scratch, &["-H", BROWSER, both]).contains("/sign-in"));
    for (path, status) in [("/livez", 200), ("/metrics", 200), ("/v1/tenants", 401)] {
        assert_eq!(get(both, path).expect("an answer").status, status, "{path}");
    }
    assert_eq!(post(both, "/workers/repair/resume").expect("an answer").status, 200);
    let (proxied, pause) = ("X-Forwarded-For: 192.0.2.1", format!("{both}/workers/repair/pause"));
    assert_eq!(curl(&server, &scratch, &["-X", "POST", "-H", proxied, &pause]), "401");

    // An admin listener of its own would queue the request behind these.
    let connect = |_| TcpStream::connect(both.trim_start_matches("http://")).expect("connected");
    let mut idle: Vec<_> = (0..100).map(connect).collect();
    assert_serves_console(&server);
    idle[0].set_nonblocking(true).expect("a socket");
    let read = std::io::Read::read(&mut idle[0], &mut [0]).map_err(|error| error.kind());
    assert_eq!(read, Err(std::io::ErrorKind::WouldBlock), "the oldest connection is still open");
    drop(idle);
    server.stop();
}
