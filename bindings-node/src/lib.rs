//! The private native addon of the npm package: it converts values, calls the core and maps errors.
//! The TypeScript code in `ts/` is the public API and validates arguments.

#![cfg_attr(test, allow(dead_code, reason = "napi exports nothing from a test build"))]

mod array;
mod backup;
mod budget;
mod config;
mod convert;
mod databases;
mod dates;
mod directory;
mod driver;
mod events;
mod feed;
mod generated;
mod lock;
mod logging;
mod migration;
mod node;
mod operation;
mod outbox;
mod outcome;
mod queue;
mod results;
mod rows;
mod runtime;
mod session;
mod single;
mod statements;
mod stream;
mod testing;
mod tool;
mod transaction;
mod ts;
mod value;
mod variadic;
mod verbs;
mod watch;
