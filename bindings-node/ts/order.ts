/** Runs asynchronous calls sequentially. */

/** Begins a call when those before it have ended. */
export type InOrder = <T>(start: () => Promise<T>) => Promise<T>;

/** Creates an independent queue. */
export function inOrder(): InOrder {
  let last: Promise<unknown> = Promise.resolve();
  return (start) => {
    const next = last.then(start);
    last = next.catch(() => {});
    return next;
  };
}
