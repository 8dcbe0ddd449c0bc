import { useState } from "preact/hooks";
import type { SchemaObject } from "../api/schema";
import { Select } from "../ui/controls";
import { CommonValues } from "./CommonValues";
import { OPERATORS, type Filter } from "./statements";

interface Props {
  table: SchemaObject;
  filters: Filter[];
  onChange(filters: Filter[]): void;
}

export function Filters({ table, filters, onChange }: Props) {
  const columns = table.columns.map(({ name }) => name);
  const [counting, setCounting] = useState(false);
  const [column, setColumn] = useState(columns[0] ?? "");
  const [operator, setOperator] = useState<Filter["operator"]>("=");
  const [value, setValue] = useState("");
  const unary = operator.startsWith("is");

  function add(event: Event) {
    event.preventDefault();
    onChange([...filters, { column, operator, value: unary ? "" : value }]);
    setValue("");
  }

  return (
    <>
      <form class="row filters" onSubmit={add}>
        <Select label="Column" hideLabel options={columns} value={column} onChange={setColumn} />
        <Select
          label="Operator"
          hideLabel
          options={OPERATORS}
          value={operator}
          onChange={setOperator}
        />
        {!unary && (
          <input
            aria-label="Value"
            placeholder="Value"
            value={value}
            onInput={(event) => setValue(event.currentTarget.value)}
          />
        )}
        <button>Filter</button>
        <button type="button" class="quiet" onClick={() => setCounting(true)}>
          Common values
        </button>
        {filters.map((filter) => {
          const text = `${filter.column} ${filter.operator} ${filter.value}`;
          return (
            <button
              type="button"
              class="chip"
              aria-label={`Remove filter ${text}`}
              onClick={() => onChange(filters.filter((other) => other !== filter))}
            >
              {text} ×
            </button>
          );
        })}
      </form>
      {counting && (
        <CommonValues
          table={table}
          column={column}
          filters={filters}
          onChoose={(filter) => onChange([...filters, filter])}
          onClose={() => setCounting(false)}
        />
      )}
    </>
  );
}
