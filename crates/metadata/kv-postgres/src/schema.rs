//! The tables, by version, and what brings a schema from one version to the next. The newest is described in
//! `docs/internals/formats/databases.md`.
//!
//! A step is never changed once it was released: what it made exists. A change of the tables is a new step.

/// The version that this program reads and writes.
pub(super) const VERSION: i32 = STEPS.len() as i32;

/// Oldest server, as `server_version_num`: 13 sorts pages of long keys as they are read.
pub(super) const SERVER_MIN: i32 = 130_000;

/// Keys up to this length are in `records`, whose index holds no entry of more than 2,704 bytes; longer ones are
/// in `long_records`. No key of objects or tables is that long.
pub(super) const SHORT_KEY_MAX_BYTES: usize = 2_500;

/// Tables that the program reads and writes.
pub(super) const TABLES: &[&str] = &[
    "store",
    "records",
    "long_records",
    "sessions",
    "outcomes",
    "changes",
    "history",
    "buckets",
    "objects",
    "nodes",
    "usage",
    "mirror_state",
];

/// What each version adds to the one before. Run with the schema as the only one in the search path.
pub(super) const STEPS: &[&str] = &[
    // 1
    "
    CREATE TABLE store (
        one boolean PRIMARY KEY DEFAULT true CHECK (one),
        version integer NOT NULL,
        cluster text,
        state text NOT NULL DEFAULT 'ready' CHECK (state IN ('ready', 'filling')),
        revision bigint NOT NULL DEFAULT 0
    ) WITH (fillfactor = 10, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 2000);
    CREATE TABLE records (
        key bytea PRIMARY KEY,
        value bytea NOT NULL,
        revision bigint NOT NULL
    ) WITH (fillfactor = 90, autovacuum_vacuum_scale_factor = 0.05);
    ALTER TABLE records ALTER COLUMN value SET STORAGE EXTERNAL;
    CREATE TABLE long_records (
        key bytea NOT NULL,
        value bytea NOT NULL,
        revision bigint NOT NULL
    );
    CREATE UNIQUE INDEX long_records_key ON long_records (sha256(key));
    CREATE VIEW all_records AS
        SELECT key, value, revision FROM records
        UNION ALL SELECT key, value, revision FROM long_records;
    CREATE TABLE sessions (
        id bytea PRIMARY KEY,
        label text NOT NULL,
        opened_at bigint NOT NULL,
        oldest_read bigint NOT NULL,
        ended bigint,
        last_sequence bigint NOT NULL,
        floor bigint NOT NULL
    ) WITH (fillfactor = 50);
    CREATE TABLE outcomes (
        session bytea NOT NULL,
        slot integer NOT NULL,
        sequence bigint NOT NULL,
        committed bigint,
        conflict integer,
        PRIMARY KEY (session, slot),
        CHECK ((committed IS NULL) <> (conflict IS NULL))
    ) WITH (fillfactor = 80);
    CREATE TABLE changes (
        revision bigint NOT NULL,
        number integer NOT NULL,
        key bytea NOT NULL,
        value bytea,
        at timestamptz NOT NULL DEFAULT now(),
        PRIMARY KEY (revision, number)
    ) WITH (autovacuum_vacuum_scale_factor = 0.05);
    ALTER TABLE changes ALTER COLUMN value SET STORAGE EXTERNAL;
    CREATE TABLE history (
        one boolean PRIMARY KEY DEFAULT true CHECK (one),
        floor bigint NOT NULL DEFAULT 0
    );
    INSERT INTO store (version) VALUES (1);
    INSERT INTO history DEFAULT VALUES;
    ",
    // 2: tables for people, see `mirror.rs`
    "
    CREATE TABLE buckets (
        record bytea PRIMARY KEY,
        id text NOT NULL,
        name text NOT NULL,
        owner text NOT NULL,
        created_at timestamptz NOT NULL,
        revision bigint NOT NULL
    );
    CREATE TABLE objects (
        record bytea PRIMARY KEY,
        bucket text NOT NULL,
        key text NOT NULL,
        state text NOT NULL CHECK (state IN ('pending', 'committed', 'tombstoned')),
        version text,
        size bigint,
        etag text,
        modified_at timestamptz,
        changed_at timestamptz NOT NULL DEFAULT now(),
        revision bigint NOT NULL
    );
    CREATE INDEX objects_tombstoned ON objects (changed_at) WHERE state = 'tombstoned';
    CREATE TABLE nodes (
        record bytea PRIMARY KEY,
        path text NOT NULL,
        document jsonb NOT NULL,
        revision bigint NOT NULL
    );
    CREATE TABLE usage (
        record bytea PRIMARY KEY,
        bucket text NOT NULL,
        counted text NOT NULL,
        value bigint NOT NULL,
        revision bigint NOT NULL
    );
    CREATE TABLE mirror_state (
        one boolean PRIMARY KEY DEFAULT true CHECK (one),
        revision bigint,
        updated_at timestamptz NOT NULL DEFAULT now(),
        unreadable bigint NOT NULL DEFAULT 0
    );
    INSERT INTO mirror_state DEFAULT VALUES;
    ",
];

/// What every connection is set to before it is used. Plans are made once and follow the order of the keys: the
/// planner's guesses about a table that is nearly empty when they are made must not decide.
pub(super) const SETTINGS: &str = "
    SET TIME ZONE 'UTC';
    SET client_min_messages = warning;
    SET bytea_output = hex;
    SET default_transaction_isolation = 'read committed';
    SET default_transaction_read_only = off;
    SET enable_seqscan = off;
    SET enable_bitmapscan = off;
    SET plan_cache_mode = force_generic_plan;
    SET jit = off;
    SELECT set_config('synchronous_commit', 'on', false)
        WHERE current_setting('synchronous_commit') = 'off'";
