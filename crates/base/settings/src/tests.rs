//! The layers together, on a small command line.

#![allow(clippy::disallowed_methods, reason = "tests prepare files")]

use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser};
use tempfile::TempDir;

use super::*;

#[derive(Debug, Parser)]
#[command(name = "shop")]
enum Line {
    Serve(Options),
    Dev(Options),
}

#[derive(Debug, PartialEq, Args)]
struct Options {
    /// A drive.
    #[arg(long, env = "SHOP_DATA", required_unless_present = "dir", conflicts_with = "dir")]
    data: Vec<PathBuf>,
    #[arg(long)]
    dir: Option<PathBuf>,
    /// The metadata. [default: on a drive]
    #[arg(long, env = "SHOP_META", conflicts_with = "dir")]
    meta: Option<PathBuf>,
    #[arg(long, env = "SHOP_S3_LISTEN", default_value = ":1", value_parser = listen_address)]
    s3_listen: std::net::SocketAddr,
    #[arg(long, env = "SHOP_LOG_LEVEL", default_value = "info", value_parser = ["info", "debug"])]
    log_level: String,
    #[arg(long, env = "SHOP_TLS")]
    tls: bool,
    #[arg(long, env = "SHOP_REPLICAS", requires = "tls")]
    replicas: Option<u8>,
    #[arg(long, env = "SHOP_TOKEN", hide_env_values = true)]
    token: Option<String>,
}

struct Machine(TempDir);

impl Machine {
    fn with(text: impl AsRef<[u8]>) -> Self {
        let machine = Self(tempfile::tempdir().expect("a directory"));
        machine.write("shop/shop.toml", text);
        machine
    }

    fn write(&self, name: &str, text: impl AsRef<[u8]>) -> String {
        let path = self.0.path().join(name);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("made");
        std::fs::write(&path, text).expect("written");
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).expect("set");
        path.display().to_string()
    }

    fn resolve(&self, line: &str, variables: &[(&str, &str)]) -> Result<ResolvedSettings, String> {
        let rules = LayerRules {
            system_dir: self.0.path(),
            named_file_only: &["dev"],
            store_names: &["data", "dir"],
            store_anchor: "meta",
            store_variables: &["meta"],
            store_keys: &["meta", "token"],
        };
        let args = ["shop"].into_iter().chain(line.split(' ')).map(Into::into).collect();
        let resolved = catalog().resolve(args, &variables.iter().copied().collect(), &rules);
        resolved
            .map_err(|error| error.to_string().replace(&self.0.path().display().to_string(), ""))
    }

    fn options(&self, line: &str, variables: &[(&str, &str)]) -> (Options, ResolvedSettings) {
        let resolved = self.resolve(line, variables).unwrap_or_else(|error| panic!("{error}"));
        let (Line::Serve(options) | Line::Dev(options)) =
            Line::from_arg_matches(&resolved.matches).expect("typed");
        (options, resolved)
    }
}

fn catalog() -> SettingsCatalog {
    SettingsCatalog::new(Line::command(), "serve")
}

#[test]
fn a_flag_overrides_a_variable_which_overrides_the_file() {
    let machine =
        Machine::with("data = ['a', '/b,c']\ns3-listen = ':2'\ntls = true\ntoken = 'sesame'");
    let (options, resolved) = machine.options("serve", &[]);
    assert_eq!(options.data, [machine.0.path().join("shop/a"), "/b,c".into()]);
    assert_eq!((options.s3_listen.port(), options.tls), (2, true));
    assert!(resolved.origin("s3-listen").to_string().ends_with("shop.toml, line 2"));
    assert_eq!(resolved.origin("log-level"), &ValueOrigin::Default);
    assert!(!format!("{:?} {:?}", resolved.values, resolved.warnings).contains("sesame"));
    assert!(resolved.warnings[0].starts_with("all users can read `token`"));
    let variables = [("SHOP_S3_LISTEN", ":3\r"), ("SHOP_TLS", "Off"), ("SHOP_DATA", "/x, /y,")];
    let (options, resolved) = machine.options("serve", &variables);
    assert_eq!((options.s3_listen.port(), options.tls), (3, false));
    assert_eq!(options.data, ["/x", "/y"].map(PathBuf::from));
    assert_eq!(resolved.origin("tls").to_string(), "variable SHOP_TLS");
    let (options, resolved) = machine.options("serve --s3-listen :4 --data /p,q", &variables);
    assert_eq!((options.s3_listen.port(), options.data), (4, vec!["/p,q".into()]));
    assert_eq!(resolved.origin("s3-listen").to_string(), "flag --s3-listen");
}

#[test]
fn the_named_file_comes_before_the_users_and_the_systems() {
    let machine = Machine::with("s3-listen = ':2'");
    let port = |line: &str, variables: &[(&str, &str)]| {
        machine.options(&format!("{line} --data /a"), variables).0.s3_listen.port()
    };
    machine.write(".config/shop/shop.toml", "s3-listen = ':3'");
    let (home, named) =
        (machine.0.path().display().to_string(), machine.write("named", "s3-listen = ':4'"));
    assert_eq!(
        [port("serve", &[]), port("dev", &[]), port("serve", &[("SHOP_SETTINGS", "")])],
        [2, 1, 1]
    );
    assert_eq!(port("serve", &[("HOME", &home)]), 3);
    assert_eq!(
        port("serve", &[("HOME", "/none"), ("XDG_CONFIG_HOME", &format!("{home}/.config"))]),
        3
    );
    assert_eq!(port("dev", &[("SHOP_SETTINGS", &named)]), 4);
    assert_eq!(port(&format!("serve --settings {named}"), &[("SHOP_SETTINGS", "")]), 4);
    let missing =
        machine.resolve(&format!("serve --settings {home}/none"), &[]).err().expect("refused");
    assert!(missing.contains("cannot read the settings file /none"), "{missing}");
}

#[test]
fn settings_of_one_store_do_not_apply_to_another() {
    let machine = Machine::with("data = ['/a', '/b']\nmeta = '/m'");
    for line in ["serve --data /other", "serve --dir /other"] {
        let (options, resolved) = machine.options(line, &[]);
        assert_eq!((options.meta, options.data.contains(&"/a".into())), (None, false));
        assert!(resolved.warnings[0].ends_with("names another store"), "{:?}", resolved.warnings);
    }
    assert_eq!(machine.options("serve", &[("SHOP_DATA", "/other")]).0.meta, None);
    let (options, resolved) = machine.options("serve --data /b/ --data /new", &[]);
    assert_eq!(
        (options.meta, options.data.len(), resolved.warnings.len()),
        (Some("/m".into()), 2, 0)
    );
    for own in ["/m", "/a/meta"] {
        assert_eq!(machine.options(&format!("serve --meta {own}"), &[]).0.data.len(), 2);
    }
    let refused = machine.resolve("serve --meta /other", &[]).map(drop).expect_err("no drives");
    assert!(refused.contains("--data"), "{refused}");
    let machine = Machine::with("meta = '/m'");
    assert_eq!(machine.options("serve --data /a", &[]).0.meta, Some("/m".into()));
    assert_eq!(machine.options("serve --dir /a", &[]).0.meta, None);
}

#[test]
fn a_file_as_people_save_it_gives_the_same_result() {
    let plain = "# “A” comment\ndata = [\"/a #“1”\", '/b']\n\ns3-listen = \":2\"\nreplicas = 3\ntls = true\n";
    let read = |bytes: &[u8]| {
        let (options, resolved) = Machine::with(bytes).options("serve", &[]);
        let ValueOrigin::File(_, line) = resolved.origin("tls") else {
            panic!("not from the file")
        };
        (options, *line)
    };
    let utf16 = |text: &str, unit: fn(u16) -> [u8; 2]| {
        text.encode_utf16().flat_map(unit).collect::<Vec<_>>()
    };
    let marked = format!("\u{feff}{plain}");
    for bytes in [
        plain.replace('\n', "\r\n").into_bytes(),
        plain.replace('\n', "\r").into_bytes(),
        plain.replace(" = ", "\t=\t").into_bytes(),
        plain.replace(" = ", "\u{a0}=\u{202f}\u{200b}").into_bytes(),
        plain.replace("\":2\"", "“:2”").replace("'/b'", "‘/b’").into_bytes(),
        plain.replace("\":2\"", "\":2”").replace("s3-", "s3\u{2011}").into_bytes(),
        plain.replace("s3-listen", "S3_Listen").replace("tls", "SHOP_TLS").into_bytes(),
        (plain.replace("# “A” comment", "```toml") + "```").into_bytes(),
        marked.clone().into_bytes(),
        utf16(&marked, u16::to_le_bytes),
        utf16(&marked, u16::to_be_bytes),
        utf16(plain, u16::to_le_bytes),
    ] {
        assert_eq!(read(&bytes), read(plain.as_bytes()), "{}", String::from_utf8_lossy(&bytes));
    }
}

#[test]
fn a_mistake_names_the_setting_its_place_and_the_nearest() {
    for (text, expected) in [
        (&b"s3-lisen = ':1'"[..], "line 2: `s3-lisen` is no setting; the nearest is `s3-listen`"),
        (b"level = 'info'", "the nearest is `log-level`"),
        (
            b"log-level = 'Debg'",
            "line 2: invalid value \"Debg\" for `log-level`: give one of info, debug; the nearest is `debug`",
        ),
        (b"s3-listen = 9000", "line 2: invalid value \"9000\" for `s3-listen`: give an address"),
        (b"tls = 'maybe'", "give true or false"),
        (b"meta = ''", "it is empty"),
        (b"meta = ['/a']", "line 2: `meta` takes one value"),
        (b"meta = '/a\xc2\xa0'", "line 2: `meta` contains a no-break space"),
        (b"meta = '/\xe9'", "line 2: the text is not UTF-8"),
        (b"DATA = '/b'", "line 2: `data` is already set in /shop/shop.toml, line 1"),
        (b"[server]\ntls = true", "line 2: `server` begins a section"),
        (b"token = sesame", "Write each setting once"),
        (b"token = \"sesame", "line 2: "),
        (b"replicas = 3", "--replicas is set by /shop/shop.toml, line 2"),
    ] {
        let error = Machine::with([b"data = '/a'\n", text].concat())
            .resolve("serve", &[])
            .err()
            .expect(expected);
        assert!(error.contains(expected) && !error.contains("sesame"), "{error}");
    }
    let error = Machine::with("").resolve("serve --data /a", &[("SHOP_REPLICAS", "many")]).err();
    assert!(error.expect("refused").contains("variable SHOP_REPLICAS: invalid value \"many\""));
}

#[test]
fn only_near_misses_among_unknown_variables_get_a_warning() {
    let names = "SHOP_S3_LISTN shop_tls SHOP_DATA_DIR SHOP_BINARY SHOP_PORT SHOP_SERVICE_HOST SHOP_DATA_PORT_80_TCP";
    let variables: Vec<_> = names.split(' ').map(|name| (name, "1")).collect();
    let warnings = Machine::with("").options("serve --data /a", &variables).1.warnings;
    let nearest: Vec<_> =
        warnings.iter().filter_map(|warning| warning.rsplit(' ').next()).collect();
    assert_eq!(nearest, ["SHOP_DATA", "SHOP_S3_LISTEN", "SHOP_TLS"]);
}

#[test]
fn a_variable_may_name_a_file_with_a_secret() {
    let machine = Machine::with("data = '/a'");
    let file = machine.write("token", "sesame\r\n");
    let (options, resolved) = machine.options("serve", &[("SHOP_TOKEN_FILE", &file)]);
    assert_eq!((options.token.as_deref(), resolved.warnings.len()), (Some("sesame"), 0));
    assert!(machine.resolve("serve", &[("SHOP_TOKEN_FILE", &file), ("SHOP_TOKEN", "a")]).is_err());
}

#[test]
fn the_template_sets_nothing_and_its_defaults_are_valid() {
    let template = catalog().template();
    assert!(
        template.contains("# The metadata. Default: on a drive.\n#meta = \"META\"\n"),
        "{template}"
    );
    let options = |text: &str| Machine::with(text).options("serve --data /a", &[]).0;
    let enabled = ["s3-listen", "log-level", "tls"].iter();
    let enabled =
        enabled.fold(template.clone(), |text, name| text.replace(&format!("#{name}"), name));
    assert_eq!(options(&template), options(""));
    assert_eq!(options(&enabled), options(""));
    assert_eq!(enabled.len(), template.len() - 3);
}
