//! Random writes and schema changes, many of which fail halfway. `core/sim` includes this file.

/// The tables, which all exist between commands.
pub const TABLES: [&str; 5] = ["parent", "c0", "c1", "c2", "audit"];

pub const SCHEMA: &[&str] = &[
    "CREATE TABLE IF NOT EXISTS parent(k INTEGER PRIMARY KEY, a UNIQUE, b REAL)",
    "CREATE TABLE IF NOT EXISTS c0(a TEXT, g AS (-k), k INT PRIMARY KEY, b REAL) WITHOUT ROWID",
    "CREATE TABLE IF NOT EXISTS c1(k REFERENCES parent ON DELETE CASCADE ON UPDATE CASCADE, a, b)",
    "CREATE TABLE IF NOT EXISTS c2(k UNIQUE, a NOT NULL, b NUMERIC, g AS (typeof(a)) STORED)",
    "CREATE TABLE IF NOT EXISTS audit(what, at DEFAULT (unixepoch('subsec')))",
];

/// Each `<symbol>` stands for one of its alternatives.
const GRAMMAR: &[(&str, &[&str])] = &[
    ("statement", &["<insert>", "<insert>", "<insert>", "<modify>", "<modify>", "<ddl>"]),
    (
        "batch",
        &[
            "<statement>",
            "<statement>",
            "<statement>\n<statement>",
            "<insert>\n<statement>\n<statement>",
            "<insert>\nINSERT OR ROLLBACK INTO <table>(k, a, b) VALUES <row>, <row>",
            "<recreate>\n<insert>",
        ],
    ),
    (
        "insert",
        &[
            "INSERT <or> INTO <table>(k, a, b) VALUES <row>",
            "INSERT <or> INTO <table>(k, a, b) VALUES <row>, <row>, <row>",
            "INSERT INTO <table>(k, a, b) VALUES <row>, <row> ON CONFLICT DO UPDATE SET b = \
             <value>",
            "INSERT <or> INTO <table>(k, a, b) SELECT k, b, a FROM <table> LIMIT 4",
        ],
    ),
    (
        "modify",
        &[
            "UPDATE <or> <table> SET <assignment> <where>",
            "UPDATE <or> <table> SET <assignment>, <assignment> <where>",
            "DELETE FROM <table> <where>",
        ],
    ),
    (
        "ddl",
        &[
            "ALTER TABLE <table> ADD COLUMN x<digit> <type> DEFAULT <literal>",
            "ALTER TABLE <table> DROP COLUMN x<digit>",
            "ALTER TABLE <table> RENAME COLUMN x<digit> TO x<digit>",
            "CREATE UNIQUE INDEX i<digit> ON <table>(b)",
            "DROP INDEX IF EXISTS i<digit>",
            "CREATE TRIGGER r<digit> <event> ON <table> BEGIN <action>; END",
            "DROP TRIGGER IF EXISTS r<digit>",
        ],
    ),
    (
        "recreate",
        &[
            "DROP TABLE c0\nCREATE TABLE c0<columns>",
            "DROP TABLE c2\nALTER TABLE c1 RENAME TO c2\nCREATE TABLE c1<columns>",
            "DELETE FROM audit",
        ],
    ),
    (
        "columns",
        &[
            "(<generated>, k INTEGER PRIMARY KEY, a <type>, b <type>)",
            "(k <type> PRIMARY KEY, <generated>, a <type> NOT NULL, b <type>)",
            "(b <type>, <generated>, a <type>, k <type>, PRIMARY KEY (k DESC, a)) WITHOUT ROWID",
            "(k INTEGER PRIMARY KEY AUTOINCREMENT, a ANY, b ANY) STRICT",
            "(k REFERENCES parent ON DELETE SET NULL ON UPDATE CASCADE, a <type>, b <type>)",
            "(k REFERENCES parent DEFERRABLE INITIALLY DEFERRED, a <type>, b <type>)",
        ],
    ),
    ("generated", &["g <type> AS (k + 1)", "g <type> AS (a) STORED"]),
    ("event", &["BEFORE INSERT", "AFTER INSERT", "BEFORE UPDATE", "AFTER UPDATE", "AFTER DELETE"]),
    (
        "action",
        &[
            "INSERT INTO audit(what) VALUES (<value>)",
            "UPDATE audit SET what = <value> WHERE rowid = 1",
            "SELECT RAISE(FAIL, 'refused') WHERE random() % 4 = 0",
        ],
    ),
    ("table", &["parent", "c0", "c1", "c2"]),
    ("or", &["", "OR REPLACE", "OR REPLACE", "OR IGNORE", "OR FAIL"]),
    ("assignment", &["k = k + 1", "k = <key>", "a = <value>", "b = <value>", "b = a", "a = a"]),
    ("where", &["", "WHERE k = <key>", "WHERE k % 3 = <digit>", "WHERE a IS <literal>"]),
    ("row", &["(<key>, <value>, <value>)"]),
    ("key", &["<digit>", "1<digit>", "-<digit>"]),
    ("digit", &["0", "1", "2"]),
    ("type", &["", "INT", "REAL", "TEXT", "NUMERIC", "BLOB"]),
    ("value", &["<literal>", "<literal>", "<literal>", "<expression>"]),
    ("expression", &["random()", "randomblob(9)", "zeroblob(3)", "julianday()", "char(97, 0, 98)"]),
    (
        "literal",
        &[
            "NULL",
            "<key>",
            "<key>.0",
            "<key>.5",
            "'<key>'",
            "''",
            "'Été'",
            "x''",
            "x'00ff'",
            "9e999",
            "9223372036854775807",
        ],
    ),
];

/// One statement that cannot end a transaction. `below(n)` returns a random number in `0..n`.
pub fn statement(below: &mut dyn FnMut(usize) -> usize) -> String {
    expand("statement", below)
}

/// Statements that must run atomically.
pub fn batch(below: &mut dyn FnMut(usize) -> usize) -> Vec<String> {
    expand("batch", below).lines().map(String::from).collect()
}

fn expand(symbol: &str, below: &mut dyn FnMut(usize) -> usize) -> String {
    let (_, alternatives) = GRAMMAR.iter().find(|(name, _)| *name == symbol).expect("a symbol");
    let parts = alternatives[below(alternatives.len())].split(['<', '>']).enumerate();
    parts.map(|(i, part)| if i % 2 == 1 { expand(part, below) } else { part.to_owned() }).collect()
}
