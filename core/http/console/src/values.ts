// SQLite values in the API's `exact` encoding. Numbers stay strings, so nothing is rounded.

export type Value =
  null | string | { integer: string } | { real: string } | { blob: string } | InvalidText;

/** TEXT that is not UTF-8. The API has no form for it, so it is edited and exported as a blob. */
export interface InvalidText {
  blob: string;
  invalidText: true;
}

export const isInvalidText = (value: Value): value is InvalidText =>
  value !== null && typeof value === "object" && "invalidText" in value;

export const bytesOf = (base64: string) =>
  Uint8Array.from(atob(base64), (byte) => byte.charCodeAt(0));

/** The TEXT that is stored as these bytes. */
export function textFromHex(hex: string): Value {
  const { blob } = parse("blob", hex) as { blob: string };
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytesOf(blob));
  } catch {
    return { blob, invalidText: true };
  }
}

export const TYPES = ["null", "integer", "real", "text", "blob"] as const;
export type ValueType = (typeof TYPES)[number];

export const NUMBER = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i;

export function typeOf(value: Value): ValueType {
  if (value === null) return "null";
  if (typeof value === "string") return "text";
  return "integer" in value ? "integer" : "real" in value ? "real" : "blob";
}

/** The text that `parse` accepts: hexadecimal for a blob, and empty for NULL. */
export function toText(value: Value): string {
  if (value === null) return "";
  if (typeof value === "string") return value;
  if ("integer" in value) return value.integer;
  if ("real" in value) return value.real;
  return Array.from(bytesOf(value.blob), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** Throws if `text` is not a value of that type. */
export function parse(type: ValueType, text: string): Value {
  const trimmed = text.trim();
  switch (type) {
    case "null":
      return null;
    case "text":
      return text;
    case "integer":
      if (!/^[+-]?\d+$/.test(trimmed) || BigInt.asIntN(64, BigInt(trimmed)) !== BigInt(trimmed)) {
        throw new Error("Enter an integer that fits into 64 bits.");
      }
      return { integer: String(BigInt(trimmed)) };
    case "real":
      if (!NUMBER.test(trimmed)) throw new Error("Enter a number, such as 1.5 or 2e-3.");
      return { real: trimmed };
    case "blob":
      if (trimmed.length % 2 || /[^\da-f]/i.test(trimmed)) {
        throw new Error("Enter two hexadecimal digits for each byte.");
      }
      return {
        blob: btoa(trimmed.replace(/../g, (hex) => String.fromCharCode(parseInt(hex, 16)))),
      };
  }
}

export const equal = (a: Value, b: Value) => JSON.stringify(a) === JSON.stringify(b);

/** The type that a column with this declared type usually holds. */
export function usualType(declared: string): ValueType {
  if (/INT|BOOL/i.test(declared)) return "integer";
  if (/BLOB/i.test(declared)) return "blob";
  return /REAL|FLOA|DOUB/i.test(declared) ? "real" : "text";
}
