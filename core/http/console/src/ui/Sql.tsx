import { SQLite } from "@codemirror/lang-sql";
import { highlightCode, tagHighlighter, tags } from "@lezer/highlight";
import type { ComponentChild } from "preact";

const highlighter = tagHighlighter([
  { tag: [tags.keyword, tags.null], class: "keyword" },
  { tag: [tags.number, tags.typeName], class: "number" },
  { tag: tags.string, class: "string" },
  { tag: tags.comment, class: "muted" },
]);

/** Highlighted, read-only SQL. */
export function Sql({ text }: { text: string }) {
  const parts: ComponentChild[] = [];
  highlightCode(
    text,
    SQLite.language.parser.parse(text),
    highlighter,
    (code, classes) => parts.push(<span class={classes}>{code}</span>),
    () => parts.push("\n"),
  );
  return <pre class="sql">{parts}</pre>;
}
