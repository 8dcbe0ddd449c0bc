import { useState } from "preact/hooks";
import type { DeviceToken } from "../api/types";
import { Select } from "../ui/controls";
import { Dialog } from "../ui/Dialog";

/** What a token allows, as the HTTP API takes it. */
export type Access = Pick<DeviceToken, "rights" | "databases" | "read_only">;

const RIGHTS: Access["rights"][] = ["read", "write"];

/** The fields for an `Access`. `onChange` gets the one that the user has edited. */
export function AccessFields({
  access,
  onChange,
}: {
  access: Access;
  onChange(change: Partial<Access>): void;
}) {
  return (
    <>
      <Patterns
        label="Databases, one on each line"
        initial={access.databases}
        onChange={(databases) => onChange({ databases })}
      />
      <Select
        label="Rights"
        value={access.rights}
        options={RIGHTS}
        onChange={(rights) => onChange({ rights })}
      />
      <Patterns
        label="Read only, one on each line"
        initial={access.read_only}
        onChange={(read_only) => onChange({ read_only })}
      />
    </>
  );
}

interface PatternsProps {
  label: string;
  initial: string[];
  onChange(patterns: string[]): void;
}

/** A name may contain commas and spaces, but no line break. */
function Patterns({ label, initial, onChange }: PatternsProps) {
  const [text, setText] = useState(initial.join("\n"));

  function edit(edited: string) {
    setText(edited);
    onChange(
      edited
        .split("\n")
        .map((line) => line.trim())
        .filter(Boolean),
    );
  }

  return (
    <label class="labelled">
      {label}
      <textarea rows={2} value={text} onInput={(event) => edit(event.currentTarget.value)} />
    </label>
  );
}

interface EditTokenProps {
  token: DeviceToken;
  onSave(change: Partial<Access>): Promise<void>;
  onClose(): void;
}

/** Saves only the edited fields, so that it undoes no change that somebody else makes meanwhile. */
export function EditToken({ token, onSave, onClose }: EditTokenProps) {
  const [change, setChange] = useState<Partial<Access>>({});

  async function save() {
    if (Object.keys(change).length) await onSave(change);
  }

  return (
    <Dialog title={`Edit ${token.name}`} verb="Save" onSubmit={save} onClose={onClose}>
      <AccessFields
        access={{ ...token, ...change }}
        onChange={(edited) => setChange({ ...change, ...edited })}
      />
      <p class="muted">
        The device keeps its token. When it is connected, it copies the databases that it gains and
        deletes those that it loses.
      </p>
    </Dialog>
  );
}
