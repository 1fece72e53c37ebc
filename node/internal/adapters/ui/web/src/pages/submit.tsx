import { useState } from "preact/hooks";
import { useCan } from "../access";
import type { Action } from "../action";
import { Loaded, Notice, Page, Tabs } from "../components/basics";
import { type Field, Form, type FormProps, filesOf, type Values } from "../components/form";
import { type Input, linesOf, pathOf, readLines, toBase64, uploadInputs } from "../files";
import { commaList } from "../format";
import { useLive } from "../live";
import { change } from "../mfa";
import { href, param } from "../router";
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
  {
    name: "gpus",
    label: "GPUs",
    type: "number",
    min: 0,
    placeholder: "none",
    optional: true,
    hint: "Read docs/run/devices.md before you rely on them.",
  },
];

const fileFields = (hint: string): Field[] => [
  { name: "files", label: "Files", pick: "files", optional: true, half: true, hint },
  {
    name: "directory",
    label: "Directory",
    pick: "directory",
    optional: true,
    half: true,
    hint: "One with keys, such as id_rsa, is refused.",
  },
];

/** The limits, image, hosts, variables and secrets of a task, a workspace or a template. */
export function useSandboxFields(): Field[] {
  const images = useLive<{ images: { name: string }[] }>(useCan()("list-images") && "/v1/images").data?.images;
  const choice = { blank: "default", optional: true, half: true };
  const lines = { rows: 2, optional: true, half: true };
  return [
    ...resourceFields.map((f) => (f.name === "image" ? { ...f, suggestions: images?.map((i) => i.name) } : f)),
    {
      ...choice,
      name: "runtime",
      label: "Runtime",
      options: ["", "native", "gvisor"],
      hint: "gvisor has its own kernel, and needs an image.",
    },
    { ...choice, name: "root", label: "Root file system", options: ["", "writable"], hint: "Read-only by default." },
    { name: "disk", label: "Disk in GiB", type: "number", min: 0.01, placeholder: "default", optional: true, half: true },
    { name: "hosts", label: "Allowed hosts", placeholder: "pypi.org, github.com:22", optional: true, half: true },
    { name: "services", label: "Services", placeholder: "db:5432, api=t42:8000", optional: true, half: true },
    { ...lines, name: "env", label: "Variables", placeholder: "NAME=value", hint: "One on each line." },
    {
      ...lines,
      name: "secrets",
      label: "Secrets",
      placeholder: "API_KEY=stored-secret",
      hint: "One on each line. A secret's name alone makes the file /run/secrets/NAME.",
    },
  ];
}

function variables(text: string): Record<string, string> {
  return Object.fromEntries(
    linesOf(text).map((line, i) => {
      const at = line.indexOf("=");
      if (at < 1) throw new Error(`Variables: entry ${i + 1} is not NAME=value.`);
      return [line.slice(0, at).trim(), line.slice(at + 1)];
    }),
  );
}

const secretRefs = (text: string) =>
  linesOf(text).map((line) => {
    const at = line.indexOf("=");
    return { name: line.slice(at + 1).trim(), env: at < 0 ? undefined : line.slice(0, at).trim() };
  });

export function specOf(v: Values): TaskSpec & { env?: object; use_secrets?: object[] } {
  return {
    name: v.name,
    command: v.command ? ["/bin/sh", "-c", v.command] : undefined,
    image: v.image,
    runtime: v.runtime || undefined,
    writable: v.root ? true : undefined,
    disk_bytes: v.disk ? Math.round(Number(v.disk) * 2 ** 10) * 2 ** 20 : undefined,
    allow_hosts: v.hosts ? commaList(v.hosts) : undefined,
    services: v.services ? commaList(v.services) : undefined,
    resources: { cpu_millis: Math.round(Number(v.cpu) * 1000), memory_bytes: Math.round(Number(v.memory) * 2 ** 20) },
    devices: Number(v.gpus) ? { gpu: Number(v.gpus) } : undefined,
    timeouts: { run: v.timeout || undefined },
    outputs: v.outputs ? commaList(v.outputs) : undefined,
    env: v.env ? variables(v.env) : undefined,
    use_secrets: v.secrets ? secretRefs(v.secrets) : undefined,
  };
}

const exampleJob = {
  name: "example",
  steps: [
    { name: "work", array: "1-10", command: ["sleep", "1"] },
    { name: "report", needs: ["work"], command: ["echo", "done"] },
  ],
};

async function submit(spec: object, act: Action): Promise<void> {
  const kind = "steps" in spec ? "jobs" : "tasks";
  const { id } = await change<{ id: string }>(act, "POST", `/v1/${kind}`, spec, act.key);
  act.open(`${kind}/${id}`);
}

function parse(text = ""): object {
  try {
    return Object(JSON.parse(text));
  } catch (error) {
    throw new Error(`${(error as Error).message}\nFor a job in YAML, choose Job file.`);
  }
}

function SpecEditor({ spec, draft }: { spec: unknown; draft: string }) {
  const field = {
    name: "spec",
    label: "Spec",
    rows: 20,
    value: JSON.stringify(spec, null, 2),
    hint: "A task, or a job with steps, in JSON.",
  };
  return <Form verb="Submit" draft={draft} fields={[field]} submit={(v, act) => submit(parse(v.spec), act)} />;
}

type Send = (values: Values, act: Action, form: HTMLFormElement, report: (progress: string) => void) => Promise<unknown>;

/** A form that shows how far its upload is. */
export function UploadForm({ send, ...form }: Omit<FormProps, "submit"> & { send: Send }) {
  const [progress, setProgress] = useState("");
  return (
    <Form {...form} submit={(...args) => send(...args, setProgress).finally(() => setProgress(""))}>
      <span class="muted progress" role="status">
        {progress}
      </span>
    </Form>
  );
}

/** Ends an upload whose form was left. Its work would be submitted unseen. */
const whileShown = (form: HTMLFormElement, report: (progress: string) => void) => (progress: string) => {
  if (!form.isConnected) throw new Error("The form was left during its upload, so nothing was submitted.");
  report(progress);
};

const sendTask: Send = async (v, act, form, report) => {
  const spec = specOf(v);
  const files = filesOf(form, "files", "directory");
  const inputs = [...new Set(files.map((f) => pathOf(f).split("/")[0]))].map((path) => ({ path }));
  await uploadInputs(act, inputs, files, whileShown(form, report));
  await submit({ ...spec, inputs }, act);
};

function TaskForm() {
  const fields: Field[] = [
    commandField,
    ...(useCan()("start-upload") ? fileFields("They go into the working directory.") : []),
    { name: "outputs", label: "Files to keep", placeholder: "such as report.csv, plots", optional: true },
    { name: "name", label: "Name", placeholder: "optional", optional: true, half: true },
    { name: "timeout", label: "Time limit", placeholder: "such as 10m", optional: true, half: true },
    ...useSandboxFields(),
  ];
  return <UploadForm verb="Submit" draft="task" fields={fields} send={sendTask} />;
}

const maxJobFileBytes = 4 << 20; // so that it fits in a request as base64

const sendJobFile: Send = async (_, act, form, report) => {
  const [file] = filesOf(form, "job");
  if (!file || file.size > maxJobFileBytes) throw new Error("For a job file over 4 MiB, use holdfast job submit.");
  const job = await act.call<{ steps: { inputs?: Input[]; each_line?: string; lines?: string[] }[] }>("POST", "/v1/jobs/decode", {
    name: file.name,
    content_base64: toBase64(new Uint8Array(await file.arrayBuffer())),
  });
  const files = filesOf(form, "files", "directory");
  for (const step of job.steps) {
    if (step.each_line) step.lines = await readLines(step.each_line, files);
    step.each_line = undefined;
  }
  await uploadInputs(
    act,
    job.steps.flatMap((step) => step.inputs ?? []),
    files,
    whileShown(form, report),
  );
  await submit(job, act);
};

function JobFileForm() {
  const fields: Field[] = [
    { name: "job", label: "Job file", pick: "file", hint: "YAML or JSON, as for holdfast job submit." },
    ...fileFields("Those that inputs and each_line name."),
  ];
  return <UploadForm verb="Submit" draft="job file" fields={fields} send={sendJobFile} />;
}

export function Submit() {
  const can = useCan();
  const from = param("from");
  const original = useLive<Task>(!!from && `/v1/tasks/${encodeURIComponent(from)}`);
  const links = {
    Form: href("submit"),
    ...(can("submit-job") && can("decode-job-file") && { "Job file": href("submit", { as: "file" }) }),
    JSON: href("submit", { as: "json" }),
  };
  const mode = !from && param("as") === "file" ? "Job file" : from || param("as") ? "JSON" : "Form";
  return (
    <Page title="Submit" note={from ? `A copy of ${from}, which runs with your permissions` : "Run a task or a job"}>
      <div class="card padded narrow">
        <Tabs label="Editor" current={mode} links={links} />
        {from ? (
          <Loaded from={original}>
            {(t) => (
              <>
                {t.spec?.secrets && <Notice>Inline secrets are never shown. Fill in their values again.</Notice>}
                <SpecEditor key={from} spec={t.spec} draft={`copy of ${from}`} />
              </>
            )}
          </Loaded>
        ) : mode === "JSON" ? (
          <SpecEditor spec={exampleJob} draft="JSON" />
        ) : mode === "Job file" ? (
          <JobFileForm />
        ) : (
          <TaskForm />
        )}
      </div>
    </Page>
  );
}
