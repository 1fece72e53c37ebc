// Uploads the files that a user picked, as the CLI uploads local paths.
import { packTar } from "modern-tar";
import stores from "../../../../../../internal/private/stores.json";
import type { Action } from "./action";
import { bytes } from "./format";
import { withQuery } from "./router";

export interface Input {
  path?: string;
  name?: string;
  blob?: string;
  archive?: boolean;
  mode?: string;
  follow_links?: boolean;
}

const chunkBytes = 4_000_000;
const parallelUploads = 4;
const maxDirectoryBytes = 512 << 20; // its archive is made in memory

export const toBase64 = (data: Uint8Array): string => btoa(Array.from(data, (b) => String.fromCharCode(b)).join(""));

export const fromBase64 = (text: string): Uint8Array => Uint8Array.from(atob(text), (c) => c.charCodeAt(0));

export const linesOf = (text: string): string[] => text.split(/\r\n?|\n/).filter((line) => line.trim());

export const pathOf = (file: File): string => file.webkitRelativePath || file.name;

export const baseName = (path: string): string => path.split("/").findLast(Boolean) ?? "";

/** Browsers do not tell a file's permissions, so scripts and programs are recognized by their start. */
export async function modeOf(file: Blob): Promise<string> {
  const start = await file.slice(0, 4).text();
  return start.startsWith("#!") || start === "\x7fELF" ? "755" : "644";
}

/** Finds the file, or the files below the directory, that a path means. The picked directory may be the job file's own. */
function find(path: string, files: File[]): File | Map<string, File> {
  const wanted = path.split("/").filter((part) => part && part !== ".");
  const directory = files.filter((f) => f.webkitRelativePath);
  const views: [File[], number][] = [
    [files, 0],
    [directory, 1],
  ];
  for (const [candidates, skipped] of wanted.length || !directory.length ? views : views.slice(1)) {
    const below = new Map<string, File>();
    for (const file of candidates) {
      const parts = pathOf(file).split("/").slice(skipped);
      if (!wanted.every((part, i) => part === parts[i])) continue;
      if (parts.length === wanted.length) return file;
      below.set(parts.slice(wanted.length).join("/"), file);
    }
    if (below.size) return below;
  }
  const file = files.find((f) => pathOf(f) === baseName(path));
  if (file) return file;
  throw new Error(`The job needs ${path}: choose it under Files or Directory.`);
}

export async function readLines(path: string, files: File[]): Promise<string[]> {
  const file = find(path, files);
  if (!(file instanceof File)) throw new Error(`each_line needs a file, but ${path} is a directory.`);
  try {
    return linesOf(new TextDecoder("utf-8", { fatal: true }).decode(await file.arrayBuffer()));
  } catch {
    throw new Error(`${path} cannot be read as UTF-8 text.`);
  }
}

const endsWithAny = (path: string, ends: string[]): boolean => ends.some((end) => path.endsWith(`/${end}`));
const isEnv = (file: File): boolean => new RegExp(stores.env).test(file.name) && !new RegExp(stores.envSample).test(file.name);
const startOf = (file: File): Promise<string> => file.slice(0, 1 << 20).text();
const hasToken = (text: string): boolean => new RegExp(stores.token, "m").test(text);

/** Tells whether a file is on the list of credentials, and may not go to a task unasked. */
async function isRefused(name: string, file: File, staysPrivate: () => Promise<boolean>): Promise<boolean> {
  const path = `/${pathOf(file)}`;
  if (file.size === 0 || name.split("/").some((part) => stores.packageDirs.includes(part))) return false;
  if (endsWithAny(path, [...stores.keys, ...stores.sshKeys])) return true;
  if (isEnv(file) && hasToken(await startOf(file))) return true;
  const isListed = isEnv(file) || endsWithAny(path, stores.project) || stores.home.some((s) => `${path}/`.includes(`/${s}/`));
  const hasLogin = new RegExp(stores.gitConfig).test(path) && new RegExp(stores.gitLogin, "i").test(await startOf(file));
  return (isListed || hasLogin) && !(await staysPrivate());
}

/** Tells whether a .env has a token of holdfast, or only its variables. */
async function isOwnEnv(file: File): Promise<boolean> {
  const text = await startOf(file);
  return hasToken(text) || linesOf(text).every((line) => /^\s*(#|(export\s+)?HOLDFAST_)/.test(line));
}

/** Asks whether every node keeps a task's inputs from all but its owner and admins. */
async function keepsInputsPrivate(act: Action): Promise<boolean> {
  const plan = await act.call<{ input_limits?: { private?: boolean } }>("POST", "/v1/uploads", { blobs: [] });
  return plan.input_limits?.private ?? false;
}

async function pack(act: Action, path: string, files: Map<string, File>): Promise<Blob> {
  const env = files.get(".env");
  if (env && (await isOwnEnv(env))) files.delete(".env");
  const refuse = (why: string) => new Error(`The directory ${path} ${why}: submit it with the holdfast command.`);
  if (files.has(".holdfastignore")) throw refuse("has a .holdfastignore, which the dashboard does not apply");
  let asked: Promise<boolean> | undefined;
  const staysPrivate = () => {
    asked ??= keepsInputsPrivate(act);
    return asked;
  };
  for (const [name, file] of files)
    if (await isRefused(name, file, staysPrivate))
      throw refuse(`has ${name}, which usually holds credentials, and needs a line in a .holdfastignore`);
  if ([...files.values()].reduce((sum, f) => sum + f.size, 0) > maxDirectoryBytes)
    throw refuse(`is over ${bytes(maxDirectoryBytes)}`);
  const entries = [];
  for (const [name, body] of files) {
    const mode = Number.parseInt(await modeOf(body), 8);
    entries.push({ header: { name, size: body.size, mode, mtime: new Date(body.lastModified) }, body });
  }
  return new Blob([await packTar(entries)]);
}

async function sha256(data: Blob): Promise<string> {
  const sum = new Uint8Array(await crypto.subtle.digest("SHA-256", await data.arrayBuffer()));
  return Array.from(sum, (b) => b.toString(16).padStart(2, "0")).join("");
}

/** Stores blobs as one file operation, and returns their digests. Chunks that the namespace has are not sent. */
async function upload(act: Action, contents: Blob[], report: (progress: string) => void): Promise<string[]> {
  const parts = new Map<string, Blob>();
  const blobs = [];
  for (const content of contents) {
    const chunks = [];
    for (let at = 0; at === 0 || at < content.size; at += chunkBytes) {
      const part = content.slice(at, at + chunkBytes);
      const digest = await sha256(part);
      parts.set(digest, part);
      chunks.push({ digest, size: part.size });
    }
    blobs.push({ chunks });
  }
  type Plan = { digests: string[]; missing?: string[]; tickets: Record<string, string> };
  const { digests, missing = [], tickets } = await act.call<Plan>("POST", "/v1/uploads", { blobs });
  const total = missing.reduce((sum, digest) => sum + (parts.get(digest)?.size ?? 0), 0);
  let sent = 0;
  async function sendMissing(): Promise<void> {
    try {
      for (let digest = missing.pop(); digest; digest = missing.pop()) {
        report(`Uploaded ${bytes(sent)} of ${bytes(total)}`);
        await act.call("PUT", withQuery(`/v1/blobs/${digest}`, { ticket: tickets[digest] }), parts.get(digest));
        sent += parts.get(digest)?.size ?? 0;
      }
    } finally {
      missing.length = 0; // a failure stops the others
    }
  }
  await Promise.all(Array.from({ length: parallelUploads }, sendMissing));
  report(`Uploaded ${bytes(total)}`);
  for (const [i, { chunks }] of blobs.entries()) {
    if (chunks.length > 1) await act.call("POST", "/v1/blobs", { chunks, ticket: tickets[digests[i] ?? ""] });
  }
  return digests;
}

/** Uploads the inputs that have a path, and changes them to refer to the blobs. If report throws, it stops. */
export async function uploadInputs(
  act: Action,
  inputs: Input[],
  files: File[],
  report: (progress: string) => void,
): Promise<void> {
  const local = inputs.filter((input) => input.path);
  if (!local.length) return;
  const twice = files.find(
    (file, i) => !file.webkitRelativePath && files.some((f, j) => j !== i && pathOf(f).split("/")[0] === file.name),
  );
  if (twice) throw new Error(`Two of the chosen files are called ${twice.name}: rename one.`);
  report("Reading the files");
  const contents = new Map<string, Blob>();
  for (const input of local) {
    const { path = "" } = input;
    const found = find(path, files);
    if (!contents.has(path)) contents.set(path, found instanceof File ? found : await pack(act, path, found));
    if (!(found instanceof File)) input.archive = true;
    else if (!input.archive) input.mode ??= await modeOf(found);
    if (!input.name || (input.name.endsWith("/") && !input.archive)) input.name = (input.name ?? "") + baseName(path);
    input.name =
      input.name
        .split("/")
        .filter((part, i) => (part || !i) && part !== ".")
        .join("/") || ".";
  }
  const digests = await upload(act, [...contents.values()], report);
  const paths = [...contents.keys()];
  for (const input of local)
    Object.assign(input, { blob: digests[paths.indexOf(input.path ?? "")], path: undefined, follow_links: undefined });
}
