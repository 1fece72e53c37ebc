package lateoutput

import (
	"net"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestWhichArgumentsNameAnOutput(t *testing.T) {
	r := Remains{Outputs: []string{"/work/out", "/work/*.csv", "/lab"}}
	for _, c := range []struct{ dir, args, output string }{
		{"/work", "-sS -o out/f http://host/f", "/work/out/f"},
		{"/work", "-oout/f http://host/f", "/work/out/f"},
		{"/work", "--output-document=./a.csv http://host/f", "/work/a.csv"},
		{"/work", "-P out/ http://host/f", "/work/out"},
		{"/tmp", "s3 cp s3://bucket/f /work/out/f", "/work/out/f"},
		{"/tmp", "fetch.py ../work/out/f", "/work/out/f"},
		{"/work", "-o out/install.sh http://host/f", "/work/out/install.sh"},
		{"/lab", "-sSo f http://host/f", "/lab/f"},
		{"/lab", "-O f.tar http://host/f", "/lab/f.tar"},
		{"/lab", "host:f /lab/f", "/lab/f"},

		{"/work", "-o /tmp/f http://host/out/f", ""},
		{"/work", "worker --url=redis://host --queue outgoing", ""},
		{"/work", "/lab/worker.py --config /lab/worker.yaml", ""},
		{"/lab", "-A app.tasks worker -O fair --broker redis://host/0", ""},
		{"/lab", "-s -o - http://host/events", ""},
	} {
		if got := r.namedOutput(strings.Fields(c.args), c.dir); got != c.output {
			t.Errorf("%s, in %s: %q, want %q", c.args, c.dir, got, c.output)
		}
	}
}

// connect returns a connection on which no response ever comes.
func connect(t *testing.T) syscall.Conn {
	t.Helper()
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", listen(t, "tcp").(net.Listener).Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn.(syscall.Conn)
}

func TestDownloadThatIsKilledFailsItsCommand(t *testing.T) {
	// as NAME SCRIPT ARGUMENTS... is a program that is no shell.
	const as = `as() { exec -a "$1" bash -c "$2" "$1" "${@:3}"; }; `
	for name, c := range map[string]struct {
		script    string
		processes int
		fails     bool
	}{
		"curl -o out/f":          {"as curl idle -o out/f &", 1, true},
		"from another directory": {"cd out; as curl 'cd .. && : >ready; cd out; read -u 4' -o f &", 1, true},
		"git and its helper":     {"as git '(exec -a helper bash -c idle) & exec 3<&-; wait' clone out/f &", 2, true},
		"curl | tar":             {"as curl idle | as tar 'exec 3<&-; read' -xC out/f &", 2, true},
		"a worker of a queue":    {"as worker idle --queue jobs &", 1, false},
		"one in a script":        {"as bash '(exec -a worker bash -c idle) & exec 3<&-; wait' out/f &", 2, false},
		"no connection":          {"as watcher 'exec 3<&-; idle' out/f &", 1, false},
	} {
		l := leave(t, connect(t), as+c.script, "ready")
		l.awaitAsleep(t, c.processes)
		got := l.end(t, time.Hour, func() {})
		if got.Failed != c.fails || strings.Contains(got.Message, l.dir+"/out/f") != c.fails {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestServerMayNameAnOutputAndHaveConnections(t *testing.T) {
	listener := listen(t, "tcp")
	address := strings.Replace(listener.(net.Listener).Addr().String(), ":", "/", 1)
	l := leave(t, listener, "bash -c 'exec 5<>/dev/tcp/"+address+" && idle' server --directory out &", "ready")
	l.awaitAsleep(t, 1)
	if got := l.end(t, time.Hour, func() {}); got.Failed {
		t.Errorf("%+v", got)
	}
}
