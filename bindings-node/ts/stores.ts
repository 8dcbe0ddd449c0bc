/** The options `backups` and `restore` of `open`. */

/** A place for backups. */
export interface Store {
  /** `s3://bucket/prefix`, `gs://bucket/prefix`, `az://container/prefix`, or the path of a folder. */
  url: string | URL;
  /**
   * Of the store, such as `endpoint`, `region`, `access_key_id` and `secret_access_key`. They go before what the
   * environment says.
   */
  options?: Readonly<Record<string, string>> | undefined;
  /** Everything is encrypted with this random text of at least 16 bytes. Without it nothing can be restored. */
  key?: string | undefined;
}

/** Where and how a cluster backs itself up. */
export interface Backups extends Store {
  /** Milliseconds from one full backup to the next; an hour by default. */
  intervalMs?: number | undefined;
  /** How often what was written meanwhile is sent after it; 1,000 by default, 0 for never. */
  continuousMs?: number | undefined;
  /** How many full backups stay, each with the log after it; 24 by default. */
  keep?: number | undefined;
  /** Whether a full backup is left out where nothing was written since the last, as by default. */
  onlyIfChanged?: boolean | undefined;
  /**
   * Whether each full backup has a name of its own, as by default. Otherwise each takes the place of the one before,
   * and no log is sent.
   */
  timestamped?: boolean | undefined;
  /** Whether it is compressed (LZ4), as by default. */
  compress?: boolean | undefined;
}

/** What an empty directory begins with. Its `url` may also be the path of one full backup, or of an SQLite file. */
export interface Restore extends Store {
  /** The content at this index of the log, in place of the latest. */
  toIndex?: number | undefined;
  /** The content at the end of this millisecond, in place of the latest. */
  toTime?: Date | undefined;
  /** The id of the cluster, where several have written there. */
  cluster?: string | undefined;
  /**
   * Begin an empty database where the store answers and has no backup at all, as at the very first start. Otherwise
   * that is an error.
   */
  orEmpty?: boolean | undefined;
}
