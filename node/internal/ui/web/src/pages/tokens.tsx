import { useCan, usePermissions } from "../access";
import { Card, Loaded, Page, Time } from "../components/basics";
import { Ask, showOnce } from "../components/dialog";
import { Table } from "../components/table";
import { count } from "../format";
import { useLive } from "../live";
import { change } from "../mfa";
import { useRoleField } from "./roles";

interface Token {
  id: string;
  name?: string;
  role: string;
  namespace?: string;
  expires_at?: string;
  uses_left?: number;
  rotation_due_at?: string;
  last_used_at?: string;
  restrictions?: { scopes?: string[] };
}

async function mint(path: string, body: object): Promise<void> {
  const { secret } = await change<{ secret: string }>("POST", path, body);
  showOnce("Copy the token", "It is not shown again.", secret);
}

export function Tokens() {
  const can = useCan();
  const fields = [
    { name: "name", label: "Name" },
    useRoleField("none"),
    { name: "ttl", label: "Lifetime", value: "720h", half: true },
    { name: "namespace", label: "Confine to namespace", value: usePermissions().data?.namespace, optional: true, half: true },
  ];
  return (
    <Page
      title="Tokens"
      note="Credentials for programs and joining nodes"
      actions={
        can("create-token") && (
          <Ask primary verb="Create token" title="New token" fields={fields} submit={(v) => mint("/v1/tokens", v)} />
        )
      }
    >
      <Card>
        <Loaded from={useLive<{ tokens: Token[] }>("/v1/tokens")}>
          {(d) => (
            <Table
              rows={d.tokens}
              id={(t) => t.id}
              empty="No tokens"
              columns={{
                Token: (t) => (
                  <>
                    <strong>{t.name ?? "unnamed"}</strong>
                    <small>{t.id}</small>
                  </>
                ),
                Role: (t) => (
                  <>
                    {t.role}
                    <small>
                      {t.uses_left === undefined ? t.restrictions?.scopes?.join(", ") : `${count(t.uses_left, "use")} left`}
                    </small>
                  </>
                ),
                Namespace: (t) => t.uses_left === undefined && (t.namespace ?? "all"),
                "Last used": (t) => <Time at={t.last_used_at} />,
                "Rotation due": (t) => <Time at={t.rotation_due_at} />,
                Expires: (t) => (t.expires_at ? <Time at={t.expires_at} /> : "never"),
              }}
              actions={(t) => (
                <>
                  {can("rotate-token") && t.uses_left === undefined && (
                    <Ask
                      verb="Rotate"
                      title={`Rotate ${t.name ?? t.id}?`}
                      fields={[{ name: "overlap", label: "The old secret works for", value: "1h" }]}
                      submit={(v) => mint(`/v1/tokens/${t.id}/rotate`, v)}
                    />
                  )}
                  {can("revoke-token") && (
                    <Ask
                      danger
                      verb="Revoke"
                      title={`Revoke ${t.name ?? t.id}?`}
                      text="It stops working at once. This cannot be undone."
                      submit={() => change("DELETE", `/v1/tokens/${t.id}`)}
                    />
                  )}
                </>
              )}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}
