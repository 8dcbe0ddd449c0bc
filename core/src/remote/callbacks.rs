//! [`CallbackRunner`]: runs a client's callbacks for the proxies in the owner.

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use quorumlite_base::cancel::{Cancel, CancelOnDrop};
use quorumlite_base::env::{self, FOREVER};
use quorumlite_base::error::{Error, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_base::value::Value;
use quorumlite_cluster::consensus::codec::{value_from_proto, value_to_proto};
use quorumlite_sqlite::ActiveRead;
use quorumlite_sqlite::callbacks::{Action, Aggregate, Authorization, Body, Callbacks};

use crate::protocol::{
    Callback, CallbackDefinition, CallbackResult, CallbackSet, MAX_REQUEST_BYTES, Outbox, Request,
    request, request_frame,
};

/// An aggregate's state for one group of rows, once it has started.
type Group = Arc<Mutex<Option<Box<dyn Aggregate>>>>;

/// The callbacks of one link.
pub(super) struct CallbackRunner {
    outbox: Arc<Outbox>,
    sets: Mutex<HashMap<u64, Arc<Registered>>>,
    /// The invocations that the owner waits for, each with the ID of its set.
    running: Mutex<HashMap<u64, (u64, CancelOnDrop)>>,
}

struct Registered {
    /// In the order of their definitions.
    bodies: Vec<Body>,
    groups: Mutex<HashMap<u32, Group>>,
}

/// Unregisters and interrupts a set of callbacks when dropped.
pub(crate) struct CallbackGuard {
    runner: Arc<CallbackRunner>,
    id: u64,
}

impl CallbackGuard {
    /// Makes [`Callbacks::should_stop`] true in the invocations that have arrived so far.
    pub(crate) fn interrupt(&self) {
        self.runner.running.lock().retain(|_, (set, _)| *set != self.id);
    }
}

impl Drop for CallbackGuard {
    fn drop(&mut self) {
        // The application's destructors run after unlocking.
        let _removed = self.runner.sets.lock().remove(&self.id);
        self.interrupt();
    }
}

impl CallbackRunner {
    pub(super) fn new(outbox: Arc<Outbox>) -> Arc<CallbackRunner> {
        Arc::new(CallbackRunner { outbox, sets: Mutex::default(), running: Mutex::default() })
    }

    pub(super) fn register(
        self: &Arc<Self>,
        id: u64,
        callbacks: &Callbacks,
    ) -> (CallbackSet, CallbackGuard) {
        let (definitions, bodies) = define(callbacks).into_iter().unzip();
        self.sets.lock().insert(id, Arc::new(Registered { bodies, groups: Mutex::default() }));
        (CallbackSet { id, definitions }, CallbackGuard { runner: self.clone(), id })
    }

    /// Makes [`Callbacks::should_stop`] true in all running callbacks.
    pub(super) fn cancel_all(&self) {
        self.running.lock().clear();
    }

    /// Starts an invocation on a blocking thread. Groups are added and removed here, in message
    /// order, so that a slow callback cannot restore an abandoned one.
    pub(super) fn handle(self: &Arc<Self>, callback: Callback) {
        let Callback { invocation, set, callback, method, group, arguments } = callback;
        if method == "cancel" {
            self.running.lock().remove(&invocation);
            return;
        }
        let (runner, cancel) = (self.clone(), Cancel::new());
        // This precedes the lookup, so that a dropped guard either hides the set or interrupts it.
        if method != "abandon" {
            self.running.lock().insert(invocation, (set, cancel.on_drop()));
        }
        let set = self.sets.lock().get(&set).cloned();
        let group = set.as_ref().and_then(|set| match method.as_str() {
            "call" => None,
            "finalize" | "abandon" => set.groups.lock().remove(&group),
            _ => Some(set.groups.lock().entry(group).or_default().clone()),
        });
        if method == "abandon" {
            return;
        }
        drop(env::blocking::run(move || {
            let _read = ActiveRead::begin(env::now() + FOREVER, &cancel);
            let body = set.as_ref().and_then(|set| set.bodies.get(callback as usize));
            let arguments = arguments.into_iter().map(value_from_proto).collect();
            let run = || invoke(body.ok_or_else(removed)?, &method, group, arguments);
            let result = catch_unwind(AssertUnwindSafe(run))
                .unwrap_or_else(|_| Err(Callbacks::failure("an application callback panicked")));
            runner.running.lock().remove(&invocation);
            runner.reply(invocation, result);
        }));
    }

    fn reply(&self, invocation: u64, result: Result<Value>) {
        let value = result.as_ref().ok().map(value_to_proto);
        let error = result.as_ref().err().map(Into::into);
        let body = request::Body::CallbackResult(CallbackResult { invocation, value, error });
        if body.encoded_len() > MAX_REQUEST_BYTES {
            return self.reply(invocation, Err(Callbacks::failure("string or blob too big")));
        }
        self.outbox.send(request_frame(&Request::default(), &body));
    }
}

fn invoke(body: &Body, method: &str, group: Option<Group>, arguments: Vec<Value>) -> Result<Value> {
    let begin = match body {
        Body::Scalar { compute, .. } => return compute(arguments),
        Body::Aggregate { begin, .. } => begin,
    };
    let group = group.ok_or_else(removed)?;
    let mut group = group.lock();
    match (method, &mut *group) {
        ("start", state) => *state = Some(begin()?),
        ("step", Some(state)) => state.step(arguments)?,
        ("inverse", Some(state)) => state.inverse(arguments)?,
        ("value", Some(state)) => return state.value(),
        ("finalize", Some(state)) => return state.finalize(),
        _ => return Err(removed()),
    }
    Ok(Value::Null)
}

fn removed() -> Error {
    Callbacks::failure("the callback was removed while its statement ran")
}

/// The inverse of [`crate::protocol::proxies`]. Collations and hooks become scalar functions.
fn define(callbacks: &Callbacks) -> Vec<(CallbackDefinition, Body)> {
    let Some(registry) = &callbacks.0 else { return Vec::new() };
    let mut all = Vec::new();
    let mut add = |kind: &str, name: &str, count: i64, body: Body| {
        all.push((CallbackDefinition { kind: kind.into(), name: name.into(), count }, body));
    };
    for function in &registry.functions {
        let kind = match function.body {
            _ if function.only_reads => "read_function",
            Body::Scalar { deterministic: false, .. } => "function",
            Body::Scalar { deterministic: true, .. } => "deterministic",
            Body::Aggregate { window: false, also_empty: false, .. } => "aggregate",
            Body::Aggregate { window: true, also_empty: false, .. } => "window",
            Body::Aggregate { window: false, also_empty: true, .. } => "fold",
            Body::Aggregate { window: true, also_empty: true, .. } => "window_fold",
        };
        add(kind, &function.name, function.arity.map_or(-1, i64::from), function.body.clone());
    }
    for (name, compare) in &registry.collations {
        let compare = compare.clone();
        let body = integer_function(move |arguments| {
            let text = |i: usize| arguments.get(i).and_then(Value::as_str).unwrap_or_default();
            Ok(compare(text(0), text(1))? as i64)
        });
        add("collation", name, 0, body);
    }
    if let Some(authorize) = registry.authorizer.clone() {
        let body = integer_function(move |arguments| {
            let text = |i: usize| arguments.get(i).and_then(Value::as_str);
            let code = arguments.first().and_then(Value::as_i64).unwrap_or(0) as i32;
            let names = [text(1), text(2)];
            let action = Action { code, names, database: text(3), on_behalf_of: text(4) };
            Ok(match authorize(&action) {
                Authorization::Allow => 0,
                Authorization::Deny => 1,
                Authorization::Ignore => 2,
            })
        });
        add("authorizer", "", 0, body);
    }
    if let Some((instructions, should_continue)) = registry.progress.clone() {
        let body = integer_function(move |_| Ok(i64::from(!should_continue())));
        add("progress", "", instructions.get().into(), body);
    }
    all
}

fn integer_function(compute: impl Fn(&[Value]) -> Result<i64> + Send + Sync + 'static) -> Body {
    let compute = move |arguments: Vec<Value>| compute(&arguments).map(Value::Integer);
    Body::Scalar { compute: Arc::new(compute), deterministic: false }
}
