//! Listing, creating, acknowledging and dropping feeds.
//!
//! A webhook makes the leader send data to any URL. Feeds with one therefore have their own routes,
//! which need the permission `all`.
//!
//! A permission for `main` does not cover the databases that its feeds follow. So a user who is
//! limited to some databases cannot use a feed that has `databases`.

use axum::Extension;
use axum::body::Bytes;
use axum::extract::State;
use axum::response::Response;
use quorumlite::{Database, Error, ErrorCode, FeedInfo, FeedOptions, Webhook, WebhookFormat};
use serde::Deserialize;
use serde_json::json;

use crate::cluster::catch_up;
use crate::databases;
use crate::error::ApiError;
use crate::flags::{Flags, PathParameter};
use crate::json::{parse, respond};
use crate::security::auth::Caller;
use crate::state::AppState;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FeedBody {
    tables: Option<Vec<String>>,
    #[serde(default)]
    snapshot: bool,
    max_bytes: Option<u64>,
    webhook: Option<WebhookBody>,
    databases: Option<Vec<String>>,
    #[serde(default)]
    lossy: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WebhookBody {
    url: String,
    credential: Option<String>,
    format: Option<String>,
}

#[derive(Deserialize)]
struct AckBody {
    position: u64,
}

/// `GET /api/feeds`: those of all databases.
pub async fn list_feeds(
    State(state): State<AppState>,
    Extension(caller): Extension<Caller>,
    flags: Flags,
) -> Result<Response, ApiError> {
    let mut feeds = state.node.all_feeds().await?;
    caller.redact(&mut feeds);
    Ok(respond(&flags, &json!({ "feeds": feeds })))
}

/// `PUT /api/feeds/{name}` and `PUT /api/webhooks/{name}`.
pub async fn create_feed<const IS_WEBHOOK: bool>(
    State(state): State<AppState>,
    Extension(caller): Extension<Caller>,
    PathParameter(name): PathParameter,
    flags: Flags,
    body: Bytes,
) -> Result<(), ApiError> {
    let options = feed_options(&body)?;
    check_route(options.webhook.is_some() == IS_WEBHOOK)?;
    check_scope(&caller, options.databases.is_some())?;
    Ok(databases::choose(&state, &flags).await?.create_feed(&name, options).await?)
}

/// `DELETE /api/feeds/{name}` and `DELETE /api/webhooks/{name}`.
pub async fn drop_feed<const IS_WEBHOOK: bool>(
    State(state): State<AppState>,
    Extension(caller): Extension<Caller>,
    PathParameter(name): PathParameter,
    flags: Flags,
) -> Result<(), ApiError> {
    let node = databases::choose(&state, &flags).await?;
    catch_up(&node, &flags).await?;
    let feed = find(&node, &name)?;
    check_route(feed.webhook_url.is_some() == IS_WEBHOOK)?;
    check_scope(&caller, !feed.databases.is_empty())?;
    Ok(node.drop_feed(&name).await?)
}

/// `POST /api/feeds/{name}/ack`. The node rejects a feed that has a webhook.
pub async fn ack_feed(
    State(state): State<AppState>,
    Extension(caller): Extension<Caller>,
    PathParameter(name): PathParameter,
    flags: Flags,
    body: Bytes,
) -> Result<(), ApiError> {
    let AckBody { position } = parse(&body)?;
    let node = databases::choose(&state, &flags).await?;
    check_access(&caller, &node, &name, &flags).await?;
    Ok(node.ack_feed(&name, position).await?)
}

/// `POST /api/webhooks/{name}/resume`.
pub async fn resume_webhook(
    State(state): State<AppState>,
    Extension(caller): Extension<Caller>,
    PathParameter(name): PathParameter,
    flags: Flags,
) -> Result<(), ApiError> {
    let node = databases::choose(&state, &flags).await?;
    check_access(&caller, &node, &name, &flags).await?;
    Ok(node.resume_feed(&name).await?)
}

/// The feed `name` of `database`, on the local replica.
pub(super) fn find(database: &Database, name: &str) -> Result<FeedInfo, Error> {
    let mut all = database.node().status()?.feeds.into_iter();
    let feed = all.find(|feed| feed.name == name && feed.database == database.name());
    feed.ok_or_else(|| {
        Error::new(ErrorCode::ConfigFeedUnknown, format!("there is no feed {name:?}"))
    })
}

/// Fails if `caller` may not use the existing feed `name`.
pub(super) async fn check_access(
    caller: &Caller,
    node: &Database,
    name: &str,
    flags: &Flags,
) -> Result<(), ApiError> {
    if caller.databases.is_none() {
        return Ok(());
    }
    catch_up(node, flags).await?;
    Ok(check_scope(caller, !find(node, name)?.databases.is_empty())?)
}

/// Fails if `caller` is limited to some databases, and a feed `follows_others` than its own.
pub(super) fn check_scope(caller: &Caller, follows_others: bool) -> Result<(), Error> {
    if follows_others && caller.databases.is_some() {
        let message = "this feed follows other databases than its own: use it as a user who is \
                       not limited to some databases";
        return Err(Error::new(ErrorCode::ForbiddenDatabase, message));
    }
    Ok(())
}

fn feed_options(body: &[u8]) -> Result<FeedOptions, ApiError> {
    let FeedBody { tables, snapshot, max_bytes, webhook, databases, lossy } = parse(body)?;
    let mut options = FeedOptions { tables, snapshot, max_bytes, webhook: None, databases, lossy };
    if let Some(WebhookBody { url, credential, format }) = webhook {
        let format = format.map(|name| name.parse::<WebhookFormat>()).transpose()?;
        options.webhook = Some(Webhook { url, credential, format: format.unwrap_or_default() });
    }
    Ok(options)
}

fn check_route(suits_feed: bool) -> Result<(), ApiError> {
    let message = "use /api/webhooks for a feed with a webhook, and /api/feeds for any other";
    if suits_feed { Ok(()) } else { Err(ApiError::bad_request(message)) }
}
