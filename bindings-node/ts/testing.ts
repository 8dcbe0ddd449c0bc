/** `quorumlite/testing`: a real cluster for an application's tests. */

import { tmpdir } from "node:os";
import * as check from "./arguments.js";
import { MADE_BY_OPEN } from "./context.js";
import { startDefaultLogging } from "./logging.js";
import { type NativeCluster, native } from "./native.js";
import { Node } from "./node.js";
import { call, unwrap } from "./outcome.js";
import type { OpenOptions } from "./types.js";

/** The options of `open` for each node, and their number. */
export interface TestClusterOptions extends OpenOptions {
  /** From 1 to 9; 3 by default. */
  size?: number | undefined;
}

/**
 * Nodes in this process and in a temporary folder, which a test can stop and restart. See
 * docs/guides/testing-applications.md.
 */
export class TestCluster {
  /** The nodes `n1`, `n2` and so on. A stopped one is closed until its restart. */
  readonly nodes: Node[] = [];
  /** The `quorumlite:` URL of each node, for code that opens the node itself. */
  readonly urls: string[];
  readonly #native: NativeCluster;
  readonly #options: OpenOptions;

  private constructor(size: number, options: OpenOptions) {
    this.#native = unwrap(native.createCluster(tmpdir(), check.count(size, "size")));
    this.#options = options;
    this.urls = this.#native.urls;
  }

  /**
   * Starts the voters, and resolves when they have elected a leader.
   *
   * @throws {@link QuorumliteError} As for `open`.
   */
  static async start({ size = 3, ...options }: TestClusterOptions = {}): Promise<TestCluster> {
    const cluster = new TestCluster(size, options);
    try {
      await cluster.restart();
      return cluster;
    } catch (e) {
      await cluster.close();
      throw e;
    }
  }

  /**
   * Waits until a running node leads a majority, and returns its index in `nodes`.
   *
   * @throws {@link QuorumliteError} If too few nodes are running.
   */
  async leader(): Promise<number> {
    return unwrap(await this.#native.leader());
  }

  /**
   * Disconnects and closes a node. If the application has opened it too, that handle stays
   * disconnected until the restart. Further calls do nothing.
   */
  async stop(index: number): Promise<void> {
    const node = this.#node(index);
    unwrap(await this.#native.stop(index));
    await node.close();
  }

  /**
   * Stops these nodes if they run, and opens them together. By default it opens all stopped ones.
   * It waits for a leader, so a majority must be running afterwards.
   *
   * @throws {@link QuorumliteError} As for `open`.
   */
  async restart(...indexes: number[]): Promise<void> {
    for (const index of indexes) this.#node(index);
    const checked = this.urls.map((url) => check.openOptions(url, this.#options));
    const options = checked.map((each) => each.native);
    startDefaultLogging();
    const opened = await call(checked[0]?.signal, (cancel) =>
      this.#native.restart(indexes, options, cancel),
    );
    const replaced = this.nodes.filter((_, index) => opened[index]);
    for (const [index, node] of opened.entries()) {
      if (!node) continue;
      const context = { native: node, database: node.name, dates: checked[0]?.dates, hook: {} };
      this.nodes[index] = new Node(MADE_BY_OPEN, context);
    }
    await Promise.all(replaced.map((node) => node.close()));
  }

  /** Closes all nodes, and deletes their files. */
  async close(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.close()));
    unwrap(await this.#native.close());
  }

  /** Closes: `await using cluster = await TestCluster.start()`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #node(index: number): Node {
    const node = this.nodes[index];
    if (node === undefined) throw new RangeError(`the cluster has no node ${index}`);
    return node;
  }
}
