//! The groups of commands and of settings, in the order of the help and the reference pages.

/// The heading of the flags that tell an operator's command which store or server to use.
pub(crate) const STORE_HEADING: &str = "Choosing the store";

/// Each heading with its commands.
pub(super) const COMMANDS: &[(&str, &[&str])] = &[
    ("Run a server", &["dev", "serve", "server", "init", "join", "idle", "config"]),
    ("Set up from a file", &["apply", "export"]),
    (
        "Monitor and diagnose",
        &["status", "health", "trace", "job", "doctor", "check", "log", "clock", "bench"],
    ),
    ("Track usage and costs", &["usage", "quota", "costs", "price", "access", "report"]),
    ("Work with data", &["snapshot", "function"]),
    ("Connect other systems", &["event", "replicate", "site", "mirror"]),
    (
        "Manage the cluster",
        &["node", "drive", "token", "ca", "class", "meta", "recover", "upgrade", "one-address"],
    ),
    (
        "Manage users and their access",
        &["user", "key", "secret", "group", "role", "policy", "provider", "tenant", "operator"],
    ),
    ("Manage encryption", &["encryption", "kms"]),
    ("Set up your shell", &["completions", "manual"]),
];

/// Each heading with its settings. `tls` also stands for every `tls-…`; the first match counts.
pub(super) const SETTINGS: &[(&str, &[&str])] = &[
    (
        "Drives and memory",
        &[
            "data",
            "keep-free",
            "drive-kind",
            "scrub",
            "repair",
            "background-share",
            "memory",
            "object-cache",
            "feed-limit",
            "queue-limit",
            "compare-replicas",
        ],
    ),
    ("Cluster", &["config", "node", "zone", "role", "join", "peer", "ephemeral"]),
    ("Console sign-in with OIDC", &["console-oidc"]),
    (
        "Listeners",
        &[
            "s3",
            "tables",
            "admin-listen",
            "console",
            "website-listen",
            "idle-timeout",
            "trusted-proxy",
        ],
    ),
    ("TLS", &["tls", "acme"]),
    ("Metadata and backups", &["meta", "metadata", "backup"]),
    (
        "Buckets and tables",
        &[
            "region",
            "any-region",
            "dialect",
            "buckets",
            "setup",
            "domain",
            "website",
            "rid",
            "ignore-provisioned-capacity",
        ],
    ),
    (
        "Authentication",
        &["access-key", "secret", "credentials", "admin", "steer", "signature", "refuse"],
    ),
    ("Encryption", &["default-encryption", "keyring", "unlock", "kms", "vault"]),
    ("LDAP", &["ldap"]),
    ("Logs and traces", &["log", "access-log", "slow-request", "otlp", "trace"]),
    ("Audit", &["audit", "bucket-log"]),
    ("Outbound connections", &["allow-outbound", "outbound"]),
];

/// The settings that `-h` shows for a command that takes all those of a server.
pub(super) const COMMON_SETTINGS: &[&str] = &[
    "data",
    "config",
    "node",
    "node-url",
    "s3-listen",
    "tables-listen",
    "admin-listen",
    "tls-cert",
    "tls-key",
    "tls-self-signed",
];
