// `make screenshot` keeps this picture for the README.
import { test } from "node:test";
import { addUser, admin, assertNoErrors, configure, newPage, origin, screenshot, see, shell, signIn, visit } from "./harness";

const submit = (tasks: number, script: string) =>
  admin("POST", "jobs", { steps: [{ ...shell("work", script), array: `1-${tasks}` }] });

test("the cluster page of a busy cluster", async () => {
  await configure({ "rate_limit.general": 0 });
  await addUser("alice", "admin");
  await submit(5, "exec sleep 600");
  for (const tasks of [40, 25, 60, 35]) {
    const { id } = await submit(tasks, "sleep $((HOLDFAST_ARRAY_INDEX % 3 + 2))");
    await admin("GET", `jobs/${id}/wait`);
  }
  const page = await newPage();
  await page.setViewportSize({ width: 1360, height: 1000 });
  await page.goto(`${origin}/ui/`);
  await signIn(page, "alice");
  await visit(page, "");
  await see(page, /Running5 tasks.*Queue depth.*Nodes/, "main");
  await page.locator("canvas").first().waitFor();
  await screenshot(page, "dashboard");
  assertNoErrors();
});
