import { useCan, useMe } from "../access";
import { Badge, Card, Loaded, Page, Time } from "../components/basics";
import { Ask, Button } from "../components/dialog";
import type { Field, Values } from "../components/form";
import { Table } from "../components/table";
import { commaList } from "../format";
import { useLive } from "../live";
import { change, methodNames } from "../mfa";
import type { User } from "../types";
import { useRoleField } from "./roles";

export const newPassword: Field = {
  name: "password",
  label: "New password",
  type: "password",
  autoComplete: "new-password",
  hint: "At least 15 characters.",
};

const groupsField: Field = { name: "groups", label: "Groups", placeholder: "such as research, oncall", optional: true };

function Actions({ user: u, role }: { user: User; role: Field }) {
  const can = useCan();
  const path = `/v1/users/${encodeURIComponent(u.name)}`;
  const groups = u.groups?.join(", ") ?? "";
  const fields: Field[] = [
    ...(u.provider
      ? []
      : [
          { ...role, value: u.role },
          { ...groupsField, value: groups },
          { ...newPassword, optional: true, placeholder: "unchanged" },
        ]),
    { name: "state", label: "State", options: ["active", "disabled"], value: u.disabled ? "disabled" : "active", half: true },
    { name: "mfa", label: "Second factors", options: ["keep", "reset"], half: true },
  ];
  const save = (v: Values) =>
    change("PATCH", path, {
      role: v.role === u.role ? undefined : v.role,
      groups: u.provider || v.groups === groups ? undefined : commaList(v.groups),
      password: v.password || undefined,
      disabled: (v.state === "disabled") === u.disabled ? undefined : !u.disabled,
      reset_mfa: v.mfa === "reset",
    });
  return (
    <>
      {can("update-user") && u.locked && <Button run={() => change("PATCH", path, { unlock: true })}>Unlock</Button>}
      {can("update-user") && <Ask label="Edit" verb="Save" title={`Edit ${u.name}`} fields={fields} submit={save} />}
      {can("delete-user") && (
        <Ask
          danger
          verb="Delete"
          title={`Delete ${u.name}?`}
          text="Their sessions end. This cannot be undone."
          submit={() => change("DELETE", path)}
        />
      )}
    </>
  );
}

export function Users() {
  const list = useLive<{ users: User[] }>("/v1/users");
  const role = useRoleField("none");
  return (
    <Page
      title="Users"
      note="People who can sign in"
      actions={
        useCan()("create-user") && (
          <Ask
            primary
            verb="Create user"
            title="New user"
            fields={[{ name: "name", label: "Name" }, role, groupsField, newPassword]}
            submit={(v) => change("POST", "/v1/users", { ...v, groups: commaList(v.groups) })}
          />
        )
      }
    >
      <Card>
        <Loaded from={list}>
          {(d) => (
            <Table
              rows={d.users}
              id={(u) => u.name}
              empty="No users yet"
              hint="Give each person an account, and keep tokens for programs."
              columns={{
                User: (u) => (
                  <>
                    <strong>{u.name}</strong>
                    <small>{u.provider}</small>
                  </>
                ),
                State: (u) => <Badge of={u.disabled ? "disabled" : u.locked ? "locked" : "active"} />,
                Role: (u) => u.role,
                Groups: (u) => u.groups?.join(", "),
                MFA: (u) => u.mfa?.map((m) => methodNames[m]).join(", "),
                Created: (u) => <Time at={u.created_at} />,
              }}
              actions={(u) => <Actions user={u} role={role} />}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}

interface Session {
  id: string;
  user: string;
  method: string;
  source: string;
  user_agent?: string;
  created_at: string;
  expires_at: string;
  current: boolean;
}

export function Sessions() {
  const can = useCan();
  const me = useMe().data?.user?.name;
  return (
    <Page title="Sessions" note="Signed-in browsers, terminals and agents">
      <Card>
        <Loaded from={useLive<{ sessions: Session[] }>("/v1/sessions")}>
          {(d) => (
            <Table
              rows={d.sessions.toReversed()}
              id={(s) => s.id}
              empty="No sessions"
              hint="Tokens and the local socket need none."
              columns={{
                User: (s) => (
                  <>
                    <strong>{s.user}</strong> {s.current && <Badge of="current" />}
                  </>
                ),
                Method: (s) => s.method,
                Client: (s) => (
                  <>
                    {s.source}
                    <small class="clip" title={s.user_agent}>
                      {s.user_agent}
                    </small>
                  </>
                ),
                Started: (s) => <Time at={s.created_at} />,
                Expires: (s) => <Time at={s.expires_at} />,
              }}
              actions={(s) =>
                (s.user === me || can("revoke-any-session")) && (
                  <Ask
                    danger
                    verb="Revoke"
                    title={`End this session of ${s.user}?`}
                    text={s.current ? "You will be signed out." : "That client must sign in again."}
                    submit={() => change("DELETE", `/v1/sessions/${s.id}`)}
                  />
                )
              }
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}
