//! Authentication and authorization of requests.

use std::net::IpAddr;
use std::sync::Arc;

use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use base64::prelude::{BASE64_STANDARD, Engine};
use quorumlite::http::HttpOptions;
use quorumlite::{ErrorCode, FeedInfo, Result};
use subtle::ConstantTimeEq;

use super::guesses::{Guesses, Verdict};
use super::permission::{ALL, Permissions, UI};
use super::reload::Reloadable;
use super::users::{User, Users};
use crate::error::ApiError;

/// How a server identifies its clients.
pub enum Auth {
    /// Everyone has every permission.
    Open,
    /// The bearer token gives every permission. Without it, only the console's files are served.
    Token(String),
    /// Basic authentication.
    Users(Reloadable<Users>, Guesses),
}

/// The result of authorizing one request.
pub struct Grant {
    /// Whether the client passed all the authentication that the server has.
    pub trusted: bool,
    /// The user whose password was verified.
    pub user: Option<Arc<User>>,
    required: Permissions,
    /// The database for which they are required.
    database: Option<String>,
}

/// The sender of a request. The server adds this extension on routes that require `ui` or `status`,
/// on those of feeds, and on the list of databases.
#[derive(Clone)]
pub struct Caller {
    pub user: Option<String>,
    pub permissions: Permissions,
    /// The patterns of the databases that it may query, or `None` for all.
    pub databases: Option<Vec<String>>,
}

impl Caller {
    /// Reduces the URLs of webhooks to their origins, unless this caller may manage webhooks. The
    /// rest of such a URL is often a secret.
    pub fn redact(&self, feeds: &mut [FeedInfo]) {
        if self.permissions == ALL {
            return;
        }
        for url in feeds.iter_mut().filter_map(|feed| feed.webhook_url.as_mut()) {
            let uri = url.parse::<Uri>().ok();
            let origin =
                uri.and_then(|uri| Some(format!("{}://{}", uri.scheme()?, uri.authority()?)));
            *url = origin.unwrap_or_default() + "/…";
        }
    }
}

impl Auth {
    pub fn load(options: &HttpOptions) -> Result<Auth> {
        if let Some(token) = &options.token {
            return Ok(Auth::Token(token.clone()));
        }
        let Some(path) = &options.users else { return Ok(Auth::Open) };
        let users = Reloadable::<Users>::load(vec![("http_users", path.clone())], |json, old| {
            Users::parse(&json[0], old).map_err(|message| format!("http_users: {message}"))
        })?;
        Ok(Auth::Users(users, Guesses::default()))
    }

    /// As in rqlite, a refusal is an empty 401, and wrong credentials count as none. They are also
    /// reported to `on_wrong`, with whether the client is over the limit for them.
    pub async fn authorize(
        &self,
        client: IpAddr,
        headers: &HeaderMap,
        required: Permissions,
        database: Option<String>,
        on_wrong: impl FnOnce(bool),
    ) -> Result<Grant, ApiError> {
        let mut grant = Grant { trusted: false, user: None, required, database };
        let mut is_limited = false;
        match self {
            Auth::Open => grant.trusted = true,
            Auth::Token(token) => {
                let sent = credentials(headers, "Bearer");
                grant.trusted =
                    sent.is_some_and(|sent| sent.as_bytes().ct_eq(token.as_bytes()).into());
            }
            Auth::Users(users, guesses) => {
                let claim = claimed_user(&users.get(), headers);
                if let Some((user, attempt)) = claim {
                    match guesses.check(client, user.as_deref(), &attempt).await? {
                        Verdict::Right => {
                            grant.trusted = true;
                            grant.user = user;
                        }
                        verdict => {
                            is_limited = verdict == Verdict::Limited;
                            on_wrong(is_limited);
                        }
                    }
                }
            }
        }
        if self.allows(&grant) {
            return Ok(grant);
        }
        if is_limited {
            return Err(ApiError::new(
                StatusCode::TOO_MANY_REQUESTS,
                ErrorCode::HttpOverloaded,
                "too many wrong passwords came from this address: check the password, and retry",
            ));
        }
        Err(ApiError::new(StatusCode::UNAUTHORIZED, ErrorCode::HttpUnauthorized, ""))
    }

    /// Whether `grant` is valid under the current users file.
    pub fn allows(&self, grant: &Grant) -> bool {
        self.permissions(grant).contains(grant.required)
    }

    /// The client of `grant`, as it is now.
    pub fn caller(&self, grant: &Grant) -> Caller {
        let databases = match self {
            Auth::Users(users, _) => users.get().databases_of(grant.user.as_deref()),
            _ => None,
        };
        let user = grant.user.as_ref().map(|user| user.name.clone());
        Caller { user, permissions: self.permissions(grant), databases }
    }

    fn permissions(&self, grant: &Grant) -> Permissions {
        match self {
            Auth::Token(_) if !grant.trusted => UI,
            Auth::Token(_) | Auth::Open => ALL,
            Auth::Users(users, _) => {
                users.get().permissions_of(grant.user.as_deref(), grant.database.as_deref())
            }
        }
    }

    /// The `WWW-Authenticate` header of a 401 response.
    pub fn challenge(&self) -> HeaderValue {
        HeaderValue::from_static(match self {
            Auth::Token(_) => "Bearer realm=\"Quorumlite\"",
            _ => "Basic realm=\"Quorumlite\", charset=\"UTF-8\"",
        })
    }
}

fn credentials<'a>(headers: &'a HeaderMap, scheme: &str) -> Option<&'a str> {
    let (name, value) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    name.eq_ignore_ascii_case(scheme).then_some(value.trim_start())
}

/// The user that the request names, if it exists, and the unverified password.
fn claimed_user(users: &Users, headers: &HeaderMap) -> Option<(Option<Arc<User>>, Vec<u8>)> {
    let mut decoded = BASE64_STANDARD.decode(credentials(headers, "Basic")?).ok()?;
    let colon = decoded.iter().position(|byte| *byte == b':')?;
    let name = std::str::from_utf8(&decoded[..colon]).ok();
    let user = name.and_then(|name| users.by_name.get(name)).cloned();
    decoded.drain(..=colon);
    Some((user, decoded))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::permission::READY;

    #[tokio::test]
    async fn only_the_console_is_served_without_the_exact_token() {
        let auth = Auth::Token("abc".to_owned());
        for sent in ["Bearer abc", "Bearer ab", "Bearer abcd", "Bearer ", "Basic abc", ""] {
            let mut headers = HeaderMap::new();
            headers.insert(AUTHORIZATION, HeaderValue::from_static(sent));
            let authorize =
                |required| auth.authorize([0; 4].into(), &headers, required, None, drop);
            assert!(authorize(UI).await.is_ok());
            assert_eq!(authorize(READY).await.is_ok(), sent == "Bearer abc");
        }
    }
}
