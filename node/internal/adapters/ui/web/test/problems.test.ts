// The first page of a cluster whose S3 service, backups and leader fail.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { after, test } from "node:test";
import {
  addUser,
  admin,
  assertNoErrors,
  cluster,
  configure,
  inspect,
  kill,
  newPage,
  origin,
  see,
  shell,
  signIn,
  visit,
} from "./harness";

const keys = new Set<string>();

function listing(prefix: string): string {
  const listed = [...keys].filter((key) => key.startsWith(prefix));
  const modified = `<LastModified>${new Date().toISOString()}</LastModified>`;
  const entries = listed.map((key) => `<Contents><Key>${key}</Key>${modified}</Contents>`);
  return `<ListBucketResult>${entries.join("")}</ListBucketResult>`;
}

// It keeps only the objects' keys. An object that it did not list would count as lost.
const s3 = createServer((request, response) => {
  const { pathname, searchParams } = new URL(request.url ?? "", origin);
  request.resume().on("end", () => {
    const key = pathname.replace("/work/", "");
    if (request.method === "PUT") keys.add(key);
    if (request.method === "DELETE") keys.delete(key);
    response.setHeader("ETag", '"1"');
    response.setHeader("Last-Modified", new Date().toUTCString());
    response.end(searchParams.has("list-type") ? listing(searchParams.get("prefix") ?? "") : "");
  });
}).listen(0, "127.0.0.1");
await once(s3, "listening");
after(() => s3.close());

await addUser("olga", "operator");
await admin("PUT", "secrets/system.s3", { value: "not-a-real-key" });
const url = `http://127.0.0.1:${(s3.address() as AddressInfo).port}`;
await configure({ "storage.s3": { url, bucket: "work", region: "local", access_key: "id", secret: "system.s3" } });
await admin("POST", "tasks", shell("log", "head -c 300000 /dev/urandom"));
const page = await newPage();
await page.goto(`${origin}/ui/`);
await signIn(page, "olga");

test("files in S3 count as stored files", async () => {
  await see(page, /KiB in S3/, ".stat");
  await page.locator(".problems").waitFor({ state: "detached" });
});

test("hosts and workspaces show what they use, and a missing backup is mentioned", async () => {
  await see(page, "No backup of this cluster has ever been made");
  await see(page, /cores? of \d+ cores?\d.*reserved[\d.,]+ [MG]iB of [\d.]+ GiB.*reserved/, "tr");
  await inspect(page, "hosts in use");
  await admin("POST", "workspaces", { name: "dev", in_memory: true });
  await visit(page, "workspaces");
  await see(page, /dev.*cores? of .*[KM]iB of 512 MiB/, "tr");
  await inspect(page, "workspaces in use");
  await admin("DELETE", "workspaces/dev");
  await visit(page, "cluster");
});

test("problems come first, each with its next step", async () => {
  s3.close().closeAllConnections();
  await configure({ "backup.interval": "1h" });
  await kill(cluster.addrs[2]);
  await see(page, /S3 bucket.*connection refused.*Next: Check the S3 service/, ".problems li");
  await see(page, /Scheduled backups fail.*Next: /, ".problems li");
  await see(page, /is down.*holdfast nodes remove/, ".problems li");
  await see(page, /KiB.*The S3 bucket is failing/, ".stat");
  assert.match(await page.locator("main .card").first().innerText(), /^\d problems/);
  await inspect(page, "problems");
  await page.setViewportSize({ width: 390, height: 844 });
  await page.emulateMedia({ colorScheme: "dark" });
  await inspect(page, "problems on a phone");
  assertNoErrors(/status of (401|503)/);
});
