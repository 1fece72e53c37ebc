import { Loaded, Notice, Page, Tabs } from "../components/basics";
import { type Field, Form, type Values } from "../components/form";
import { commaList } from "../format";
import { useLive } from "../live";
import { change } from "../mfa";
import { go, href, param } from "../router";
import type { Task, TaskSpec } from "../types";

export const commandField: Field = {
  name: "command",
  label: "Command",
  rows: 4,
  placeholder: "echo hello",
  hint: "Runs with /bin/sh in a sandbox.",
};

export const resourceFields: Field[] = [
  { name: "cpu", label: "CPU cores", type: "number", min: 0.01, placeholder: "default", optional: true, half: true },
  { name: "memory", label: "Memory in MiB", type: "number", min: 4, placeholder: "default", optional: true, half: true },
  { name: "image", label: "Container image", placeholder: "none: use the node's programs", optional: true },
];

const taskFields: Field[] = [
  commandField,
  { name: "name", label: "Name", placeholder: "optional", optional: true, half: true },
  { name: "timeout", label: "Time limit", placeholder: "such as 10m", optional: true, half: true },
  ...resourceFields,
  { name: "outputs", label: "Files to keep", placeholder: "such as report.csv, plots", optional: true },
];

export function specOf(v: Values): TaskSpec {
  return {
    name: v.name,
    command: v.command ? ["/bin/sh", "-c", v.command] : undefined,
    image: v.image,
    resources: { cpu_millis: Math.round(Number(v.cpu) * 1000), memory_bytes: Math.round(Number(v.memory) * 2 ** 20) },
    timeouts: { run: v.timeout || undefined },
    outputs: v.outputs ? commaList(v.outputs) : undefined,
  };
}

const exampleJob = {
  name: "example",
  steps: [
    { name: "work", array: "1-10", command: ["sleep", "1"] },
    { name: "report", needs: ["work"], command: ["echo", "done"] },
  ],
};

async function submit(spec: object, key: string): Promise<void> {
  const kind = "steps" in spec ? "jobs" : "tasks";
  const { id } = await change<{ id: string }>("POST", `/v1/${kind}`, spec, key);
  go(href(`${kind}/${id}`));
}

function parse(text = ""): object {
  try {
    return Object(JSON.parse(text));
  } catch (error) {
    throw new Error(`${(error as Error).message}\nFor a YAML file, use holdfast submit or holdfast job submit.`);
  }
}

function SpecEditor({ spec }: { spec: unknown }) {
  const field = {
    name: "spec",
    label: "Spec",
    rows: 20,
    value: JSON.stringify(spec, null, 2),
    hint: "A task, or a job with steps, in JSON.",
  };
  return <Form verb="Submit" fields={[field]} submit={(v, key) => submit(parse(v.spec), key)} />;
}

export function Submit() {
  const from = param("from");
  const original = useLive<Task>(!!from && `/v1/tasks/${encodeURIComponent(from)}`);
  const mode = from || param("as") ? "JSON" : "Form";
  return (
    <Page title="Submit" note={from ? `A copy of ${from}, which runs with your permissions` : "Run a task or a job"}>
      <div class="card padded narrow">
        <Tabs label="Editor" current={mode} links={{ Form: href("submit"), JSON: href("submit", { as: "json" }) }} />
        {from ? (
          <Loaded from={original}>
            {(t) => (
              <>
                {t.spec?.secrets && <Notice>Inline secrets are never shown. Fill in their values again.</Notice>}
                <SpecEditor spec={t.spec} />
              </>
            )}
          </Loaded>
        ) : mode === "JSON" ? (
          <SpecEditor spec={exampleJob} />
        ) : (
          <Form verb="Submit" fields={taskFields} submit={(v, key) => submit(specOf(v), key)} />
        )}
      </div>
    </Page>
  );
}
