// For `import`: the same module that `require` returns, so that there is one of each class.
export {
  AbortError,
  Database,
  ErrorCode,
  EventStream,
  Lock,
  Node,
  QueuedWrite,
  QuorumliteError,
  RowStream,
  Session,
  Transaction,
  check,
  open,
  real,
  recoverLostQuorum,
  signOut,
  sql,
  startLogging,
  toDate,
} from "./index.js";
export type * from "./index.js";
