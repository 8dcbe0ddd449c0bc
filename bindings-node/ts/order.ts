/** Runs asynchronous calls sequentially. */

/** Starts a call after all earlier calls have finished. */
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
