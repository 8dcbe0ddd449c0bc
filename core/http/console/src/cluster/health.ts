import type { Status } from "../api/types";
import type { Sample } from "../node";
import type { Tone } from "../ui/basics";

/** `spare` is how many more voters may fail. It is negative without a majority. */
export function quorum({ members }: Status) {
  const voters = members.filter(({ role }) => role === "voter");
  const reachable = voters.filter((member) => member.reachable !== false).length;
  return { voters: voters.length, reachable, spare: reachable - Math.floor(voters.length / 2) - 1 };
}

export const hasProblem = ({ problems }: Status, code: string) =>
  problems.some((problem) => problem.code === code);

/** The tone, the title, the runbook and the details. */
type Alarm = [Tone, string, string, string];

/** The title and the runbook by code, and the tone if the severity does not give it. */
const KNOWN: Record<string, [string, string, Tone?]> = {
  CERTIFICATE_EXPIRY: ["A certificate needs renewal", "README"],
  DATABASE_UNUSABLE: ["A database cannot be used", "README"],
  FEED_LOST: ["A feed is lost", "README"],
  BACKUPS_FAILING: ["Automatic backups are failing", "backups"],
  DAMAGED: ["This replica is damaged", "damaged-replica", "bad"],
  DATABASE_ATTENTION: ["A database needs attention", "damaged-replica", "bad"],
  FILES_ATTENTION: ["A file needs attention", "README"],
  NO_FAILOVER: ["There is no failover", "lost-member"],
  CLOCK_SKEW: ["A clock is wrong", "wrong-clock"],
  LOW_SPACE: ["Space is running out", "full-disk"],
  WAL_HELD: ["A reader keeps a WAL large", "full-disk"],
  OPTIONS_DIFFER: ["The voters have different options", "different-options"],
  FEED_FILLING: ["A feed is filling up", "README"],
};

/** The first has a notice of its own, and the second only tells of one past write. */
const NO_ALARM = ["NOT_SERVING", "COMMIT_FAILED"];

/** The alarms that are raised, one for each code. */
export function alarms({ members, problems }: Status): Alarm[] {
  const all = new Map<string, Alarm>();
  function add(key: string, [tone, title, runbook, details]: Alarm) {
    const earlier = all.get(key)?.[3];
    all.set(key, [tone, title, runbook, earlier ? `${earlier}. ${details}` : details]);
  }
  const silent = members.filter(({ reachable }) => reachable === false);
  const names = silent.map(({ node_id }) => node_id).join(", ");
  if (names) add("down", ["warn", "A member is down", "lost-member", `No response from ${names}`]);
  for (const { node_id, problem } of members) {
    if (problem) add("slow", ["warn", "A member is slow", "slow-member", `${node_id}: ${problem}`]);
  }
  for (const { code, severity, message } of problems) {
    if (severity === "note" || NO_ALARM.includes(code)) continue;
    const [title, runbook, tone] = KNOWN[code] ?? [code, "README"];
    add(code, [tone ?? (severity === "warning" ? "warn" : "bad"), title, runbook, message]);
  }
  return [...all.values()];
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
