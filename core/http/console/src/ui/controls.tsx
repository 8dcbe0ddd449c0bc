interface Control<T> {
  label: string;
  value: T;
  onChange(value: T): void;
  disabled?: boolean;
}

interface SelectProps<T> extends Control<T> {
  options: readonly T[];
  describe?(option: T): string;
  hideLabel?: boolean;
}

export function Select<T>({
  label,
  value,
  options,
  onChange,
  describe = String,
  hideLabel,
  disabled,
}: SelectProps<T>) {
  return (
    <label class="row">
      {!hideLabel && <span class="muted">{label}</span>}
      <select
        aria-label={label}
        disabled={disabled}
        value={String(value)}
        onChange={(event) => onChange(options[event.currentTarget.selectedIndex]!)}
      >
        {options.map((option) => (
          <option value={String(option)}>{describe(option)}</option>
        ))}
      </select>
    </label>
  );
}

export function Switch({ label, value, onChange, disabled }: Control<boolean>) {
  return (
    <label class="row">
      <input
        type="checkbox"
        role="switch"
        checked={value}
        disabled={disabled}
        onChange={(event) => onChange(event.currentTarget.checked)}
      />
      {label}
    </label>
  );
}
