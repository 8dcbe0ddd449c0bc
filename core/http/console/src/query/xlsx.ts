import { strFromU8, strToU8, unzipSync, zipSync } from "fflate";
// The policy of the console forbids workers.
import writeXlsxFile, { type Cell } from "write-excel-file/universal-single-thread";
import { toText, typeOf, type Value } from "../values";

/** The limits of Excel. */
const MAX_DIGITS = 15;
const MAX_CELL_LENGTH = 32_767;

/**
 * The library loses these characters, so they pass through it as U+E000 and their code. So does
 * whatever would be mistaken for that, or for the format's own escape, `_xHHHH_`.
 */
const LOST = /(?![\t\n])[\p{Cc}\p{Noncharacter_Code_Point}\ufffd\ue000]|_(?=x[\da-fA-F]{4})/gu;
const protect = (text: string) =>
  text.replace(LOST, (lost) =>
    lost.replace(/[^]/g, (unit) => `\ue000${unit.charCodeAt(0).toString(16).padStart(4, "0")}`),
  );
/** LibreOffice decodes the escape only for characters that need it. */
const restore = (xml: string) =>
  xml.replace(/\ue000(.{4})/g, (_, code: string) => {
    const unit = String.fromCharCode(parseInt(code, 16));
    return /[\0-\x1f_\ufffe\uffff]/.test(unit) ? `_x${code.toUpperCase()}_` : unit;
  });

function cell(value: Value, place: string): Cell {
  if (value === null) return null;
  const text = toText(value);
  if (typeOf(value) === "integer" && text.replace("-", "").length <= MAX_DIGITS) {
    return { type: Number, value: Number(text), format: "0" };
  }
  if (typeOf(value) === "real" && Number.isFinite(Number(text))) {
    return { type: Number, value: Number(text) };
  }
  if (text.length > MAX_CELL_LENGTH) {
    throw new Error(`${place} is too long for a spreadsheet. Export JSON instead.`);
  }
  return { type: String, value: protect(text), format: "@" };
}

/** A workbook with typed cells. A number that a spreadsheet would round is text. */
export async function toXlsx(columns: string[], rows: Value[][]): Promise<Blob> {
  const sheet = [
    columns.map((name, i) => cell(name, `The name of column ${i + 1}`)),
    ...rows.map((row, r) => row.map((value, i) => cell(value, `Row ${r + 1} of ${columns[i]}`))),
  ];
  const files = unzipSync(new Uint8Array(await writeXlsxFile(sheet).toArrayBuffer()));
  const strings = "xl/sharedStrings.xml";
  files[strings] = strToU8(restore(strFromU8(files[strings]!)));
  return new Blob([zipSync(files)]);
}
