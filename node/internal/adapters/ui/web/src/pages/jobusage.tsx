import { useEffect, useState } from "preact/hooks";
import { call } from "../api";
import { Badge, Card } from "../components/basics";
import { Table } from "../components/table";
import { between } from "../components/timeline";
import { bytes, count, duration, number, toSeconds } from "../format";
import { visible } from "../live";
import { Name } from "../names";
import { here, href } from "../router";
import { useStore } from "../store";
import type { Job } from "../types";

interface StepUsage {
  name: string;
  measured: number;
  median_seconds?: number;
  max_seconds?: number;
  median_memory_bytes?: number;
  max_memory_bytes?: number;
  memory_bytes: number;
  timeout?: string;
  out_of_memory?: number;
  timed_out?: number;
  suggested_memory_bytes?: number;
  suggested_timeout?: string;
  suggested_batch?: number;
  longest_task?: string;
  longest_name?: string;
}

interface SlowTask extends Record<"wait_seconds" | "setup_seconds" | "run_seconds" | "store_seconds", number> {
  id: string;
  name: string;
  state: string;
  node?: string;
  submitted_at: string;
}

interface Activity {
  tasks: number;
  transferring: number[];
  running: number[];
}

interface Timeline {
  from: string;
  to: string;
  waiting: number[];
  nodes: (Activity & { node?: string })[];
  steps?: (Activity & { name: string })[];
}

interface Usage {
  steps: StepUsage[];
  timeline: Timeline;
  slowest?: SlowTask[];
  partial?: boolean;
}

const leastPauseMs = 3000;
/** A server reads every task for this, so a large job is measured less often. */
const pauseFactor = 20;

/** A watch would repeat this read at every change, so it polls while the job runs. */
function useUsage({ id, finished_at }: Job): Usage | undefined {
  const [latest, setLatest] = useState<{ id: string; usage: Usage }>();
  const shown = useStore(visible);
  useEffect(() => {
    let timer = 0;
    let stopped = !shown;
    const read = async () => {
      const began = performance.now();
      const usage = await call<Usage>("GET", `/v1/jobs/${id}/usage?timeline=true`).catch(() => undefined);
      if (stopped) return;
      if (usage) setLatest({ id, usage });
      if (!finished_at) timer = window.setTimeout(read, Math.max(leastPauseMs, pauseFactor * (performance.now() - began)));
    };
    if (!stopped) read();
    return () => {
      stopped = true;
      clearTimeout(timer);
    };
  }, [id, finished_at, shown]);
  return latest?.id === id ? latest.usage : undefined;
}

function Suggestion({ of: s }: { of: StepUsage }) {
  const limits = [
    s.suggested_memory_bytes && `${bytes(s.suggested_memory_bytes)} of memory`,
    s.suggested_timeout && `a timeout of ${duration(toSeconds(s.suggested_timeout))}`,
    s.suggested_batch && `batches of ${s.suggested_batch}`,
  ];
  const causes = [
    s.out_of_memory && `${count(s.out_of_memory, "task")} ran out of memory`,
    s.timed_out && `${count(s.timed_out, "task")} timed out`,
  ];
  return (
    <>
      {limits.filter(Boolean).join(", ")}
      <small>{causes.filter(Boolean).join(", ")}</small>
    </>
  );
}

function Sizes({ steps, partial }: Usage) {
  const measured = steps.filter((s) => s.measured || s.out_of_memory || s.timed_out);
  if (!measured.length) return null;
  return (
    <Card title="Time and memory" note={partial ? "Of the successful tasks that could be read" : "Of the successful tasks"}>
      <Table
        rows={measured}
        empty="No task has ended"
        columns={{
          Step: (s) => s.name,
          "Median time": (s) => s.median_seconds && duration(s.median_seconds),
          Longest: (s) =>
            s.max_seconds && (
              <>
                {duration(s.max_seconds)}
                {s.longest_task && (
                  <small>
                    <a href={href(`tasks/${s.longest_task}`)}>{s.longest_name}</a>
                  </small>
                )}
              </>
            ),
          Timeout: (s) => s.timeout && duration(toSeconds(s.timeout)),
          "Median memory": (s) => s.median_memory_bytes && bytes(s.median_memory_bytes),
          Largest: (s) => s.max_memory_bytes && bytes(s.max_memory_bytes),
          Limit: (s) => bytes(s.memory_bytes),
          Suggested: (s) => (s.suggested_memory_bytes || s.suggested_timeout || s.suggested_batch) && <Suggestion of={s} />,
        }}
      />
    </Card>
  );
}

type Phases = Partial<Record<"waiting" | "transferring" | "running", number[]>>;

/** The height of each phase with those before it, in each interval. */
function stack(phases: Phases): { phase: string; heights: number[] }[] {
  let below: number[] = [];
  return Object.entries(phases).map(([phase, values]) => {
    below = values.map((v, i) => v + (below[i] ?? 0));
    return { phase, heights: below };
  });
}

const peakOf = (phases: Phases) => Math.ceil(Math.max(1, ...stack(phases).flatMap((layer) => layer.heights)) - 0.01);

function Lane({ phases, top }: { phases: Phases; top: number }) {
  const layers = stack(phases).reverse();
  return (
    <svg
      viewBox={`0 0 ${layers[0]?.heights.length} ${top}`}
      preserveAspectRatio="none"
      role="img"
      aria-label={`Up to ${count(peakOf(phases), "task")} at once`}
    >
      {layers.map(({ phase, heights }) => (
        <path key={phase} class={phase} d={`M0 ${top}${heights.map((h) => `V${top - h}h1`).join("")}V${top}z`} />
      ))}
    </svg>
  );
}

/** One task on the job's time axis. */
function Span({ task: t, from, to }: { task: SlowTask; from: string; to: string }) {
  const since = (time: string) => (Date.parse(time) - Date.parse(from)) / 1000;
  const parts: [string, string, number][] = [
    ["waiting", "waited", t.wait_seconds],
    ["transferring", "setup", t.setup_seconds],
    ["running", "ran", t.run_seconds],
    ["transferring", "storing", t.store_seconds],
  ];
  const startOf = (i: number) => parts.slice(0, i).reduce((sum, part) => sum + part[2], since(t.submitted_at));
  return (
    <svg class="span" viewBox={`0 0 ${since(to)} 1`} preserveAspectRatio="none" role="img">
      <title>{parts.map(([, what, seconds]) => `${what} ${duration(seconds)}`).join(", ")}</title>
      {parts.map(([phase, what, seconds], i) => (
        <path key={what} class={phase} d={`M${startOf(i)} 0v1h${seconds}v-1z`} />
      ))}
    </svg>
  );
}

const slowestShown = 5;

function Lanes({ timeline: { from, to, waiting, nodes, steps = [] }, slowest = [] }: Usage) {
  const phasesOf = ({ running, transferring }: Activity): Phases => ({ running, transferring });
  const top = Math.max(1, ...nodes.map((n) => peakOf(phasesOf(n))));
  if (!nodes.length && !waiting.some(Boolean)) return null;
  return (
    <Card title="Timeline" note="How many tasks were at each stage. Reused tasks are left out.">
      <div class="lanes">
        <span>
          Queue <small>up to {number(peakOf({ waiting }))}</small>
        </span>
        <Lane phases={{ waiting }} top={peakOf({ waiting })} />
        {steps.length > 0 && <h3>Steps</h3>}
        {steps.flatMap((s) => [
          <span key={`step ${s.name}`}>
            {s.name}
            <small>
              {count(s.tasks, "task")}, up to {number(peakOf(phasesOf(s)))} at once
            </small>
          </span>,
          <Lane key={`step lane ${s.name}`} phases={phasesOf(s)} top={peakOf(phasesOf(s))} />,
        ])}
        {slowest.length > 0 && (
          <h3>
            <a href={here({ sort: "time", cursor: "" })}>Slowest tasks</a>
          </h3>
        )}
        {slowest.slice(0, slowestShown).flatMap((t) => [
          <span key={t.id}>
            <a href={href(`tasks/${t.id}`)}>{t.name}</a> {t.state !== "succeeded" && <Badge of={t.state} />}
            <small>
              {duration(t.setup_seconds + t.run_seconds + t.store_seconds)}
              {t.node && (
                <>
                  {" "}
                  on <Name of={t.node} />
                </>
              )}
            </small>
          </span>,
          <Span key={`span ${t.id}`} task={t} from={from} to={to} />,
        ])}
        {nodes.length > 0 && <h3>Nodes</h3>}
        {nodes.flatMap((n) => [
          <span key={`name ${n.node}`}>
            {n.node ? <Name of={n.node} /> : "Other nodes"}
            <small>
              {count(n.tasks, "task")}, up to {number(peakOf(phasesOf(n)))} at once
            </small>
          </span>,
          <Lane key={`lane ${n.node}`} phases={phasesOf(n)} top={top} />,
        ])}
        <p class="muted">
          <span>Submitted</span>
          <span>
            <i class="waiting" /> waiting <i class="transferring" /> setup and transfers <i class="running" /> running
          </span>
          <span>{between(from, to)} later</span>
        </p>
      </div>
    </Card>
  );
}

export function JobUsage({ job }: { job: Job }) {
  const usage = useUsage(job);
  if (!usage) return null;
  return (
    <>
      <Sizes {...usage} />
      <Lanes {...usage} />
    </>
  );
}
