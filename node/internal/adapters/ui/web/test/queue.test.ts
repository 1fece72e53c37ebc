import assert from "node:assert/strict";
import { test } from "node:test";
import { addUser, admin, assertNoErrors, configure, inspect, newPage, origin, see, shell, signIn, visit } from "./harness";

await configure({ "rate_limit.general": 0 });
await addUser("alice", "operator");
const page = await newPage();
await page.goto(`${origin}/ui/`);
await signIn(page, "alice");

test("a job names its slowest task, and lists find it by its key", async () => {
  const items = ["heart", "kidney", "liver", "lung", "skin"].map((sample) => ({ values: { SAMPLE: sample } }));
  const align = shell("align", "case $HOLDFAST_ROW_SAMPLE in liver) sleep 6 ;; skin) exit 3 ;; *) sleep 1 ;; esac");
  const { id } = await admin("POST", "jobs", {
    steps: [
      { ...align, items, key: ["sample"], max_parallel: 3 },
      { ...shell("report", "sleep 1"), after_any: ["align"] },
    ],
  });
  await admin("GET", `jobs/${id}/wait`);
  await visit(page, `jobs/${id}?sort=time`);
  await see(page, /Stepsalign5 tasks.*report.*Slowest tasks.*align\[liver\]/, ".lanes");
  await see(page, /^t\d+ align\[liver\]/, "tr:first-child");
  await page.setViewportSize({ width: 1360, height: 2000 });
  await inspect(page, "job-timeline");
  await page.setViewportSize({ width: 1360, height: 1000 });
  await visit(page, `jobs/${id}?state=failed`);
  await see(page, /^t\d+ align\[skin\]/, "tr:only-child");
  await visit(page, "tasks?search=Kidn");
  await see(page, "align[kidney]", "tr:only-child");
  assertNoErrors();
});

test("outputs whose names differ in a Latin-1 byte stay apart", async () => {
  const script = String.raw`echo acute >"$(printf 'caf\351')"; echo grave >"$(printf 'caf\350')"; echo plain >'caf\xe9'`;
  const { id } = await admin("POST", "tasks", { ...shell("names", script), outputs: ["."] });
  await admin("GET", `tasks/${id}/wait`);
  await visit(page, `outputs/${id}`);
  for (const [name, content] of Object.entries({ "caf\\xe9": "acute", "caf\\xe8": "grave", "caf\\x5cxe9": "plain" })) {
    await page.locator("tr", { hasText: name }).getByRole("button", { name: "View" }).click();
    await see(page, content, "dialog");
    await page.keyboard.press("Escape");
  }
  assertNoErrors();
});

test("lists say why a task waits", async () => {
  const { id } = await admin("POST", "tasks", { ...shell("impossible", "true"), constraints: [{ key: "moon", op: "exists" }] });
  for (const list of ["tasks", "queue"]) {
    await visit(page, list);
    await see(page, /impossible.*no node fits.*moon/, "tr");
    await inspect(page, `${list}-reason`);
  }
  assert.doesNotMatch(await page.innerText("main"), /Not listed/);
  await admin("POST", `tasks/${id}/cancel`);
  assertNoErrors();
});

test("a reason counts in CPUs", async () => {
  const { id } = await admin("POST", "tasks", { ...shell("huge", "true"), resources: { cpu_millis: 200_500 } });
  await visit(page, "queue");
  await see(page, /huge.* only [\d.]+ CPUs, the task wants 200\.5/, "tr");
  await admin("POST", `tasks/${id}/cancel`);
  assertNoErrors();
});

test("the queue of a full cluster, for an operator and a tenant", async () => {
  const submit = (namespace: string, cpus: number, tasks: number, preemptible = false) => {
    const resources = { cpu_millis: 1000 * cpus, memory_bytes: (preemptible ? 160 : 512) << 20 };
    return admin("POST", `jobs?namespace=${namespace}`, {
      steps: [{ ...shell("work", "exec sleep 600"), array: `1-${tasks}`, resources, preemptible }],
    });
  };
  await visit(page, "queue");
  await see(page, "Nothing runs or waits");
  await admin("POST", "namespaces", { name: "sweeps", quota: { cpu_millis: 4000, borrow: true } });
  await admin("POST", "namespaces", { name: "genomics", quota: { cpu_millis: 9000, weight: 2 } });
  const sweep = await submit("sweeps", 1, 5000, true);
  await see(page, /sweeps2424 preemptible4,976.*100%.*4 cores20 cores/, "tr");
  await see(page, /No task of this namespace waits.*Not listed: 4,976 waiting tasks/, "main");
  await submit("genomics", 3, 40);
  await submit("default", 2, 2);
  await see(page, /genomics337.*38%/, "tr");
  await see(page, /sweeps1111 preemptible.*4 cores7 cores/, "tr");
  await page
    .getByRole("img", { name: /genomics: \d cores for .*sweeps: .* preemptible task/ })
    .first()
    .waitFor();
  await inspect(page, "queue");
  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize({ width: 375, height: 2400 });
  await inspect(page, "phone-queue");
  await visit(page, `jobs/${sweep.id}?namespace=sweeps`);
  await see(page, /\d+ times, .* lost/, "tr");

  await addUser("bob", "none");
  await admin("POST", "bindings", { subject: "user:bob", role: "viewer", namespace: "genomics" });
  const tenant = await newPage();
  await tenant.goto(`${origin}/ui/queue?namespace=genomics`);
  await signIn(tenant, "bob");
  await see(tenant, /Other namespaces1311 preemptible/, "tr");
  assert.doesNotMatch(await tenant.innerText("main"), /sweeps|each node/);
  await inspect(tenant, "queue-tenant");
  assertNoErrors();
});
