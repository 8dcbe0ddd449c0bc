import {
  acceptCompletion,
  autocompletion,
  ifNotIn,
  type CompletionContext,
} from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { sql, SQLite } from "@codemirror/lang-sql";
import { bracketMatching } from "@codemirror/language";
import { Compartment } from "@codemirror/state";
import { EditorView, keymap, lineNumbers, placeholder } from "@codemirror/view";
import { hasRows, type SchemaObject } from "../api/schema";
import { editorTheme } from "./editorTheme";
import { splitScript } from "./script";

export class Editor {
  readonly view: EditorView;
  private readonly language = new Compartment();

  constructor(host: HTMLElement, doc: string, onChange: (text: string) => void, onRun: () => void) {
    // In a shadow root, CodeMirror uses a constructed style sheet. Elsewhere it adds a <style>
    // element, which the Content-Security-Policy forbids.
    const root = host.attachShadow({ mode: "open" });
    const run = () => {
      onRun();
      return true;
    };
    this.view = new EditorView({
      doc,
      root,
      parent: root,
      extensions: [
        keymap.of([
          { key: "Mod-Enter", run },
          { key: "Tab", run: acceptCompletion },
          ...defaultKeymap,
          ...historyKeymap,
        ]),
        this.language.of(language([])),
        history(),
        lineNumbers(),
        bracketMatching(),
        autocompletion({ icons: false }),
        placeholder("SELECT …"),
        editorTheme,
        EditorView.lineWrapping,
        EditorView.domEventHandlers({ beforeinput: typeOverSelection }),
        EditorView.contentAttributes.of({ "aria-label": "SQL", tabindex: "0" }),
        EditorView.updateListener.of(
          ({ docChanged, state }) => docChanged && onChange(state.sliceDoc()),
        ),
      ],
    });
  }

  setSchema(schema: SchemaObject[]) {
    this.view.dispatch({ effects: this.language.reconfigure(language(schema.filter(hasRows))) });
  }

  setText(insert: string) {
    this.view.dispatch({
      changes: { from: 0, to: this.view.state.doc.length, insert },
      selection: { anchor: 0 },
    });
    this.view.focus();
  }

  /** The selection, or else the whole text. */
  script(): string {
    const { state } = this.view;
    const { from, to } = state.selection.main;
    return (state.sliceDoc(from, to) || state.sliceDoc()).trim();
  }

  /** The selection, or else the statement at the cursor. */
  statement(): string {
    const { state } = this.view;
    const { empty, head } = state.selection.main;
    if (!empty) return this.script();
    const statements = splitScript(state.sliceDoc());
    const found = statements.find(({ to }) => to >= head) ?? statements.at(-1);
    return found ? state.sliceDoc(found.from, found.to) : "";
  }
}

/** Chromium would keep the replaced text's colour with an inline style, which the policy forbids. */
function typeOverSelection({ inputType, data, cancelable }: InputEvent, view: EditorView) {
  if (inputType !== "insertText" || !data || !cancelable || view.state.selection.main.empty)
    return false;
  view.dispatch(view.state.replaceSelection(data), {
    userEvent: "input.type",
    scrollIntoView: true,
  });
  return true;
}

function language(tables: SchemaObject[]) {
  const schema = Object.fromEntries(
    tables.map(({ name, columns }) => [
      name.replaceAll(".", "\\."),
      columns.map(({ name }) => name),
    ]),
  );

  // The SQL package completes columns only after "table.". This adds those of the mentioned tables.
  function autocomplete(context: CompletionContext) {
    const word = context.matchBefore(/[\w.]+/);
    if (!word || /^\d|\./.test(word.text)) return null;
    const text = context.state.sliceDoc().toLowerCase();
    const options = tables
      .filter(({ name }) => text.includes(name.toLowerCase()))
      .flatMap((table) => table.columns.map(({ name }) => ({ label: name, detail: table.name })))
      .filter(({ label }) => /^\w+$/.test(label));
    return { from: word.from, options };
  }

  return [
    sql({ dialect: SQLite, schema, upperCaseKeywords: true }),
    SQLite.language.data.of({
      autocomplete: ifNotIn(["String", "LineComment", "BlockComment"], autocomplete),
    }),
  ];
}
