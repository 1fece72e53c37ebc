// An action keeps its namespace, its path and its object, whatever the user or another tab does meanwhile.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";
import type { Route } from "playwright-core";
import {
  addUser,
  admin,
  assertNoErrors,
  cluster,
  configure,
  dialogsClosed,
  fill,
  holdfast,
  newPage,
  origin,
  password,
  press,
  pressInRow,
  see,
  shell,
  signIn,
  visit,
} from "./harness";

await configure({ "rate_limit.general": 0 });
await addUser("alice", "admin");
for (const name of ["prod", "lab"]) await admin("POST", "namespaces", { name });
execFileSync("sh", ["-c", "tar -chf shell.tar /bin/sh $(ldd /bin/sh | grep -o '/[^ ]*') 2>/dev/null"], { cwd: cluster.home });

const lab = (...args: string[]) => holdfast("--namespace", "lab", ...args);
const post = (path: string, body: object) => admin("POST", `${path}?namespace=lab`, body);
const small = { resources: { cpu_millis: 50, memory_bytes: 64 << 20 } };

/** One object of each kind that has a name, with the page that lists it. */
const objects = [
  { page: "secrets", path: "secrets/a-secret", create: () => admin("PUT", "secrets/a-secret?namespace=lab", { value: "v" }) },
  { page: "workspaces", path: "workspaces/a-space", create: () => post("workspaces", { name: "a-space", spec: small }) },
  { page: "workspaces", path: "workspace-saves/a-save", create: () => lab("workspace", "save", "dev", "--name", "a-save") },
  { page: "templates", path: "templates/a-template", create: () => post("templates", { name: "a-template", spec: small }) },
  { page: "storage", path: "volumes/a-volume", create: () => post("volumes", { name: "a-volume" }) },
  { page: "images", path: "images/an-image:1", create: () => lab("image", "import", "shell.tar", "--name", "an-image:1") },
  {
    page: "schedules",
    path: "schedules/a-schedule",
    create: () => post("schedules", { name: "a-schedule", cron: "0 0 1 1 *", job: { steps: [shell("s", "true")] } }),
  },
  { page: "users", path: "users/a-user", create: () => addUser("a-user", "viewer") },
  { page: "namespaces", path: "namespaces/a-tenant", create: () => admin("POST", "namespaces", { name: "a-tenant" }) },
];

async function createHistory(): Promise<void> {
  await post("volumes", { name: "history" });
  for (const path of ["one", "two"]) await post("volumes/history/files", { op: "mkdir", path });
}

await post("workspaces", { name: "dev", spec: small });
lab("workspace", "exec", "dev", "--", "sh", "-c", "mkdir inbox; echo top >b.bin");
for (const o of objects) await o.create();
await createHistory();
await admin("POST", "roles", { name: "a-role", actions: ["list-tasks", "list-jobs"] });
await post("bindings", { subject: "user:a-user", role: "a-role" });
await configure({ "backup.keep": 5 });
const job = await post("jobs", { steps: [{ ...shell("nap", "sleep 600"), ...small }] });
const task = await post("tasks", { ...shell("nap", "sleep 600"), ...small });

const page = await newPage();
await page.goto(`${origin}/ui/`);
await signIn(page, "alice");
const other = await newPage(page);
await other.goto(`${origin}/ui/`);

const inLab = (path: string) => `${path}${path.includes("?") ? "&" : "?"}namespace=lab`;
const typeIn = (label: string, value: string, on = page) => on.locator("dialog").getByLabel(label, { exact: true }).fill(value);

test("every dialog names its namespace, and closes on Back without a change", { timeout: 300_000 }, async () => {
  const tenants = [
    ..."secrets workspaces templates storage images schedules schedules/a-schedule volumes/history".split(" "),
    ...["files", "processes", "previews", "saves"].map((tab) => `workspaces/dev?tab=${tab}`),
    `jobs/${job.id}`,
    `tasks/${task.id}`,
    `tasks/${(await admin<{ task: string }>("GET", inLab("workspaces/dev"))).task}`,
  ];
  const ofCluster = [
    ..."cluster backups grade alerts keys policy settings namespaces users roles sessions tokens account".split(" "),
    `nodes/${(await admin<{ leader: string }>("GET", "cluster")).leader}`,
  ];
  const changes: string[] = [];
  page.on("request", (r) => r.method() !== "GET" && !r.url().includes("/auth/refresh") && changes.push(r.url()));
  for (const path of [...tenants, ...ofCluster]) {
    await visit(page, "namespaces?namespace=prod");
    await visit(page, inLab(path));
    const buttons = page.locator("main button[aria-haspopup=dialog]");
    await buttons.first().waitFor();
    for (const name of new Set(await buttons.allInnerTexts())) {
      await buttons
        .filter({ hasText: new RegExp(`^${name}$`) })
        .first()
        .click();
      await see(page, tenants.includes(path) ? "In the namespace lab" : /./, "dialog");
      await page.goBack();
      await dialogsClosed(page);
      await page.goForward();
    }
  }
  assert.deepEqual(changes, []);
  assertNoErrors();
});

test("a dialog does not delete a namesake that another tab has created", { timeout: 300_000 }, async () => {
  for (const o of objects) {
    const name = o.path.split("/")[1] ?? "";
    await visit(page, inLab(o.page));
    await pressInRow(page, name, "Delete");
    await visit(other, inLab(o.page));
    await pressInRow(other, name, "Delete");
    await press(other, "Delete");
    await dialogsClosed(other);
    await o.create();
    await press(page, "Delete");
    await see(page, "has been deleted or replaced since", "dialog");
    await page.keyboard.press("Escape");
    await admin("DELETE", inLab(o.path)); // it is still there
    await o.create();
  }
  assertNoErrors(/409/);
});

test("no other dialog acts on a namesake either", { timeout: 400_000 }, async () => {
  /** The page, the row, and the buttons that open the dialog; then its fields, and the button that confirms. */
  type Dialog = [path: string, row: string | RegExp, opens: string[], values: Record<string, string>, verb: string];
  async function refused(path: string, create: () => unknown, dialogs: Dialog[]): Promise<void> {
    const tabs = [];
    for (const [shown, row, opens, values, verb] of dialogs) {
      const tab = await newPage(page);
      await tab.goto(`${origin}/ui/${inLab(shown)}`);
      for (const [i, name] of opens.entries()) await (row && !i ? pressInRow(tab, row, name) : press(tab, name));
      for (const [label, value] of Object.entries(values)) await typeIn(label, value, tab);
      await tab.locator("dialog").last().getByRole("button", { name: verb, exact: true }).waitFor();
      tabs.push({ tab, verb });
    }
    await admin("DELETE", inLab(path));
    await create();
    for (const { tab, verb } of tabs) {
      await press(tab, verb);
      await see(tab, /has been deleted (or replaced )?since/, "dialog [role=alert]");
      await tab.close();
    }
  }
  const again = (path: string, dialogs: Dialog[]) => refused(path, () => objects.find((o) => o.path === path)?.create(), dialogs);
  const name = { Name: "copy" };

  async function createBusy(): Promise<void> {
    await post("workspaces", { name: "busy", spec: small });
    lab("workspace", "exec", "busy", "--", "touch", "kept");
    await post("workspaces/busy/processes", { command: ["sleep", "600"] });
  }
  await createBusy();
  await refused("workspaces/busy", createBusy, [
    ["workspaces", /^busy/, ["Run"], { Command: "rm kept" }, "Run"],
    ["workspaces/busy?tab=saves", "", ["Stop"], {}, "Stop"],
    ["workspaces/busy?tab=saves", "", ["Fork"], name, "Fork"],
    ["workspaces/busy?tab=saves", "", ["Delete"], {}, "Delete"],
    ["workspaces/busy?tab=saves", "", ["Create save"], name, "Create save"],
  ]);
  await refused("workspaces/busy", createBusy, [
    ["workspaces/busy?tab=files", "", ["New directory"], name, "Create"],
    ["workspaces/busy?tab=files", "kept", ["Delete"], {}, "Delete"],
    ["workspaces/busy?tab=processes", "", ["Start process"], { Command: "rm kept" }, "Start process"],
    ["workspaces/busy?tab=processes", "sleep", ["End"], {}, "End"],
    ["workspaces/busy?tab=previews", "", ["Revoke all links"], {}, "Revoke all links"],
  ]);
  assert.equal(lab("workspace", "exec", "busy", "--", "ls"), "kept\n");
  await admin("DELETE", inLab("workspaces/busy"));

  await again("workspace-saves/a-save", [["workspaces", "a-save", ["Restore"], name, "Create workspace"]]);
  await again("templates/a-template", [["templates", "a-template", ["Use"], name, "Create workspace"]]);
  await again("namespaces/a-tenant", [["namespaces", "a-tenant", ["Set quota"], { Weight: "2" }, "Set quota"]]);
  await refused("volumes/history", createHistory, [["volumes/history", "Version 1", ["Restore"], {}, "Restore"]]);
  await assert.rejects(admin("GET", inLab("workspaces/copy")));

  const createRole = (action: string) => admin("POST", "roles", { name: "unused", actions: [action] });
  await createRole("list-tasks");
  await refused("roles/unused", () => createRole("list-jobs"), [["roles", "unused", ["Delete"], {}, "Delete"]]);

  await again("users/a-user", [
    ["users", "a-user", ["Edit"], { Groups: "admins" }, "Save"],
    ["users", "a-user", ["Disable"], {}, "Disable"],
  ]);
  async function createLeaver(): Promise<void> {
    await addUser("leaver", "submitter");
    const schedule = `job-${crypto.randomUUID()}`;
    await admin("POST", "schedules", { name: schedule, cron: "0 0 1 1 *", job: { steps: [shell("s", "true")] } });
    const { principal } = await admin<{ principal: string }>("GET", "auth/whoami");
    await admin("POST", "leftovers/transfer", { owner: principal, to: "user:leaver", kinds: ["schedule"], ids: [schedule] });
    await admin("PATCH", "users/leaver", { disabled: true });
  }
  await createLeaver();
  await refused("users/leaver", createLeaver, [
    ["users", "leaver", ["Leftovers", "Transfer to another user"], { "New owner": "alice" }, "Transfer"],
    ["users", "leaver", ["Leftovers"], {}, "Stop all"],
  ]);
  assertNoErrors(/status of 40[49]/);
});

test("a task's page does not stop a namesake of its workspace", async () => {
  const create = () => post("workspaces", { name: "twin", spec: small });
  await create();
  await visit(page, inLab(`tasks/${(await admin<{ task: string }>("GET", inLab("workspaces/twin"))).task}`));
  await press(page, "Stop workspace");
  await admin("DELETE", inLab("workspaces/twin"));
  await create();
  await press(page, "Stop");
  await see(page, "has been deleted or replaced since", "dialog");
  await admin("DELETE", inLab("workspaces/twin"));
  assertNoErrors(/409/);
});

test("an action that ends after the user has left reports a failure, and opens no page", async () => {
  async function forkAndLeave(name: string): Promise<void> {
    const events = new EventEmitter();
    const [begun, released] = [once(events, "begun"), once(events, "released")];
    const hold = async (route: Route) => {
      events.emit("begun");
      await released;
      await route.continue();
    };
    await page.route(/\/dev\/fork/, hold, { times: 1 });
    await visit(page, inLab("workspaces/dev?tab=details"));
    await press(page, "Fork");
    await typeIn("Name", name);
    await press(page, "Fork");
    await begun;
    await visit(page, inLab("workspaces"));
    await dialogsClosed(page);
    await Promise.all([page.waitForResponse(/\/dev\/fork/), events.emit("released")]);
  }
  await forkAndLeave("forked");
  await see(page, "forked", "td");
  await forkAndLeave("forked");
  await see(page, /Fork: .*forked/, ".messages");
  await page.goBack();
  await page.goBack();
  assert.equal(new URL(page.url()).pathname, "/ui/workspaces");
  assertNoErrors(/409/);
});

test("an upload keeps its directory and namespace after the user has left", async () => {
  const events = new EventEmitter();
  const [begun, released] = [once(events, "begun"), once(events, "released")];
  await page.route(/\/files\?.*a\.bin/, async (route) => {
    events.emit("begun");
    await released;
    await route.continue();
  });
  await visit(page, inLab("workspaces/dev?tab=files&path=inbox"));
  await press(page, "Upload");
  await see(page, "Upload to /work/inbox of dev", "dialog");
  const files = ["a.bin", "b.bin"].map((name) => ({ name, mimeType: "text/plain", buffer: Buffer.from(`${name}\n`) }));
  await page.locator("dialog input[type=file]").setInputFiles(files);
  await press(page, "Upload");
  await begun;
  await visit(page, "tasks?namespace=prod");
  await dialogsClosed(page);
  events.emit("released");
  await see(page, "The upload to /work/inbox of dev is complete", ".messages");
  assert.equal(lab("workspace", "exec", "dev", "--", "cat", "b.bin", "inbox/a.bin", "inbox/b.bin"), "top\na.bin\nb.bin\n");
  assertNoErrors();
});

test("a form keeps what another tab has changed, or shows the conflict", { timeout: 300_000 }, async () => {
  async function race(
    path: string,
    open: (tab: typeof page) => Promise<void>,
    theirs: [string, string],
    mine: [string, string],
    verb: string,
  ) {
    for (const tab of [page, other]) {
      await visit(tab, inLab(path));
      await open(tab);
    }
    await typeIn(...theirs, other);
    await press(other, verb);
    await dialogsClosed(other);
    await typeIn(...mine);
    await press(page, verb);
    if (theirs[0] !== mine[0] || theirs[1] === mine[1]) return dialogsClosed(page);
    await see(page, `${mine[0]} has become "${theirs[1]}"`, "dialog");
    assert.equal(await page.locator("dialog").getByLabel(mine[0], { exact: true }).inputValue(), mine[1]);
  }
  await race("backups", (tab) => press(tab, "Set schedule"), ["Interval", "96h"], ["Backups to keep", "9"], "Save");
  const { settings } = await admin<{ settings: { name: string; value: unknown }[] }>("GET", "settings");
  assert.match(["backup.interval", "backup.keep"].map((n) => settings.find((s) => s.name === n)?.value).join(), /^96h.*,9$/);
  await configure({ "backup.interval": "0s" });

  const quota = (tab: typeof page) => pressInRow(tab, "a-tenant", "Set quota");
  await race("namespaces", quota, ["Queued tasks", "7"], ["Weight", "3"], "Set quota");
  const now = (
    await admin<{ namespaces: { name: string; quota: Record<string, number> }[] }>("GET", "namespaces")
  ).namespaces.find((n) => n.name === "a-tenant")?.quota;
  assert.deepEqual([now?.queued_tasks, now?.weight], [7, 3]);
  await see(page, /a-tenant.*of 7/, "tr");
  await race("namespaces", quota, ["Weight", "4"], ["Weight", "4"], "Set quota");
  await race("namespaces", quota, ["Queued tasks", "8"], ["Queued tasks", "9"], "Set quota");
  await race(
    "roles",
    (tab) => pressInRow(tab, "a-role", "Edit"),
    ["Actions", "list-tasks"],
    ["Actions", "list-tasks list-jobs get-job"],
    "Save",
  );
  await race("users", (tab) => pressInRow(tab, "a-user", "Edit"), ["Groups", "one"], ["Groups", "two"], "Save");
  await see(other, /a-user.*one/, "tr");
  await race("users", (tab) => pressInRow(tab, "a-user", "Edit"), ["Groups", ""], ["New password", `${password} again`], "Save");
  await see(page, "The password of a-user was changed", ".messages");
  const { users } = await admin<{ users: { name: string; groups?: string[] }[] }>("GET", "users");
  assert.equal(users.find((u) => u.name === "a-user")?.groups, undefined);

  await visit(page, inLab("secrets"));
  await pressInRow(page, "a-secret", "Replace");
  await admin("DELETE", inLab("secrets/a-secret"));
  await fill(page, { Value: "new" }, "Replace");
  await see(page, "has been deleted or replaced since", "dialog");
  assert.deepEqual((await admin<{ secrets: object[] }>("GET", inLab("secrets"))).secrets, []);
  assertNoErrors(/409/);
});

test("a token is confined as its form says, and a retry leaves one", async () => {
  const named = async (name: string) =>
    (await admin<{ tokens: { name?: string; namespace?: string }[] }>("GET", "tokens")).tokens.filter((t) => t.name === name);
  const older = { name: "everywhere", role: "viewer", namespace: "default" }; // her own, and unused, but not of this form
  await page.request.post(`${origin}/v1/tokens`, { data: older, headers: { "Holdfast-Browser": "1" }, ignoreHTTPSErrors: true });
  await visit(page, inLab("tokens"));
  await press(page, "Create token");
  await typeIn("Name", "everywhere");
  await typeIn("Confine to namespace", "");
  let lost = false;
  await page.route("**/v1/tokens", async (route) => {
    if (lost || route.request().method() !== "POST") return route.continue();
    lost = true;
    const data = route.request().postDataJSON();
    await page.request.post(`${origin}/v1/tokens`, { data, headers: { "Holdfast-Browser": "1" }, ignoreHTTPSErrors: true });
    await admin("POST", "tokens", { ...data, namespace: "prod" }); // somebody else's, which must stay
    await route.abort();
  });
  await press(page, "Create token");
  await see(page, "Cannot reach the server", "dialog");
  await press(page, "Create token");
  await see(page, "Copy the token", "dialog");
  await visit(page, inLab("account"));
  await press(page, "Done"); // a secret outlasts navigation
  assert.deepEqual((await named("everywhere")).map((t) => t.namespace).sort(), ["default", "prod", undefined]);
  await see(page, "An earlier try had created the token", ".messages");
  await press(page, "Create token");
  await typeIn("Name", "mine");
  await press(page, "Create token");
  await press(page, "Done");
  assert.deepEqual(
    (await named("mine")).map((t) => t.namespace),
    ["lab"],
  );
  assertNoErrors(/ERR_FAILED/);
});

test("a retry finds the lost token in a namespace other than the page's", async () => {
  const create = (data: object) =>
    page.request.post(`${origin}/v1/tokens`, { data, headers: { "Holdfast-Browser": "1" }, ignoreHTTPSErrors: true });
  const older = await (await create({ name: "deploy", role: "viewer", namespace: "prod" })).json();
  await visit(page, inLab("tokens"));
  await press(page, "Create token");
  await typeIn("Name", "deploy");
  await typeIn("Confine to namespace", "prod");
  let lost = "";
  await page.route("**/v1/tokens?namespace=prod", async (route) => {
    if (lost || route.request().method() !== "POST") return route.continue();
    lost = (await (await create(route.request().postDataJSON())).json()).id;
    await route.abort();
  });
  await press(page, "Create token");
  await see(page, "Cannot reach the server", "dialog");
  await press(page, "Create token");
  await press(page, "Done");
  const { tokens } = await admin<{ tokens: { id: string; name?: string }[] }>("GET", "tokens");
  const ids = tokens.filter((t) => t.name === "deploy").map((t) => t.id);
  assert.deepEqual([ids.length, ids.includes(older.id), ids.includes(lost)], [2, true, false]);
  assertNoErrors(/ERR_FAILED/);
});
