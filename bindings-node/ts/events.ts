/** `EventStream`: an async iterator over a node's events. */

import { ClosableIterator } from "./closable-iterator.js";
import type { NativeEvents } from "./native.js";
import type { Event } from "./types.js";

// Only this package can make an EventStream.
const MADE_BY_EVENTS = Symbol("made by events");

/** Makes the public form of a stream. */
export let toEvents: (from: NativeEvents) => EventStream;

/**
 * The events of `node.events`, for `for await`. The stream ends when the loop exits, or it or its
 * node closes. Waiting does not keep the process alive.
 *
 * It buffers 256 events. Beyond that it drops the oldest and reports their number in a `missed`
 * event.
 */
export class EventStream extends ClosableIterator<Event> {
  readonly #native: NativeEvents;

  static {
    toEvents = (from) => new EventStream(MADE_BY_EVENTS, from);
  }

  private constructor(token: symbol, from: NativeEvents) {
    super();
    if (token !== MADE_BY_EVENTS) {
      throw new TypeError("EventStream has no public constructor: use node.events()");
    }
    this.#native = from;
  }

  /** The next event. */
  async next(): Promise<IteratorResult<Event, undefined>> {
    for (;;) {
      const { value } = this.#native.take();
      if (value === null) return { done: true, value: undefined };
      if (value !== undefined) return { done: false, value };
      await new Promise<void>((resolve) => this.#native.ready(resolve));
    }
  }

  /** Ends the stream; `next` is done then. Further calls do nothing. */
  close(): void {
    this.#native.close();
  }
}
