import { useCan } from "../access";
import { Card, Elapsed, Loaded, Meter, Page, Stat } from "../components/basics";
import { Table } from "../components/table";
import { bytes, count, deviceColumns, deviceKinds, deviceList, number } from "../format";
import { useLive } from "../live";
import { Name } from "../names";
import { href } from "../router";
import type { Devices, Task } from "../types";
import { cores } from "./cluster";
import { stateAndReason, taskLink } from "./tasks";

interface Amount {
  cpu_millis: number;
  memory_bytes: number;
  devices?: Devices;
}

interface Load {
  running: number;
  preemptible: number;
  waiting: number;
  waiting_since?: string;
  reserved: Amount;
  share: number;
}

interface Namespace extends Load {
  name: string;
  delayed: number;
  weight: number;
  quota: Amount;
  borrowed: Amount;
  users: (Load & { owner: string })[];
}

interface QueueNode {
  id: string;
  name?: string;
  capacity: Amount;
  closed?: boolean;
  kept?: boolean;
  parts: { namespace?: string; preemptible?: boolean; running: number; reserved: Amount }[];
}

interface QueueView {
  capacity: Amount;
  total: Load;
  namespaces: Namespace[];
  others: Load;
  nodes?: QueueNode[];
}

/** A namespace, one of its users, or without a name all others. */
type Row = Load & Partial<Namespace> & { owner?: string };

const colours = 8; // see queue.css

/** The largest namespaces get the colours. They go by name, so that they stay while shares change. */
const colouredNames = (q: QueueView) =>
  q.namespaces
    .slice(0, colours)
    .map((n) => n.name)
    .sort();

const paintOf = (names: string[], name = "") => (names.includes(name) ? `paint paint-${names.indexOf(name)}` : "paint");

const amount = (a?: Amount) =>
  [a?.cpu_millis && cores(a.cpu_millis), a?.memory_bytes && bytes(a.memory_bytes), deviceList(a?.devices)]
    .filter(Boolean)
    .join(", ");

const percent = (share: number) => `${Math.round(100 * share)}%`;

function Who({ row: { name, owner }, names }: { row: Row; names: string[] }) {
  if (owner !== undefined)
    return (
      <a class="queue-user" href={href("tasks", { namespace: name, owner })}>
        <Name of={owner} />
      </a>
    );
  return (
    <strong>
      <i class={`swatch ${paintOf(names, name)}`} />
      {name ?? "Other namespaces"}
    </strong>
  );
}

function Shares({ queue }: { queue: QueueView }) {
  const rows = queue.namespaces.flatMap((n): Row[] => [n, ...n.users.map((u) => ({ ...u, name: n.name }))]);
  if (queue.others.running + queue.others.waiting > 0) rows.push(queue.others);
  const names = colouredNames(queue);
  return (
    <Card
      title="Namespaces and users"
      note="A share is the largest part that is reserved of the cluster's CPUs, memory or devices."
    >
      <Table
        rows={rows}
        id={(r) => `${r.name} ${r.owner}`}
        empty="Nothing runs or waits"
        columns={{
          Who: (r) => <Who row={r} names={names} />,
          Running: (r) =>
            r.running > 0 && (
              <>
                {number(r.running)}
                {r.preemptible > 0 && <small>{number(r.preemptible)} preemptible</small>}
              </>
            ),
          Waiting: (r) =>
            (r.waiting || r.delayed) && (
              <>
                {number(r.waiting)}
                {!!r.delayed && <small>and {number(r.delayed)} delayed</small>}
              </>
            ),
          "Longest wait": (r) => <Elapsed from={r.waiting_since} />,
          Share: (r) => (
            <>
              {percent(r.share)}
              {(r.weight ?? 1) > 1 && <small>weight {r.weight}</small>}
            </>
          ),
          Reserved: (r) => amount(r.reserved),
          Quota: (r) => amount(r.quota),
          Borrowed: (r) => amount(r.borrowed),
        }}
      />
    </Card>
  );
}

interface FillProps {
  node: QueueNode;
  names: string[];
  of: (a: Amount) => number;
  format: (n: number) => string;
}

function Fill({ node, names, of, format }: FillProps) {
  const parts = node.parts
    .filter((p) => of(p.reserved) > 0)
    .map((p) => ({
      ...p,
      text: `${p.namespace ?? "others"}: ${format(of(p.reserved))} for ${count(p.running, p.preemptible ? "preemptible task" : "task")}`,
    }));
  return (
    <div>
      <div class="fill" role="img" aria-label={parts.map((p) => p.text).join("; ") || "Idle"}>
        {parts.map((p) => (
          <i
            key={p.text}
            title={p.text}
            class={paintOf(names, p.namespace) + (p.preemptible ? " preemptible" : "")}
            style={{ width: `${(100 * of(p.reserved)) / of(node.capacity)}%` }}
          />
        ))}
      </div>
      <small>
        {format(parts.reduce((sum, p) => sum + of(p.reserved), 0))} of {format(of(node.capacity))}
      </small>
    </div>
  );
}

function Nodes({ nodes, names }: { nodes: QueueNode[]; names: string[] }) {
  const column = (of: FillProps["of"], format: FillProps["format"]) => (node: QueueNode) =>
    of(node.capacity) > 0 && <Fill node={node} names={names} of={of} format={format} />;
  const hasOthers = nodes.some((n) => n.parts.some((p) => !names.includes(p.namespace ?? "")));
  return (
    <Card title="What fills each node" note="Reservations. Workspaces reserve next to nothing, and use what tasks leave.">
      <p class="fill-legend small">
        {(hasOthers ? [...names, ""] : names).map((name) => (
          <span key={name}>
            <i class={`swatch ${paintOf(names, name)}`} />
            {name || "others"}
          </span>
        ))}
        <span>
          <i class="swatch paint preemptible" />
          preemptible
        </span>
      </p>
      <Table
        rows={nodes}
        id={(n) => n.id}
        empty="No node takes tasks"
        columns={{
          Node: (n) => (
            <>
              <a href={href(`nodes/${n.id}`)}>{n.name ?? n.id}</a>
              {n.closed && <small>takes no new tasks</small>}
              {n.kept && <small>kept for a waiting task</small>}
            </>
          ),
          CPU: column((a) => a.cpu_millis, cores),
          Memory: column((a) => a.memory_bytes, bytes),
          ...deviceColumns(deviceKinds(nodes.map((n) => n.capacity.devices)), "s", (kind) =>
            column((a) => a.devices?.[kind] ?? 0, number),
          ),
        }}
      />
    </Card>
  );
}

function Unlisted({ queue, listed }: { queue: QueueView; listed: number }) {
  const queued = queue.namespaces.reduce((sum, n) => sum + n.delayed, queue.total.waiting);
  if (queued <= listed) return null;
  return (
    <p>
      Not listed: {count(queued - listed, "waiting task")}. They are newer, in other namespaces, or yet to be created by their
      array. <a href={href("tasks", { state: "queued" })}>All queued tasks</a>
    </p>
  );
}

function OldestWaiting({ queue }: { queue: QueueView }) {
  const list = useLive<{ tasks: Task[] }>(useCan()("list-tasks") && "/v1/tasks?state=queued&waiting=true&spec=true&limit=10");
  if (!list.error && (!list.data || list.data.tasks.length + queue.total.waiting === 0)) return null;
  return (
    <Card title="Why tasks wait" note="The ten oldest queued tasks of the selected namespace.">
      <Loaded from={list}>
        {(d) => (
          <>
            <Table
              rows={d.tasks}
              id={(t) => t.id}
              empty="No task of this namespace waits"
              columns={{
                Task: taskLink,
                State: stateAndReason,
                Owner: (t) => <Name of={t.owner} />,
                Age: (t) => <Elapsed from={t.submitted_at} />,
              }}
            />
            <Unlisted queue={queue} listed={d.tasks.length} />
          </>
        )}
      </Loaded>
    </Card>
  );
}

export function Queue() {
  return (
    <Page title="Queue" note="Who runs and who waits">
      <Loaded from={useLive<QueueView>("/v1/queue?nodes=true")}>
        {(q) => (
          <>
            <div class="stats">
              <Stat label="Running" value={number(q.total.running)}>
                {number(q.total.preemptible)} preemptible
              </Stat>
              <Stat label="Waiting" value={number(q.total.waiting)}>
                {q.total.waiting_since && (
                  <>
                    the longest for <Elapsed from={q.total.waiting_since} />
                  </>
                )}
              </Stat>
              <Stat label="CPU reserved" value={percent(q.total.reserved.cpu_millis / Math.max(1, q.capacity.cpu_millis))}>
                <Meter used={q.total.reserved.cpu_millis} limit={q.capacity.cpu_millis} format={cores} />
              </Stat>
              <Stat label="Memory reserved" value={percent(q.total.reserved.memory_bytes / Math.max(1, q.capacity.memory_bytes))}>
                <Meter used={q.total.reserved.memory_bytes} limit={q.capacity.memory_bytes} format={bytes} />
              </Stat>
            </div>
            <Shares queue={q} />
            <OldestWaiting queue={q} />
            {q.nodes && <Nodes nodes={q.nodes} names={colouredNames(q)} />}
          </>
        )}
      </Loaded>
    </Page>
  );
}
