import { bytesOf, isInvalidText, toText, typeOf, type Value } from "../values";

const PREVIEW_LENGTH = 120;

/** A value, styled by its type, so that NULL and 1 differ from the texts 'NULL' and '1'. */
export function Cell({ value, full, href }: { value: Value; full?: boolean; href?: string }) {
  if (value === null) return <span class="value null">NULL</span>;
  const invalid = isInvalidText(value);
  const type = invalid ? "text" : typeOf(value);
  let text = invalid ? new TextDecoder().decode(bytesOf(value.blob)) : toText(value);
  if (!full && text.length > PREVIEW_LENGTH) text = `${text.slice(0, PREVIEW_LENGTH)}…`;
  // Unicode has a visible symbol for each control character at U+2400.
  text = text.replace(full ? /[\0-\b\v-\x1f]/g : /[\0-\x1f]/g, (control) =>
    control === "\n" ? "↵" : String.fromCharCode(0x2400 + control.charCodeAt(0)),
  );
  const content = (
    <span class={`value ${type}`} title={type}>
      {type === "blob" ? `x'${text}'` : text}
      {invalid && <small class="muted"> (invalid UTF-8)</small>}
    </span>
  );
  return href ? <a href={href}>{content}</a> : content;
}
