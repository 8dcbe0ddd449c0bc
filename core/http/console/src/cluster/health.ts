import type { Status } from "../api/types";
import type { Sample } from "../node";

/** `spare` is how many more voters may fail. It is negative without a majority. */
export function quorum({ members }: Status) {
  const voters = members.filter(({ role }) => role === "voter");
  const reachable = voters.filter((member) => member.reachable !== false).length;
  return { voters: voters.length, reachable, spare: reachable - Math.floor(voters.length / 2) - 1 };
}

/** Computes a point of a chart from the increase of the counters during `seconds`. */
export type Measure = (increase: (counter: string) => number, seconds: number) => number;

/** Times in seconds, and values. A restart of the node or a mean of nothing leaves a gap. */
export function series(samples: Sample[], measure: Measure): [number[], (number | null)[]] {
  const later = samples.slice(1);
  const values = later.map(({ time_ms, metrics }, i) => {
    const previous = samples[i]!;
    function increase(counter: string) {
      const difference = (metrics[counter] ?? NaN) - (previous.metrics[counter] ?? NaN);
      return difference < 0 ? NaN : difference;
    }
    const value = measure(increase, (time_ms - previous.time_ms) / 1000);
    return Number.isFinite(value) ? value : null;
  });
  return [later.map(({ time_ms }) => time_ms / 1000), values];
}
