import { useMemo, useRef } from "preact/hooks";
import { useCan } from "../access";
import { bytes, count, number } from "../format";
import { useLive } from "../live";
import { href, withQuery } from "../router";
import { Card, Loaded, Meter } from "./basics";
import { Plot } from "./plot";
import { Table } from "./table";

interface Sample {
  task: string;
  attempt: number;
  name?: string;
  at: string;
  cpu_seconds: number;
  memory_bytes: number;
  cpu_limit_millis: number;
  memory_limit_bytes: number;
  /** Since the previous sample. */
  cores?: number;
}

const keptSamples = 300;

/** The samples of each running attempt since the page was opened. */
function useSamples(node: string, task?: string) {
  const { data, error } = useLive<{ tasks: Sample[] }>(withQuery("/v1/usage", { node, task }));
  const history = useRef(new Map<string, Sample[]>());
  const series = useMemo(() => {
    const next = new Map<string, Sample[]>();
    for (const now of data?.tasks ?? []) {
      const key = `${now.task} ${now.attempt}`;
      const earlier = history.current.get(key) ?? [];
      const last = earlier.at(-1);
      const seconds = last ? (Date.parse(now.at) - Date.parse(last.at)) / 1000 : Infinity;
      const cores = last && (now.cpu_seconds - last.cpu_seconds) / seconds;
      // Over less time, the periods of the CPU quota distort the rate.
      next.set(key, seconds < 0.5 ? earlier : [...earlier.slice(1 - keptSamples), { ...now, cores }]);
    }
    history.current = next;
    return data && [...next.values()];
  }, [data]);
  return { data: series, error };
}

const cpu = (s?: Sample) =>
  s?.cores !== undefined && <Meter used={s.cores} limit={s.cpu_limit_millis / 1000} format={(n) => count(n, "core")} />;

const memory = (s?: Sample) => s && <Meter used={s.memory_bytes} limit={s.memory_limit_bytes} format={bytes} />;

function Plots({ id, node }: { id: string; node: string }) {
  return (
    <Loaded from={useSamples(node, id)}>
      {([samples = []]) => (
        <div class="columns">
          <Card title="CPU now" actions={cpu(samples.at(-1))}>
            <Plot
              times={samples.slice(1).map((s) => s.at)}
              series={{ Cores: samples.slice(1).map((s) => s.cores) }}
              format={number}
              top={(samples.at(-1)?.cpu_limit_millis ?? 0) / 1000}
            />
          </Card>
          <Card title="Memory now" actions={memory(samples.at(-1))}>
            <Plot
              times={samples.map((s) => s.at)}
              series={{ Memory: samples.map((s) => s.memory_bytes) }}
              format={bytes}
              top={samples.at(-1)?.memory_limit_bytes}
              units={{ resolution: 1, binary: true }}
            />
          </Card>
        </div>
      )}
    </Loaded>
  );
}

/** Shows nothing unless the task runs. */
export function LiveUsage({ task: { id, node, state } }: { task: { id: string; node?: string; state: string } }) {
  return useCan()("get-usage") && state === "running" && node ? <Plots id={id} node={node} /> : null;
}

export function NodeUsage({ node }: { node: string }) {
  return (
    <Card title="Running tasks" note="Of this namespace, with what they use now">
      <Loaded from={useSamples(node)}>
        {(series) => (
          <Table
            rows={series.flatMap((samples) => samples.slice(-1))}
            id={(s) => s.task}
            empty="No task of this namespace runs here"
            columns={{
              Task: (s) => (
                <a class="clip" href={href(`tasks/${s.task}`)}>
                  <span class="id">{s.task}</span> {s.name}
                </a>
              ),
              CPU: cpu,
              Memory: memory,
            }}
          />
        )}
      </Loaded>
    </Card>
  );
}
