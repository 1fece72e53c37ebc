import { param, withQuery } from "./router";
import { Store } from "./store";
import type { LoginResult } from "./types";

export interface Problem {
  type?: string;
  title?: string;
  detail?: string;
  errors?: { location?: string; message: string }[];
}

export class ApiError extends Error {
  readonly code: string;
  constructor(
    readonly status: number,
    problem: Problem,
  ) {
    const detail = problem.detail ?? problem.title ?? `the server responded with status ${status}`;
    const fields = (problem.errors ?? [])
      .filter((e) => !detail.includes(e.message))
      .map((e) => [e.location?.replace(/^(body|query|path)\.?/, ""), e.message].filter(Boolean).join(": "));
    super((detail === "see errors" ? fields : [detail, ...fields]).join("\n"));
    this.code = problem.type?.split(":").pop() ?? "";
  }
}

/** Servers speak only HTTPS, so plain HTTP is the loopback proxy of `holdfast ui`. */
export const proxied = location.protocol === "http:";

// Tokens are in HttpOnly cookies. Storage has only the time of the next refresh, or the proxy's key.
const marker = proxied ? "proxyKey" : "refreshAt";
export const signedIn = new Store(localStorage.getItem(marker) !== null);

addEventListener("storage", (event) => {
  if (event.key === marker && (event.newValue !== null) !== signedIn.value) location.reload();
});

export function startSession(result: LoginResult): void {
  localStorage.setItem(marker, String(Date.now() + (result.expires_in ?? 0) * 800)); // 80% of its lifetime
  signedIn.set(true);
}

/** Reloads, so that nothing the user saw stays in memory. */
export function forgetSession(): void {
  localStorage.removeItem(marker);
  location.reload();
}

export async function redeemLink(code: string): Promise<void> {
  const response = await fetch("/link", { method: "POST", headers: { "Holdfast-Browser": code } });
  if (!response.ok) return;
  localStorage.setItem(marker, (await response.json()).key);
  signedIn.set(true);
}

interface Options {
  method?: string;
  body?: unknown;
  /** A GET with a signal may last for long. */
  signal?: AbortSignal;
  idempotencyKey?: string;
}

/** Reads a stream of `holdfast ui` over a WebSocket, which is not one of the six connections that a browser allows. */
function fetchOverSocket(path: string, signal: AbortSignal): Promise<Response> {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const socket = new WebSocket(`ws://${location.host}/stream`);
    const close = () => socket.close();
    socket.binaryType = "arraybuffer";
    socket.onopen = () => socket.send(JSON.stringify({ key: localStorage.getItem(marker), path }));
    signal.addEventListener("abort", close);
    let complete = false;
    const body = new ReadableStream<Uint8Array>({
      cancel: close,
      start(stream) {
        socket.onmessage = ({ data }) => {
          if (data instanceof ArrayBuffer) stream.enqueue(new Uint8Array(data));
          else if (data) resolve(new Response(body, JSON.parse(data)));
          else {
            complete = true;
            stream.close();
          }
        };
        socket.onclose = () => {
          const error = new Error("The connection was lost.");
          signal.removeEventListener("abort", close);
          if (!complete) stream.error(error);
          reject(error);
        };
      },
    });
  });
}

async function send(url: string, { method, body, signal, idempotencyKey }: Options): Promise<Response> {
  const headers = new Headers({ "Holdfast-Browser": (proxied && localStorage.getItem(marker)) || "1" });
  const raw = body instanceof Blob;
  if (body !== undefined) headers.set("Content-Type", raw ? "application/octet-stream" : "application/json");
  if (idempotencyKey) headers.set("Idempotency-Key", idempotencyKey);
  const sent =
    proxied && signal && (method ?? "GET") === "GET"
      ? fetchOverSocket(url, signal)
      : fetch(url, { method, headers, signal, body: raw ? body : JSON.stringify(body) });
  const response = await sent.catch(() => {
    throw new ApiError(0, { detail: proxied ? "Cannot connect. Is holdfast ui still running?" : "Cannot reach the server." });
  });
  if (!response.ok) throw new ApiError(response.status, await response.json().catch(() => ({})));
  return response;
}

const refreshDue = () => !proxied && signedIn.value && Date.now() >= Number(localStorage.getItem(marker));

/** Tabs take turns, because reusing a refresh token ends the session. */
async function refresh(force: boolean): Promise<void> {
  await navigator.locks.request("refresh", async () => {
    try {
      if (force || refreshDue()) startSession(await (await send("/v1/auth/refresh", { method: "POST", body: {} })).json());
    } catch (error) {
      if ((error as ApiError).status === 401) forgetSession();
      throw error;
    }
  });
}

/** Only a read takes its namespace from the address. A change has that of its Action. */
export async function request(path: string, options: Options = {}): Promise<Response> {
  const named = new URL(path, location.origin).searchParams.get("namespace");
  const url = withQuery(path, { namespace: named ?? ((options.method ?? "GET") === "GET" ? param("namespace") : "") });
  if (refreshDue()) await refresh(false);
  try {
    return await send(url, options);
  } catch (error) {
    if (proxied || (error as ApiError).code !== "token_expired") throw error;
    await refresh(true);
    return send(url, options);
  }
}

/** A server removes the cookies even if it cannot end the session, and nobody else has its tokens. */
export async function signOut(): Promise<void> {
  const logOut = (via: typeof send) => via("/v1/auth/logout", { method: "POST" });
  if (!proxied)
    await logOut(request)
      .catch(() => logOut(send)) // the refresh may have failed first
      .catch((error: ApiError) => {
        if (!error.code) throw new Error(`You are still signed in. ${error.message}`);
      });
  forgetSession();
}

export const bodyOf = async <T>(response: Response): Promise<T> => (response.status === 204 ? (undefined as T) : response.json());

export async function call<T>(method: string, path: string, body?: unknown): Promise<T> {
  return bodyOf(await request(path, { method, body }));
}

export async function* chunks(response: Response): AsyncGenerator<Uint8Array> {
  const reader = response.body?.getReader();
  if (!reader) return;
  try {
    for (let next = await reader.read(); !next.done; next = await reader.read()) yield next.value;
  } finally {
    await reader.cancel();
  }
}

export async function download(path: string, name: string): Promise<void> {
  save(await (await request(path)).blob(), name);
}

export function save(blob: Blob, name: string): void {
  const url = URL.createObjectURL(new Blob([blob], { type: "application/octet-stream" }));
  Object.assign(document.createElement("a"), { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), 60_000);
}
