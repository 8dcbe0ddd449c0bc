// Formats measurements for display. Stored values never pass through here.

export const count = (value: number) => value.toLocaleString("en");

export const plural = (value: number, one: string, many = `${one}s`) =>
  `${count(value)} ${value === 1 ? one : many}`;

export const compact = (value: number) =>
  value.toLocaleString("en", { notation: "compact", maximumSignificantDigits: 3 });

export function bytes(value: number): string {
  const power = Math.min(4, Math.floor(Math.log2(value || 1) / 10));
  return `${Number((value / 1024 ** power).toFixed(1))} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

export const duration = (ms: number) =>
  ms < 1000 ? `${Number(ms.toPrecision(3))} ms` : `${(ms / 1000).toFixed(1)} s`;

export const time = (ms: number) => new Date(ms).toLocaleTimeString("en", { hourCycle: "h23" });

export const dateTime = (ms: number) =>
  `${new Date(ms).toLocaleDateString("en", { dateStyle: "medium" })}, ${time(ms)}`;

/** A length of time in its largest whole unit. */
export function age(us: number): string {
  const seconds = Math.floor(us / 1e6);
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 172_800) return `${Math.floor(seconds / 3600)} h`;
  return `${Math.floor(seconds / 86_400)} days`;
}
