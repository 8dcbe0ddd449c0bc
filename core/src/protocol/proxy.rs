//! Proxies for callbacks that run on another thread or in another process.
//!
//! [`CallbackRelay::new`](crate::driver::CallbackRelay::new) lists the kinds and their results.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use quorumlite_base::error::{Error, Result};
use quorumlite_base::value::Value;
use quorumlite_sqlite::callbacks::{Action, Aggregate, Authorization, Callbacks};

/// Carries invocations from SQLite's thread to the callbacks.
pub(crate) trait CallbackChannel: Send + Sync {
    /// Blocks until the result arrives or [`Callbacks::should_stop`] is true. The parameters are
    /// the fields of a [`Call`](crate::driver::Call).
    fn invoke(
        &self,
        callback: u32,
        method: &'static str,
        group: u32,
        arguments: Vec<Value>,
    ) -> Result<Value>;

    /// Reports that an aggregate's group will not be finalized.
    fn abandon(&self, _group: u32) {}
}

/// Creates callbacks that use `channel`, from `(kind, name, count)` triples.
pub(crate) fn proxies(
    definitions: impl IntoIterator<Item = (String, String, i64)>,
    channel: Arc<dyn CallbackChannel>,
) -> Result<Callbacks> {
    (0..).zip(definitions).try_fold(Callbacks::default(), |all, (callback, (kind, name, count))| {
        Proxy { channel: channel.clone(), callback, group: 0 }.register(all, &kind, name, count)
    })
}

/// Represents one callback, or one group of an aggregate, on SQLite's thread.
#[derive(Clone)]
struct Proxy {
    channel: Arc<dyn CallbackChannel>,
    callback: u32,
    group: u32,
}

impl Proxy {
    fn register(self, all: Callbacks, kind: &str, name: String, count: i64) -> Result<Callbacks> {
        let (arity, window) = (u8::try_from(count).ok(), kind.starts_with("window"));
        Ok(match kind {
            "function" | "deterministic" => {
                all.function(name, arity, kind != "function", move |row| self.call("call", row))
            }
            "read_function" => all.read_function(name, arity, move |row| self.call("call", row)),
            "aggregate" | "window" => all.aggregate(name, arity, window, move || self.start()),
            "fold" | "window_fold" => all.fold(name, arity, window, move || self.start()),
            "collation" => all.collation(name, move |a, b| {
                Ok(self.call("call", vec![a.into(), b.into()])?.as_i64().cmp(&Some(0)))
            }),
            "authorizer" => all.authorizer(move |action| self.authorize(action)),
            "progress" => {
                let every = u32::try_from(count).ok().and_then(NonZeroU32::new);
                all.progress(every.unwrap_or(NonZeroU32::MAX), move || {
                    matches!(self.call("call", Vec::new()), Ok(Value::Integer(0)))
                })
            }
            _ => {
                return Err(Error::config(
                    "CONFIG_DRIVER",
                    format!("unknown callback kind {kind}"),
                ));
            }
        })
    }

    fn call(&self, method: &'static str, arguments: Vec<Value>) -> Result<Value> {
        self.channel.invoke(self.callback, method, self.group, arguments)
    }

    fn authorize(&self, action: &Action<'_>) -> Authorization {
        let names = action.names.into_iter().chain([action.database, action.on_behalf_of]);
        let mut arguments = vec![Value::Integer(action.code.into())];
        arguments.extend(names.map(|name| name.map_or(Value::Null, Value::from)));
        match self.call("call", arguments) {
            Ok(Value::Integer(0)) => Authorization::Allow,
            Ok(Value::Integer(2)) => Authorization::Ignore,
            _ => Authorization::Deny,
        }
    }

    fn start(&self) -> Result<Box<dyn Aggregate>> {
        static GROUPS: AtomicU32 = AtomicU32::new(0);
        let proxy = Proxy { group: GROUPS.fetch_add(1, Ordering::Relaxed), ..self.clone() };
        let group = Group { proxy, is_finalized: false };
        group.proxy.call("start", Vec::new())?;
        Ok(Box::new(group))
    }
}

struct Group {
    proxy: Proxy,
    is_finalized: bool,
}

impl Aggregate for Group {
    fn step(&mut self, arguments: Vec<Value>) -> Result<()> {
        self.proxy.call("step", arguments).map(drop)
    }

    fn finalize(&mut self) -> Result<Value> {
        let result = self.proxy.call("finalize", Vec::new());
        self.is_finalized = result.is_ok();
        result
    }

    fn inverse(&mut self, arguments: Vec<Value>) -> Result<()> {
        self.proxy.call("inverse", arguments).map(drop)
    }

    fn value(&mut self) -> Result<Value> {
        self.proxy.call("value", Vec::new())
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        if !self.is_finalized {
            self.proxy.channel.abandon(self.proxy.group);
        }
    }
}
