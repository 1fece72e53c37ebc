package devices

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"

	"holdfast/fsm"
	"holdfast/node/internal/lib/outcome"
)

// machine is a directory with stand-ins for device nodes, and with CDI specs. In its texts, ROOT is that directory.
type machine struct {
	t      *testing.T
	root   string
	minors uint32

	now       time.Time
	claims    []string
	cannotPin bool
	changes   int
	outcomes  *outcome.Tracker
}

func newMachine(t *testing.T, nodes ...string) *machine {
	m := &machine{t: t, root: t.TempDir(), now: time.Unix(1e9, 0)}
	m.outcomes = outcome.NewTracker(func() time.Time { return m.now })
	for _, name := range nodes {
		m.plug(name)
	}
	return m
}

func (m *machine) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// place returns the path of a file, whose directory it creates.
func (m *machine) place(name string) string {
	path := filepath.Join(m.root, name)
	m.must(os.MkdirAll(filepath.Dir(path), 0o755))
	return path
}

func (m *machine) plug(name string) {
	m.minors++
	m.plugAs(name, 120, m.minors)
}

func (m *machine) plugAs(name string, major, minor uint32) {
	if os.Geteuid() != 0 {
		m.t.Skip("needs root to make device nodes")
	}
	m.must(unix.Mknod(m.place(name), unix.S_IFCHR|0o600, int(unix.Mkdev(major, minor))))
}

func (m *machine) expand(text string) string { return strings.ReplaceAll(text, "ROOT", m.root) }

func (m *machine) write(name, text string) {
	m.must(os.WriteFile(m.place(name), []byte(m.expand(text)), 0o644))
}

func (m *machine) link(name, target string) { m.must(os.Symlink(target, m.place(name))) }

func (m *machine) pool(offers ...string) *Pool {
	m.t.Helper()
	config := Config{root: m.root, SpecDirs: []string{m.root + "/etc", m.root + "/run"}}
	for _, line := range offers {
		config.Offers = append(config.Offers, m.expand(line))
	}
	p, err := NewPool(config, Node{
		Claims: func() ([]string, error) { return m.claims, nil }, Changed: func() { m.changes++ },
		CanPinOOMScore: !m.cannotPin, Outcomes: m.outcomes, Log: hclog.NewNullLogger(), Now: func() time.Time { return m.now },
	})
	m.must(err)
	return p
}

// want checks what a pool offers, and that it reports one fault for each of some texts.
func (m *machine) want(p *Pool, units fsm.Devices, faults ...string) {
	m.t.Helper()
	failures := m.outcomes.Failures()
	if got := fsm.DeviceOfferOf(p.Abilities()).Units; got != units || len(failures) != len(faults) {
		m.t.Fatalf("it offers %q with the faults %v; want %q with %q", got, failures, units, faults)
	}
	for _, text := range faults {
		if !strings.Contains(fmt.Sprint(failures), m.expand(text)) {
			m.t.Errorf("%q is not in %v", text, failures)
		}
	}
}

func (m *machine) take(p *Pool, wanted fsm.Devices) (*Grant, func()) {
	m.t.Helper()
	g, release, err := p.Take(new(int), wanted, fsm.UnitAdvice{})
	m.must(err)
	return g, release
}

// device returns an entry of a spec's list, whose nodes are in the machine's dev.
func device(name string, nodes ...string) string {
	return fmt.Sprintf("- name: %q\n  containerEdits:\n    deviceNodes: %s\n", name, nodeList(nodes...))
}

func nodeList(nodes ...string) string {
	var entries []string
	for _, node := range nodes {
		entries = append(entries, fmt.Sprintf("{path: /dev/%s, hostPath: ROOT/dev/%[1]s}", node))
	}
	return "[" + strings.Join(entries, ", ") + "]"
}

func spec(class string, devices ...string) string {
	return "cdiVersion: 1.1.0\nkind: " + class + "\ndevices:\n" + strings.Join(devices, "")
}
