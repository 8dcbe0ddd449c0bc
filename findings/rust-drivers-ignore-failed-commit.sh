#!/bin/sh
# query_row of rusqlite 0.43.0, get_result of Diesel 2.4.1 and fetch_one of sqlx 0.9.1 return the row of
# INSERT ... RETURNING although its commit fails, here for a deferred foreign key.
# Output seen on Linux x64: "rusqlite Ok(1), Diesel Ok(1), sqlx Ok(1), stored 0".
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
mkdir src
cat >Cargo.toml <<'END'
[package]
name = "finding"
edition = "2024"

[dependencies]
diesel = { version = "=2.4.1", default-features = false, features = ["sqlite"] }
rusqlite = "=0.43.0"
sqlx = { version = "=0.9.1", default-features = false, features = ["runtime-tokio", "sqlite"] }
tokio = { version = "1", features = ["macros", "rt"] }

[profile.dev]
debug = false
END
cat >src/main.rs <<'END'
use diesel::prelude::*;

const CREATE: &str =
    "CREATE TABLE t(id INTEGER PRIMARY KEY, parent REFERENCES t DEFERRABLE INITIALLY DEFERRED)";
const SETUP: &str = "PRAGMA foreign_keys = ON";
const INSERT: &str = "INSERT INTO t VALUES (1, 2) RETURNING id";

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let db = rusqlite::Connection::open("app.db")?;
    db.execute_batch(&format!("{SETUP}; {CREATE}"))?;
    print!("rusqlite {:?}", db.query_row(INSERT, (), |row| row.get::<_, i32>(0)));

    let mut connection = SqliteConnection::establish("app.db")?;
    diesel::sql_query(SETUP).execute(&mut connection)?;
    let insert = diesel::dsl::sql::<diesel::sql_types::Integer>(INSERT);
    print!(", Diesel {:?}", insert.get_result::<i32>(&mut connection));

    let pool = sqlx::SqlitePool::connect("sqlite://app.db").await?;
    print!(", sqlx {:?}", sqlx::query_scalar::<_, i32>(INSERT).fetch_one(&pool).await);
    pool.close().await;

    let stored: i32 = db.query_row("SELECT count(*) FROM t", (), |row| row.get(0))?;
    println!(", stored {stored}");
    Ok(())
}
END
seen=$(cargo run --quiet)
echo "$seen"
[ "$seen" = "rusqlite Ok(1), Diesel Ok(1), sqlx Ok(1), stored 0" ]
