/** `quorumlite/testing`: a real cluster for an application's tests. */

import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as check from "./arguments.js";
import { native } from "./native.js";
import { type Node, open } from "./node.js";
import { unwrap } from "./outcome.js";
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
  readonly urls: string[] = [];
  readonly #folder: string;
  readonly #options: OpenOptions;

  private constructor(folder: string, options: OpenOptions) {
    this.#folder = folder;
    this.#options = options;
  }

  /**
   * Starts the voters, and resolves when they have elected a leader.
   *
   * @throws {@link QuorumliteError} As for `open`.
   */
  static async start({ size = 3, ...options }: TestClusterOptions = {}): Promise<TestCluster> {
    const cluster = new TestCluster(await mkdtemp(join(tmpdir(), "quorumlite-")), options);
    try {
      cluster.urls.push(...unwrap(native.clusterUrls(cluster.#folder, check.count(size, "size"))));
      await cluster.#open([...cluster.urls.keys()]);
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
    const node = this.nodes.find((each) => !each.closed) ?? this.#node(0);
    await node.query("SELECT 1", null, { consistency: "linearizable" });
    return Number((await node.waitForLeader()).slice(1)) - 1;
  }

  /**
   * Disconnects and closes a node. If the application has opened it too, that handle stays
   * disconnected until the restart. Further calls do nothing.
   */
  async stop(index: number): Promise<void> {
    const node = this.#node(index);
    if (!node.closed) await node.suspend();
    await node.close();
  }

  /**
   * Stops these nodes if they run, and opens them together. By default it opens all stopped ones.
   * It waits for a leader, so a majority must be running afterwards.
   *
   * @throws {@link QuorumliteError} As for `open`.
   */
  async restart(...indexes: number[]): Promise<void> {
    const stopped = [...this.nodes.keys()].filter((index) => this.#node(index).closed);
    const chosen = indexes.length > 0 ? [...new Set(indexes)] : stopped;
    for (const index of chosen) await this.stop(index);
    await this.#open(chosen);
  }

  /** Closes all nodes, and deletes their files. */
  async close(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.close()));
    await rm(this.#folder, { recursive: true, force: true });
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

  async #open(indexes: number[]): Promise<void> {
    const opening = indexes.map(async (index) => {
      this.nodes[index] = await open(this.urls[index] as string, this.#options);
      await this.nodes[index].resume();
    });
    // After a failure, `close` must find the nodes that have opened.
    await Promise.allSettled(opening);
    await Promise.all(opening);
  }
}
