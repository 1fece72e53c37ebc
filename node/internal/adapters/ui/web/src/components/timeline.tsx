import type { ComponentChildren as Children } from "preact";
import { duration } from "../format";
import { Name } from "../names";
import type { Task } from "../types";
import { Card } from "./basics";
import { outcome } from "./failure";

export interface Moment {
  at: string;
  title: Children;
  detail?: Children;
  kind?: "trouble" | "planned";
}

const clockTime = new Intl.DateTimeFormat(undefined, {
  month: "short",
  day: "2-digit",
  hour: "2-digit",
  minute: "2-digit",
  second: "2-digit",
  hourCycle: "h23",
});

/** Shows moments in the order of their times, and leaves out those that are false. */
export function Timeline({ moments, note }: { moments: (Moment | false | "" | undefined)[]; note?: Children }) {
  const ordered = moments.filter((m) => !!m).sort((a, b) => Date.parse(a.at) - Date.parse(b.at));
  return (
    <Card title="Timeline" note={note}>
      <ol class="moments">
        {ordered.map((m, i) => (
          <li key={i} class={m.kind}>
            <time class="muted" dateTime={m.at} title={new Date(m.at).toString()}>
              {clockTime.format(Date.parse(m.at))}
            </time>
            <span>
              <strong>{m.title}</strong> <span class="muted">{m.detail}</span>
            </span>
          </li>
        ))}
      </ol>
    </Card>
  );
}

export const between = (from: string, to: string) => duration((Date.parse(to) - Date.parse(from)) / 1000);

const endings: Record<string, string> = { succeeded: "Succeeded", failed: "Failed", cancelled: "Cancelled", expired: "Expired" };

export function TaskTimeline({ task: t }: { task: Task }) {
  const retried = t.attempt > 1;
  return (
    <Timeline
      note={!!t.earlier?.unlisted_before && `The times before attempt ${t.earlier.unlisted_before} are not kept.`}
      moments={[
        {
          at: t.submitted_at,
          title: "Submitted",
          detail: (
            <>
              by <Name of={t.owner} />
            </>
          ),
        },
        ...(t.earlier?.attempts ?? []).map(
          (a): Moment => ({
            at: a.started_at,
            title: `Attempt ${a.attempt} started`,
            detail: (
              <>
                on <Name of={a.node} />, and ended after {between(a.started_at, a.ended_at)}: {a.reason.replaceAll("_", " ")}
              </>
            ),
            kind: "trouble",
          }),
        ),
        t.started_at && {
          at: t.started_at,
          title: retried ? `Attempt ${t.attempt} started` : "Started",
          detail: (
            <>
              on <Name of={t.node ?? ""} />, {between(t.submitted_at, t.started_at)} after submission
            </>
          ),
          kind: t.state === "queued" ? "trouble" : undefined, // that attempt has ended
        },
        t.retry_at && { at: t.retry_at, title: `Attempt ${t.attempt + 1} is due`, detail: outcome(t), kind: "planned" },
        t.finished_at && {
          at: t.finished_at,
          title: endings[t.state],
          detail: `after ${between(t.started_at ?? t.submitted_at, t.finished_at)}: ${outcome(t)}`,
          kind: t.state === "failed" || t.state === "expired" ? "trouble" : undefined,
        },
      ]}
    />
  );
}
