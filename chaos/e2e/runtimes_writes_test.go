//go:build gvisor

package e2e

import (
	"strings"

	"holdfast/client"
	"holdfast/client/blob"
)

// conformingWrites compares each API with the shell of a sandbox whose user is ann.
func conformingWrites(m *machines, runtime string, flags []string) {
	m.holdfast(append([]string{"template", "create", runtime, "--user", "ann", "--work-dir", "/home/ann"}, flags...)...)
	e2b := m.dialE2B()
	var box e2bSandbox
	m.ok(e2b.call(m.ctx, "POST /sandboxes", e2bBody{"templateID": runtime}, &box))
	root := m.ctx
	if runtime == client.RuntimeGVisor { // otherwise ann owns every file
		root = client.AsUser(root, "root")
	}
	for api, write := range map[string]func(path, content string) error{
		"e2b": func(path, content string) error { return e2b.write(m.ctx, box, path, content) },
		"holdfast": func(path, content string) error {
			return m.cl.WriteWorkspaceFile(m.ctx, box.ID, path, 0, blob.Bytes([]byte(content)))
		},
	} {
		prepare := `[ ! -e /closed ] || chmod 755 /closed; rm -rf /app /closed /tmp/* /home/ann/*; mkdir /closed
			for f in /tmp/shared /closed/shared /home/ann/roots /home/ann/read-only /home/ann/own; do echo old >$f; done
			chmod 666 /tmp/shared /closed/shared; chmod 444 /home/ann/read-only; chown ann:ann /home/ann/read-only /home/ann/own
			ln /home/ann/own /home/ann/link; chmod 555 /closed`
		r, err := m.cl.ExecWorkspace(root, box.ID, client.ExecRequest{Command: []string{"sh", "-ec", prepare}}, nil)
		m.ok(err)
		if r.ExitCode != 0 {
			m.Fatalf("%+v", r)
		}
		for path, writable := range map[string]bool{
			"/tmp/shared": true, "/closed/shared": true, "/home/ann/own": true, "/home/ann/read-only": false, "/home/ann/roots": runtime == client.RuntimeNative,
		} {
			if api == "e2b" && runtime == client.RuntimeGVisor && !writable { // root writes it, and gives it to ann
				m.ok(write(path, "new\n"))
				m.sh(box.ID, "cat "+path+"; stat -c %u "+path, "new\n1001\n")
				continue
			}
			want := "old\nrefused\n"
			if writable {
				want = "new\n"
			}
			if err := write(path, "new\n"); (err == nil) != writable || err != nil && !strings.Contains(err.Error(), "permission denied") {
				m.Errorf("%s writes %s: %v", api, path, err)
			}
			m.sh(box.ID, "cat "+path+"; (: >>"+path+") 2>/dev/null || echo refused", want)
		}
		m.sh(box.ID, "cat /home/ann/link", map[string]string{"e2b": "new\n", "holdfast": "old\n"}[api])

		m.ok(write("/app/src/x.txt", "new\n"))
		m.sh(box.ID, "cat /app/src/x.txt; stat -c %u /app /app/src /app/src/x.txt", "new\n1001\n1001\n1001\n")
	}
}
