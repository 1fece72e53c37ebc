import type { ComponentChildren as Children } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { Notice } from "./basics";

export type Values = Record<string, string>;

export interface Field {
  name: string;
  label: string;
  type?: "password" | "number" | "email" | "tel";
  value?: string;
  placeholder?: string;
  autoComplete?: string;
  options?: string[];
  rows?: number;
  min?: number;
  optional?: boolean;
  half?: boolean;
  hint?: string;
}

export const valuesOf = (form: HTMLFormElement) => Object.fromEntries(new FormData(form)) as Values;

export function Input({ label, options, rows, optional, half, hint, type, value: initial = options?.[0] ?? "", ...rest }: Field) {
  const id = useId();
  const [value, setValue] = useState(initial);
  useLayoutEffect(() => setValue(initial), [initial]);
  const common = {
    autoComplete: "off",
    ...rest,
    id,
    value,
    required: !optional,
    spellcheck: false,
    autoCapitalize: "off" as const,
    "aria-describedby": hint && `${id}-hint`,
    onInput: (e: Event) => setValue((e.target as HTMLInputElement).value),
  };
  return (
    <div class={half ? "field half" : "field"}>
      <label for={id}>{label}</label>
      {options ? (
        <select {...common}>
          {options.map((o) => (
            <option key={o} value={o}>
              {o || "any"}
            </option>
          ))}
        </select>
      ) : rows ? (
        <textarea {...common} rows={rows} />
      ) : (
        <input {...common} type={type} step="any" />
      )}
      {hint && (
        <span id={`${id}-hint`} class="muted small">
          {hint}
        </span>
      )}
    </div>
  );
}

export interface FormProps {
  fields?: Field[];
  verb: string;
  danger?: boolean;
  /** The key stays the same until the form is edited, so that a repeat has no second effect. */
  submit: (values: Values, idempotencyKey: string) => Promise<unknown>;
  children?: Children;
}

/** A form that shows progress, and keeps its input after an error. */
export function Form({ fields = [], verb, danger, submit, children }: FormProps) {
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState("");
  const key = useRef("");
  const form = useRef<HTMLFormElement>(null);
  useLayoutEffect(() => form.current?.querySelector<HTMLElement>("input, textarea")?.focus(), []);
  async function onSubmit(event: Event) {
    event.preventDefault();
    if (busy) return;
    setBusy(true);
    setError("");
    key.current ||= crypto.randomUUID();
    try {
      await submit(valuesOf(event.target as HTMLFormElement), key.current);
    } catch (e) {
      setError((e as Error).message);
    }
    setBusy(false);
  }
  return (
    <form
      class="form"
      ref={form}
      onSubmit={onSubmit}
      onInput={() => {
        key.current = "";
      }}
    >
      {fields.map((f) => (
        <Input key={f.name} {...f} />
      ))}
      {error && <Notice tone="bad">{error}</Notice>}
      <div class="row">
        {children}
        <button type="submit" class={danger ? "danger" : "primary"} aria-busy={busy}>
          {verb}
        </button>
      </div>
    </form>
  );
}
