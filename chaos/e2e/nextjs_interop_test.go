//go:build interop

//interop:apt chromium iproute2

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast/chaos/cluster"
	"holdfast/client"
)

// nextApp writes a page whose form submits itself to a Server Action. A second action
// then stores what the page shows.
const nextApp = `mkdir app
echo '{"private": true}' >package.json
echo 'export default function Layout({ children }) { return <html><body>{children}</body></html> }' >app/layout.js
cat >app/actions.js <<'END'
"use server";
import { writeFile } from "node:fs/promises";
export async function greet(_, form) { return "hello " + form.get("name") }
export async function store(text) { await writeFile("/work/shown", text) }
END
cat >app/page.js <<'END'
"use client";
import { useActionState, useEffect } from "react";
import { greet, store } from "./actions";
export default function Page() {
  const [greeting, action] = useActionState(greet, "");
  useEffect(() => {
    const form = document.forms[0];
    if (greeting) return void store(document.querySelector("p").textContent);
    form.elements.name.value = top === self ? "tab" : "frame";
    form.requestSubmit();
  }, [greeting]);
  return <form action={action}><input name="name" /><p>{greeting}</p></form>;
}
END`

// keepOpen shows an address in Chromium until the test ends, and returns the path of its log.
func keepOpen(t *testing.T, n *cluster.Node, address string) string {
	dir := scratch(t)
	log, err := os.Create(dir + "/log")
	loginOK(t, err)
	defer log.Close()
	cmd := exec.Command("chromium", "--headless", "--no-sandbox", "--disable-gpu", "--user-data-dir="+dir, "--ignore-certificate-errors", "--enable-logging=stderr",
		"--no-proxy-server", "--no-first-run", "--disable-background-networking", "--disable-component-update",
		"--host-resolver-rules=MAP *.preview.test "+n.Addr+", MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", address)
	cmd.Stderr, cmd.SysProcAttr = log, &syscall.SysProcAttr{Setpgid: true}
	loginOK(t, cmd.Start())
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
	})
	return log.Name()
}

// TestInteropNextForm submits a form to Next.js's development server through a preview.
func TestInteropNextForm(t *testing.T) {
	packages := os.Getenv("HOLDFAST_TEST_NEXT")
	if packages == "" {
		packages = scratch(t)
		command(t, "sh", "-ec", `cp testdata/nextjs/package*.json "$0"; cd "$0"; npm ci --ignore-scripts --no-audit --no-fund`, packages)
		t.Setenv("HOLDFAST_TEST_NEXT", packages)
	}
	if repeatedInIsolation(t) {
		return
	}
	ctx := bounded(t)
	c := start(t, ctx, cluster.Options{Nodes: 1, Env: []string{calm, "HOLDFAST_SANDBOX_PATHS=" + packages}})
	admin := newPerson(t, ctx, c, "HOLDFAST_TOKEN="+c.AdminToken)
	admin.run("", "settings", "set", "previews.domain", "preview.test")
	admin.run("", "workspace", "create", "site", "--memory", "3GiB", "--cpus", "2", "--env", "NEXT_TELEMETRY_DISABLED=1", "--mount", packages+"/node_modules:/node_modules")
	inside := func(script string) (string, error) {
		return admin.try("", "workspace", "exec", "site", "--timeout", "2m", "--", "sh", "-ec", script)
	}
	_, err := inside(nextApp)
	loginOK(t, err)
	admin.run("", "workspace", "exec", "site", "--detach", "--", "sh", "-c", "exec node /node_modules/next/dist/bin/next dev --webpack >/tmp/next.log 2>&1")
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(inside("cat /tmp/next.log"))
		}
	})
	_, err = inside("until curl -fso /dev/null localhost:3000; do sleep 0.2; done")
	loginOK(t, err)

	link := func() string {
		var p client.Preview
		loginOK(t, json.Unmarshal([]byte(admin.run("", "workspace", "preview", "site", "3000", "--json")), &p))
		return p.Link
	}
	shows := func(t *testing.T, want string) {
		if got, err := inside("until grep -sx '" + want + "' shown; do sleep 0.2; done"); err != nil {
			t.Errorf("the page does not show %q: %s, %v", want, got, err)
		}
	}
	embedder := func() string {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintf(w, `<!DOCTYPE html><iframe src="%s"></iframe>`, html.EscapeString(r.FormValue("link")))
		}))
		t.Cleanup(server.Close)
		return server.URL
	}
	named, other := embedder(), embedder()
	t.Run("in a tab", func(t *testing.T) {
		keepOpen(t, c.Nodes[0], link())
		shows(t, "hello tab")
	})
	admin.run("", "settings", "set", "previews.embed_origins", fmt.Sprintf("[%q]", named))
	t.Run("not in any frame", func(t *testing.T) {
		log := keepOpen(t, c.Nodes[0], other+"?link="+link())
		limited, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		until(t, limited, "Chromium refuses the frame", func(context.Context) error {
			if text, _ := os.ReadFile(log); !strings.Contains(string(text), "frame-ancestors 'self' "+named) {
				return fmt.Errorf("its log: %s", text)
			}
			return nil
		})
	})
	t.Run("in the frame of a named origin", func(t *testing.T) {
		keepOpen(t, c.Nodes[0], named+"?link="+link())
		shows(t, "hello frame")
	})
}
