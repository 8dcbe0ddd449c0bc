import { useState } from "preact/hooks";
import type { Column, SchemaObject } from "../api/schema";
import { execute, type Statement } from "../api/sql";
import { Select } from "../ui/controls";
import { Dialog } from "../ui/Dialog";
import { parse, toText, typeOf, TYPES, usualType, type ValueType } from "../values";
import { deleteRow, insertRow, updateRow, type Field, type StoredRow } from "./statements";

interface Draft {
  type: ValueType | "default";
  text: string;
}

interface Props {
  table: SchemaObject;
  /** Absent for a new row. */
  row?: StoredRow;
  /** The index of the column that gets the focus. */
  focused?: number;
  onChange(): void;
  onClose(): void;
}

/** Writes only the edited columns, and only if the whole row still has the values that the user saw. */
export function RowEditor({ table, row, focused, onChange, onClose }: Props) {
  const [initial] = useState(
    () =>
      row?.values.map((value): Draft => ({ type: typeOf(value), text: toText(value) })) ??
      table.columns.map((): Draft => ({ type: "default", text: "" })),
  );
  const [drafts, setDrafts] = useState(initial);
  const [deleting, setDeleting] = useState(false);

  async function write(statement: Statement) {
    const changed = await execute(statement).finally(onChange);
    if (changed) return;
    throw new Error(
      row
        ? "Nothing was written. The row may have changed since you opened it."
        : "The table ignored this row.",
    );
  }

  async function save() {
    const edited = (i: number) =>
      drafts[i]!.type !== initial[i]!.type || drafts[i]!.text !== initial[i]!.text;
    const fields = table.columns.flatMap(({ name }, i): Field[] => {
      const { type, text } = drafts[i]!;
      try {
        return edited(i) && type !== "default" ? [[name, parse(type, text)]] : [];
      } catch (error) {
        throw new Error(`${name}: ${(error as Error).message}`);
      }
    });
    if (!row) return write(insertRow(table, fields));
    if (fields.length) await write(updateRow(table, fields, row));
  }

  return (
    <>
      <Dialog
        title={row ? "Edit row" : "Add row"}
        verb="Save"
        onSubmit={save}
        onClose={onClose}
        actions={
          row && (
            <button type="button" class="danger" onClick={() => setDeleting(true)}>
              Delete
            </button>
          )
        }
      >
        {table.columns.map((column, i) => (
          <FieldEditor
            column={column}
            isNew={!row}
            focused={i === focused}
            draft={drafts[i]!}
            onChange={(draft) => setDrafts((old) => old.with(i, draft))}
          />
        ))}
      </Dialog>
      {row && deleting && (
        <Dialog
          title="Delete this row?"
          verb="Delete"
          danger
          onSubmit={() => write(deleteRow(table, row)).then(onClose)}
          onClose={() => setDeleting(false)}
        >
          <p>This cannot be undone. Foreign keys and triggers may change other rows too.</p>
        </Dialog>
      )}
    </>
  );
}

/** Enter adds a line only with Shift, or if the text already has several. */
function saveOnEnter(event: KeyboardEvent) {
  const { value, form } = event.currentTarget as HTMLTextAreaElement;
  if (event.key !== "Enter" || event.shiftKey || event.isComposing || value.includes("\n")) return;
  event.preventDefault();
  form!.requestSubmit();
}

interface FieldProps {
  column: Column;
  isNew: boolean;
  focused: boolean;
  draft: Draft;
  onChange(draft: Draft): void;
}

function FieldEditor({ column, isNew, focused, draft: { type, text }, onChange }: FieldProps) {
  const blank = type === "null" || type === "default";
  const hints: Record<string, string> = {
    null: "NULL",
    default: column.default,
    blob: "Hexadecimal",
  };
  return (
    <div class="field">
      <span>
        <strong>{column.name}</strong>{" "}
        <span class="muted">{column.generated ? "generated" : column.type}</span>
      </span>
      <textarea
        aria-label={column.name}
        rows={Math.min(8, text.split("\n").length)}
        spellcheck={false}
        autofocus={focused}
        onKeyDown={saveOnEnter}
        onFocus={({ currentTarget }) => focused && currentTarget.select()}
        readOnly={column.generated}
        placeholder={hints[type]}
        value={blank ? "" : text}
        onInput={(event) =>
          onChange({ type: blank ? usualType(column.type) : type, text: event.currentTarget.value })
        }
      />
      <Select<Draft["type"]>
        label={`Type of ${column.name}`}
        hideLabel
        disabled={column.generated}
        options={isNew ? ["default", ...TYPES] : TYPES}
        value={type}
        onChange={(type) => onChange({ type, text })}
      />
    </div>
  );
}
