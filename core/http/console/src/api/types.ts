// The parts of openapi.json that the console uses.

import type { Value } from "../values";

export type Permission =
  "all" | "status" | "query" | "execute" | "backup" | "load" | "remove" | "leader-ops";

export interface Session {
  user: string | null;
  permissions: Permission[];
  serving: boolean;
}

export interface Failure {
  error?: string;
  code?: string;
}

export interface Result extends Failure {
  columns?: string[];
  values?: Value[][];
  truncated?: boolean;
  rows_affected?: number;
}

export interface Results extends Failure {
  results?: Result[];
  warnings?: string[];
}

export interface Overview {
  time_ms: number;
  status: Status;
  metrics: Record<string, number>;
  events: { id: number; time_ms: number; kind: string; message: string }[];
}

export interface Status {
  node_id: string;
  cluster_id: string;
  state: string;
  leader_id: string | null;
  term: number;
  not_serving: string | null;
  problems: Problem[];
  commit_index: number;
  applied_index: number;
  log_bytes: number;
  version: string;
  sqlite_version: string;
  backup_age_us: number | null;
  backup_lag_us: number | null;
  failures_tolerated: number | null;
  database_used_bytes: number;
  disk_free_bytes: number | null;
  write_lock_holder: string | null;
  write_lock_held_us: number | null;
  write_lock_waiters: number;
  members: Member[];
  feeds: Feed[];
}

export interface Problem {
  code: string;
  severity: "note" | "warning" | "error" | "critical";
  message: string;
}

export interface Member {
  node_id: string;
  address: string;
  http_url: string | null;
  role: "voter" | "learner";
  reachable: boolean | null;
  applied_index: number | null;
  lag: number | null;
  round_trip_us: number | null;
  version: string | null;
  problem: string | null;
  has_read_lease: boolean;
  application: "active" | "standby" | null;
}

export interface Feed {
  name: string;
  database: string;
  /** The patterns of the other databases that it follows. */
  databases: string[];
  tables: string[];
  position: number;
  acknowledged: number;
  lag: number;
  lag_bytes: number;
  max_bytes: number;
  lost: boolean;
  webhook_url: string | null;
  paused: boolean;
  error: string | null;
}

export interface Commit {
  position: number;
  time_ms: number;
  database: string;
  changes: Change[];
}

export interface Change {
  op: "insert" | "update" | "delete" | "schema" | "reset";
  table: string;
  columns: string[];
  before: Value[] | null;
  after: Value[] | null;
  sql: string | null;
}

export interface Backups {
  enabled: boolean;
  error: string | null;
  applied_index: number;
  backups: {
    name: string;
    bytes: number;
    time_ms: number;
    last_index: number;
    last_time_ms: number;
  }[];
}

export interface DeviceToken {
  name: string;
  rights: "read" | "write";
  databases: string[];
  read_only: string[];
  issued_at_ms: number;
  expires_at_ms: number | null;
  last_seen_at_ms: number | null;
  lag: number | null;
  label: string | null;
}
