//! Usage: calls SQL. test_single_row.py describes the output.

use std::error::Error;
use std::fmt::Display;

const SETUP: &str = "PRAGMA foreign_keys = ON";
const URL: &str = "sqlite://app.db";

fn print(call: &str, result: Result<i32, impl Display>) {
    match result {
        Ok(value) => println!("{call}: {value}"),
        Err(error) => println!("{call}: {error}"),
    }
}

fn with_rusqlite(sql: &str) -> Result<(), Box<dyn Error>> {
    let db = rusqlite::Connection::open("app.db")?;
    db.execute_batch(SETUP)?;
    print("query_row", db.query_row(sql, (), |row| row.get(0)));
    print("query_one", db.query_one(sql, (), |row| row.get(0)));
    Ok(())
}

fn with_diesel(sql: &str) -> Result<(), Box<dyn Error>> {
    use diesel::prelude::*;

    let mut db = SqliteConnection::establish("app.db")?;
    diesel::sql_query(SETUP).execute(&mut db)?;
    let query = || diesel::dsl::sql::<diesel::sql_types::Integer>(sql);
    print("get_result", query().get_result(&mut db));
    print("get_results", query().get_results(&mut db).map(|rows| rows[0]));
    Ok(())
}

async fn with_sqlx(sql: &'static str) -> Result<(), Box<dyn Error>> {
    let db = sqlx::SqlitePool::connect(URL).await?;
    print("fetch_one", sqlx::query_scalar(sql).fetch_one(&db).await);
    print("fetch_all", sqlx::query_scalar(sql).fetch_all(&db).await.map(|rows| rows[0]));
    db.close().await;
    Ok(())
}

async fn with_sea_orm(sql: &str) -> Result<(), Box<dyn Error>> {
    use sea_orm::{ConnectionTrait, Database, DbBackend, Statement};

    let db = Database::connect(URL).await?;
    let row = db.query_one_raw(Statement::from_string(DbBackend::Sqlite, sql)).await;
    print("query_one_raw", row.and_then(|row| row.expect("a row").try_get_by_index(0)));
    Ok(db.close().await?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let sql: &str = std::env::args().nth(1).ok_or("the statement is missing")?.leak();
    with_rusqlite(sql)?;
    with_diesel(sql)?;
    with_sqlx(sql).await?;
    with_sea_orm(sql).await
}
