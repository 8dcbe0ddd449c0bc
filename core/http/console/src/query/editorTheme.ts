import { HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { EditorView } from "@codemirror/view";
import { tags } from "@lezer/highlight";

/** The colours are CSS variables, so one theme serves both light and dark. */
export const editorTheme = [
  EditorView.theme({
    "&": { maxHeight: "45vh" },
    "&.cm-focused": { outline: "none" },
    ".cm-scroller": { fontFamily: "var(--mono)", lineHeight: "1.65", overflow: "auto" },
    "&.cm-editor .cm-content": { minHeight: "170px", padding: "12px 0", caretColor: "var(--text)" },
    "&.cm-editor .cm-gutters": {
      background: "none",
      border: "none",
      color: "var(--muted)",
      padding: "0 6px",
    },
    ".cm-placeholder": { color: "var(--muted)" },
    ".cm-tooltip": {
      background: "var(--surface)",
      border: "1px solid var(--line)",
      borderRadius: "6px",
      boxShadow: "var(--shadow)",
      overflow: "hidden",
    },
    ".cm-tooltip.cm-tooltip-autocomplete > ul > li": {
      fontFamily: "var(--mono)",
      padding: "4px 10px",
    },
    ".cm-tooltip.cm-tooltip-autocomplete > ul > li[aria-selected]": {
      background: "var(--accent-soft)",
      color: "var(--accent)",
    },
  }),
  syntaxHighlighting(
    HighlightStyle.define([
      { tag: [tags.keyword, tags.null], color: "var(--keyword)" },
      { tag: [tags.number, tags.typeName], color: "var(--number)" },
      { tag: tags.string, color: "var(--accent)" },
      { tag: tags.comment, color: "var(--muted)" },
    ]),
  ),
];
