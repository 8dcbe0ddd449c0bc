//! [`Router`]: finds the handler of a request.
//!
//! axum's router would allocate and clone several services for each request.

use std::collections::BTreeMap;

use axum::extract::Request;
use axum::handler::Handler;
use axum::http::header::ALLOW;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use futures_util::future::BoxFuture;
use percent_encoding::percent_decode_str;

use crate::error::ApiError;
use crate::flags::PathParameter;
use crate::security::permission::Permissions;
use crate::state::AppState;

type BoxedHandler = Box<dyn Fn(Request, AppState) -> BoxFuture<'static, Response> + Send + Sync>;

/// A handler and the permissions that it requires.
pub struct Route {
    pub method: Method,
    /// It may have one `{parameter}`.
    pub path: &'static str,
    pub(super) required: Permissions,
    pub(super) handler: BoxedHandler,
}

impl Route {
    /// The handler receives a body that is already in memory, except that routes for `LOAD` receive
    /// a stream of any length. A GET route also serves HEAD, and must not change anything.
    pub fn new<T: 'static>(
        method: Method,
        path: &'static str,
        required: Permissions,
        handler: impl Handler<T, AppState, Future = BoxFuture<'static, Response>>,
    ) -> Route {
        let handler = Box::new(move |request, state| handler.clone().call(request, state));
        Route { method, path, required, handler }
    }
}

pub struct Router(matchit::Router<Vec<Route>>);

impl Router {
    pub fn new(routes: Vec<Route>) -> Router {
        let mut by_path = BTreeMap::<_, Vec<_>>::new();
        for route in routes {
            by_path.entry(route.path).or_default().push(route);
        }
        let mut router = matchit::Router::new();
        for (path, routes) in by_path {
            router.insert(path, routes).expect("the paths in the route table do not conflict");
        }
        Router(router)
    }

    /// Also adds the [`PathParameter`] to `request`. The error is a 400, 404 or 405 response.
    pub fn find(&self, request: &mut Request) -> Result<&Route, Box<Response>> {
        // rqlite accepts a trailing slash. The console's relative URLs depend on it instead.
        let path = request.uri().path();
        let path = path
            .strip_suffix('/')
            .filter(|path| !path.is_empty() && !is_console(path))
            .unwrap_or(path);
        let Ok(matchit::Match { value: routes, params }) = self.0.at(path) else {
            return Err(ApiError::not_found("there is no such path").into_response().into());
        };
        let method = if request.method() == Method::HEAD { &Method::GET } else { request.method() };
        let Some(route) = routes.iter().find(|route| route.method == method) else {
            let allowed: Vec<_> = routes.iter().map(|route| route.method.as_str()).collect();
            let headers = [(ALLOW, allowed.join(",").replace("GET", "GET,HEAD"))];
            return Err((StatusCode::METHOD_NOT_ALLOWED, headers).into_response().into());
        };
        let parameter = params
            .iter()
            .next()
            .map(|(_, value)| percent_decode_str(value).decode_utf8().map(String::from));
        if let Some(parameter) = parameter {
            let invalid = |_| ApiError::bad_request("the path is not UTF-8").into_response();
            request.extensions_mut().insert(PathParameter(parameter.map_err(invalid)?));
        }
        Ok(route)
    }
}

pub fn is_console(path: &str) -> bool {
    path == "/" || path.starts_with("/console")
}
