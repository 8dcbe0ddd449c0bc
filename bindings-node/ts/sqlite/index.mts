// For `import`: the same module that `require` returns, so that there is one of each class.
export {
  Database,
  DatabaseSync,
  Statement,
  StatementSync,
  backup,
  constants,
  default,
} from "./index.js";
export type * from "./index.js";
