//! A small service on sqlx and axum, in which one line adds Quorumlite.

use std::env;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use sqlx::SqlitePool;
use sqlx::sqlite::{SqliteConnectOptions, SqliteJournalMode};
use tokio::net::TcpListener;

type Answer<T> = Result<Json<T>, (StatusCode, String)>;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // The condition lets `make apps` run the same program on plain SQLite too.
    if env::var_os("PLAIN_SQLITE").is_none() {
        quorumlite::replicate("app.db")?;
    }

    let options = SqliteConnectOptions::new()
        .filename("app.db")
        .create_if_missing(true)
        .journal_mode(SqliteJournalMode::Wal);
    let pool = SqlitePool::connect_with(options).await?;
    sqlx::migrate!().run(&pool).await?;

    let routes = Router::new()
        .route("/notes", get(notes))
        .route("/authors", get(authors))
        .route("/authors/{name}/notes", post(add_note))
        .with_state(pool);
    Ok(axum::serve(TcpListener::bind(env::var("ADDRESS")?).await?, routes).await?)
}

async fn notes(State(pool): State<SqlitePool>) -> Answer<Vec<String>> {
    answer(sqlx::query_scalar("SELECT text FROM note ORDER BY id").fetch_all(&pool).await)
}

async fn authors(State(pool): State<SqlitePool>) -> Answer<Vec<(String, i64)>> {
    answer(sqlx::query_as("SELECT name, notes FROM author").fetch_all(&pool).await)
}

async fn add_note(
    State(pool): State<SqlitePool>,
    Path(name): Path<String>,
    text: String,
) -> Answer<i64> {
    answer(insert(&pool, &name, &text).await)
}

async fn insert(pool: &SqlitePool, author: &str, text: &str) -> sqlx::Result<i64> {
    let mut transaction = pool.begin().await?;
    sqlx::query("INSERT INTO author VALUES (?, 1) ON CONFLICT DO UPDATE SET notes = notes + 1")
        .bind(author)
        .execute(&mut *transaction)
        .await?;
    let id = sqlx::query_scalar("INSERT INTO note(author, text) VALUES (?, ?) RETURNING id")
        .bind(author)
        .bind(text)
        .fetch_one(&mut *transaction)
        .await?;
    transaction.commit().await?;
    Ok(id)
}

fn answer<T>(result: sqlx::Result<T>) -> Answer<T> {
    result.map(Json).map_err(|error| (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
}
