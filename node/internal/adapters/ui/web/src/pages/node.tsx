import { useCan } from "../access";
import { Badge, Card, Facts, Loaded, Notice, Page, Stat } from "../components/basics";
import { NodeUsage, useClusterUsage } from "../components/usage";
import { bytes, count, deviceName, labelList, number } from "../format";
import { useLive } from "../live";
import { href } from "../router";
import type { ClusterNode } from "../types";
import { awaitsDrain, Cordon, cores, Drain, NextDrain, Note, Share } from "./cluster";

export function NodePage({ id }: { id: string }) {
  const can = useCan();
  const node = useLive<ClusterNode & { abilities?: string[]; feature_level?: number }>(`/v1/nodes/${id}`);
  const host = useClusterUsage().hosts.get(node.data?.id ?? id);
  const name = node.data?.name ?? id;
  return (
    <Page
      title={name}
      note={
        <>
          <a href={href("cluster")}>Cluster</a> / {name} {node.data && <Badge of={node.data.state} />}
        </>
      }
      actions={
        node.data &&
        node.data.state !== "removed" && (
          <>
            {can("cordon-node") && <Cordon node={node.data} />}
            {can("drain-node") && <Drain node={node.data} />}
          </>
        )
      }
    >
      <Loaded from={node}>
        {(n) => (
          <>
            {n.no_tasks && <Notice>It runs no tasks: {n.no_tasks}</Notice>}
            {n.cordon && (
              <Notice>
                <Note verb="Cordoned" of={n.cordon} />
              </Notice>
            )}
            {awaitsDrain(n) && (
              <Notice>
                <NextDrain node={n} />
              </Notice>
            )}
            {n.drain && (
              <Notice>
                <Note verb="Drained" of={n.drain} />
              </Notice>
            )}
            {n.exit_waits_for && <Notice>It has not exited yet, because {n.exit_waits_for.text}.</Notice>}
            {n.low_disk && <Notice>It is low on disk space.</Notice>}
            {n.weaker && <Notice>Its isolation lacks {n.weaker.join(", ")}.</Notice>}
            <div class="stats">
              <Stat label="Running" value={count(n.running, "task")}>
                In all namespaces
              </Stat>
              {host?.cores !== undefined && (
                <Share label="CPU in use" used={1000 * host.cores} limit={host.cpu_limit_millis} format={cores} />
              )}
              {host && <Share label="Memory in use" used={host.memory_bytes} limit={host.memory_limit_bytes} format={bytes} />}
              <Share label="CPU reserved" used={n.used_cpu_millis} limit={n.cpu_millis} format={cores} />
              <Share label="Memory reserved" used={n.used_memory_bytes} limit={n.memory_bytes} format={bytes} />
              {Object.entries(n.devices ?? {}).map(([kind, units]) => (
                <Share
                  key={kind}
                  label={`${deviceName(kind)}s reserved`}
                  used={n.used_devices?.[kind] ?? 0}
                  limit={units}
                  format={number}
                />
              ))}
              {!!n.disk_bytes && (
                <Share label="Disk used" used={n.disk_bytes - (n.free_disk_bytes ?? 0)} limit={n.disk_bytes} format={bytes} />
              )}
            </div>
            {can("get-usage") && ["ready", "cordoned", "draining"].includes(n.state) && <NodeUsage node={n.id} />}
            <Card title="Details">
              <Facts
                of={{
                  ID: <code>{n.id}</code>,
                  Address: n.addr,
                  Role: <Badge of={n.role} />,
                  Version: n.version,
                  "Feature level": n.feature_level,
                  Labels: labelList(n.labels),
                  Abilities: n.abilities?.join(", "),
                }}
              />
            </Card>
          </>
        )}
      </Loaded>
    </Page>
  );
}
