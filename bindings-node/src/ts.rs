//! Names for the objects and arrays that are built by hand. Each is also a TypeScript type, which
//! `ts/generated/native.ts` uses where a signature here has that name.

use crate::outcome::Lazy;

pub(crate) type NativeBackupStep = Lazy;
pub(crate) type NativeCommit = Lazy;
pub(crate) type NativeMigrationStep = Lazy;
pub(crate) type NativeNextEvent = Lazy;
pub(crate) type NativeNode = Lazy;
pub(crate) type NativeOutboxWrite = Lazy;
pub(crate) type NativeResult = Lazy;
pub(crate) type NativeRows = Lazy;
pub(crate) type NativeSingleCalls = Lazy;
pub(crate) type NativeUnlimited = Lazy;
pub(crate) type NativeValues = Lazy;
pub(crate) type StatementInfo = Lazy;
