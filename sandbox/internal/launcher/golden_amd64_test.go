package launcher

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/golden"
	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
	"holdfast/sandbox/seccomp"
)

// The golden files list every system call with which a sandbox is set up, and every seccomp rule.
// They are for amd64, because arm64 has other values for some flags.

// goldenLauncher describes a made-up host.
func goldenLauncher(t *testing.T) *launcher {
	usual := layout.Inotify
	t.Cleanup(func() { layout.Inotify = usual })
	layout.Inotify = func() layout.InotifyLimits { return layout.InotifyLimitsOf(1024, 1<<19) }
	_, rest, err := splitPolicy()
	if err != nil {
		t.Fatal(err)
	}
	filters, err := compileFilters(rest)
	if err != nil {
		t.Fatal(err)
	}
	return &launcher{
		im: launcherImage(t), filters: filters, lastCap: 2, ignored: []int{int(unix.SIGCHLD)}, landlock: 7, pidMax: 32768, root: 8, below: 9,
		limits: []layout.Rlimit{
			{Resource: unix.RLIMIT_NOFILE, Soft: 4096, Hard: 65536},
			{Resource: unix.RLIMIT_MEMLOCK, Soft: 65536, Hard: 65536},
			{Resource: unix.RLIMIT_CORE, Soft: 1, Hard: 1},
		},
		base: base{
			dirs: []string{"/usr", "/etc", "/dev", "/sys"}, links: map[string]string{"/bin": "usr/bin"},
			masks: []string{"/proc/kcore"}, voids: []string{"/proc/acpi"},
		},
	}
}

// numbered returns descriptors that can be told apart.
func numbered(n int) (fds []int) {
	for i := range n {
		fds = append(fds, 20+i)
	}
	return fds
}

func plainRequest() *protocol.SandboxRequest {
	return &protocol.SandboxRequest{
		As: protocol.TaskUser{UID: 7, GID: 8}, Cgroups: 2, View: "views/1", CgroupView: []string{"/sys/fs/cgroup/memory"}, TmpBytes: 1 << 20,
		Listener: unix.SECCOMP_FILTER_FLAG_NEW_LISTENER,
	}
}

var (
	someGrants = []protocol.MountTarget{
		{Target: "/data/in", Dir: true}, {Target: "/data/file"}, {Target: "/out", Dir: true, Writable: true}, {Target: "/log", Writable: true},
		{Target: "/data/in/cache", Dir: true, Writable: true, Nested: true}, {Target: "/tmp/scratch", Dir: true, Writable: true},
	}
	secretsMount = protocol.MountTarget{Target: layout.SecretsFolder, Dir: true}
	someAccount  = &protocol.AccountSetup{Groups: []uint32{70001, 70002}, Passwd: "ada:x:1500:1500::/home/ada:/bin/bash\n", Group: "lab:x:1500:ada\n"}
)

// sandboxKinds change plainRequest.
var sandboxKinds = map[string]func(*protocol.SandboxRequest){
	"plain":       func(*protocol.SandboxRequest) {},
	"no-listener": func(r *protocol.SandboxRequest) { r.Listener = 0 },
	"no-network":  func(r *protocol.SandboxRequest) { r.NoNetwork = true },
	"limits": func(r *protocol.SandboxRequest) {
		r.OpenFiles, r.Watches, r.TmpBytes, r.User = 100, 200, 8<<30, &linux.UserIDs{UID: 33, GID: 44}
	},
	"grants": func(r *protocol.SandboxRequest) { r.Mounts = someGrants },
	"secrets": func(r *protocol.SandboxRequest) {
		r.Mounts = []protocol.MountTarget{secretsMount, {Target: "/var/tmp/x", Dir: true}}
	},
	"volume": func(r *protocol.SandboxRequest) {
		r.Mounts = []protocol.MountTarget{{Target: "/tmp", Dir: true, Writable: true}, {Target: "/tmp/in", Dir: true, Prepared: true}}
	},
	"image": func(r *protocol.SandboxRequest) {
		r.Mounts = slices.Concat(someGrants, []protocol.MountTarget{secretsMount, {Root: true}})
	},
	"host-user": func(r *protocol.SandboxRequest) { r.SetgidDirs, r.Mounts = true, someGrants[2:3] },
	"account": func(r *protocol.SandboxRequest) {
		r.SetgidDirs, r.Account, r.Mounts = true, someAccount, someGrants[2:3]
	},
	"devices": func(r *protocol.SandboxRequest) { r.DeviceTrees = 3 },
	"gpu": func(r *protocol.SandboxRequest) {
		r.DeviceTrees, r.GPU, r.WritableProc, r.LockedBytes = 3, true, true, 1<<30
	},
	"containers": func(r *protocol.SandboxRequest) {
		r.SetgidDirs, r.Account, r.DeviceTrees, r.WritableProc, r.Namespaces = true, someAccount, 3, true, 16
	},
	"writable": func(r *protocol.SandboxRequest) {
		r.Writable, r.Setuid, r.Mounts = true, true, []protocol.MountTarget{{Root: true, Writable: true, OwnTmp: true}}
	},
	"node-programs": func(r *protocol.SandboxRequest) {
		r.Writable, r.Mounts = true, []protocol.MountTarget{someGrants[2], secretsMount, {Root: true, Writable: true, NodePrograms: true}}
	},
}

func initListing(t *testing.T, l *launcher, req *protocol.SandboxRequest) string {
	names, err := l.write(req, numbered(req.Descriptors()))
	return listing(t, l, names, err)
}

func TestGoldenInits(t *testing.T) {
	for kind, change := range sandboxKinds {
		t.Run(kind, func(t *testing.T) {
			req := plainRequest()
			change(req)
			golden.Check(t, "init-"+kind+".txt", initListing(t, goldenLauncher(t), req))
		})
	}
}

func TestGoldenAttach(t *testing.T) {
	l := goldenLauncher(t)
	names, err := l.writeAttach(&protocol.AttachRequest{As: protocol.TaskUser{UID: 7, GID: 8}, TmpBytes: 2 << 20, Mounts: someGrants}, numbered(2+len(someGrants)))
	golden.Check(t, "attach.txt", listing(t, l, names, err))
}

func TestGoldenTemplate(t *testing.T) {
	l := goldenLauncher(t)
	names, err := l.writeTemplate(20)
	golden.Check(t, "template.txt", listing(t, l, names, err))
}

func TestGoldenLandlock(t *testing.T) {
	var text strings.Builder
	for abi := range 8 {
		l, req := goldenLauncher(t), plainRequest()
		l.landlock, req.NoNetwork, req.Mounts = abi, true, someGrants
		fmt.Fprintf(&text, "ABI %d\n", abi)
		for line := range strings.Lines(initListing(t, l, req)) {
			if strings.Contains(line, ": landlock_") {
				text.WriteString("\t" + line)
			}
		}
	}
	golden.Check(t, "landlock.txt", text.String())
}

// Each negative control removes the steps of its own isolation layer, and no others.
func TestGoldenControls(t *testing.T) {
	steps := func(off protocol.Control) []string {
		req := plainRequest()
		req.Off, req.Mounts = off, someGrants[:1]
		return slices.Collect(strings.Lines(initListing(t, goldenLauncher(t), req)))
	}
	var text strings.Builder
	only := func(sign string, these, others []string) {
		for _, line := range these {
			if !slices.Contains(others, line) {
				text.WriteString("\t" + sign + " " + line)
			}
		}
	}
	all := steps(0)
	for off := protocol.CtlNet; off <= protocol.CtlDebt; off <<= 1 {
		left := steps(off)
		fmt.Fprintf(&text, "control %#x\n", off)
		only("-", all, left)
		only("+", left, all)
	}
	golden.Check(t, "controls.txt", text.String())
}

// The file has the launcher's policy, the rest for a plain sandbox, and how each other kind differs from that.
func TestGoldenFilters(t *testing.T) {
	first, rest, err := splitPolicy()
	if err != nil {
		t.Fatal(err)
	}
	calls := callNames(t)
	describe := func(title string, p, usual seccomp.Policy) string {
		filter, err := seccomp.Compile(p)
		if err != nil {
			t.Fatal(err)
		}
		program, _ := binary.Append(nil, binary.NativeEndian, filter) // it has a fixed size
		text := fmt.Sprintf("%s: default %#x, %s\n", title, p.Default, digest(program))
		for _, call := range slices.Sorted(maps.Keys(calls)) {
			if rule := ruleText(p, call); rule != ruleText(usual, call) {
				text += fmt.Sprintf("\t%s %s\n", calls[call], rule)
			}
		}
		return text
	}
	var kinds []string
	for kind := range goldenLauncher(t).filters {
		kinds = append(kinds, describe(fmt.Sprintf("%+v", kind), kind.adjust(rest), rest))
	}
	slices.Sort(kinds)
	golden.Check(t, "seccomp.txt", describe("launcher", first, seccomp.Policy{})+describe("init", rest, seccomp.Policy{})+strings.Join(kinds, ""))
}

func ruleText(p seccomp.Policy, call int) string {
	rule, named := p.Rules[call]
	if !named {
		return "default"
	}
	text := ""
	for _, check := range rule.Checks {
		for _, c := range check.All {
			text += fmt.Sprintf("arg%d&%#x%s%#x ", c.Arg, c.Mask, map[bool]string{false: "==", true: "!="}[c.Not], c.Value)
		}
		text += fmt.Sprintf("-> %#x; ", check.Ret)
	}
	return text + fmt.Sprintf("%#x", rule.Default)
}

// callNames returns the names of the system calls by number.
func callNames(t *testing.T) map[int]string {
	table, err := os.ReadFile("../../seccomp/calls.txt")
	if err != nil {
		t.Fatal(err)
	}
	names := map[int]string{}
	for line := range strings.Lines(string(table)) {
		var name string
		var number int
		if n, _ := fmt.Sscan(line, &name, &number); n == 2 && name != "#" {
			names[number] = name
		}
	}
	return names
}

// listing shows the script in the launcher's image, which must be its first.
func listing(t *testing.T, l *launcher, names []string, err error) string {
	if err != nil {
		t.Fatal(err)
	}
	calls := callNames(t)
	steps, used, then := l.im.Script()
	data := scriptData{bytes: used[:(len(used)+7)&^7], address: uintptr(unsafe.Pointer(&used[0])), starts: []uintptr{uintptr(len(used))}}
	for _, s := range steps {
		for _, arg := range s.Args {
			data.note(arg)
		}
	}
	for word := range slices.Chunk(data.bytes, 8) {
		data.note(uintptr(binary.NativeEndian.Uint64(word)))
	}
	var text strings.Builder
	for _, s := range steps {
		var args []string
		for i, arg := range s.Args {
			if s.Regs[i] != 0 {
				args = append(args, fmt.Sprint("r", s.Regs[i]))
			} else {
				args = append(args, data.show(arg))
			}
		}
		for len(args) > 0 && args[len(args)-1] == "0" {
			args = args[:len(args)-1]
		}
		fmt.Fprintf(&text, "%s: %s(%s)", names[s.ID], calls[int(s.Trap)], strings.Join(args, ", "))
		if s.Out != 0 {
			fmt.Fprint(&text, " -> r", s.Out)
		}
		if s.Soft {
			text.WriteString(" may fail")
		}
		text.WriteString("\n")
	}
	return text.String() + fmt.Sprintf("then %d\n", then)
}

// scriptData is the strings and structures that the steps point to.
type scriptData struct {
	bytes   []byte
	address uintptr
	starts  []uintptr // the offset of each, and their end
}

func (d *scriptData) holds(address uintptr) bool { return address-d.address < uintptr(len(d.bytes)) }

func (d *scriptData) note(address uintptr) {
	if d.holds(address) {
		d.starts = append(d.starts, address-d.address)
	}
}

// show returns a number, or what it points to: a string, the words of a structure, or the digest of a filter.
func (d *scriptData) show(value uintptr) string {
	if !d.holds(value) {
		if n := int(value); n < 1024 {
			return strconv.Itoa(n)
		}
		return fmt.Sprintf("%#x", value)
	}
	start := value - d.address
	end := slices.Min(slices.DeleteFunc(slices.Clone(d.starts), func(other uintptr) bool { return other <= start }))
	content := bytes.TrimRight(d.bytes[start:end], "\x00")
	isBinary := func(r rune) bool { return r > unicode.MaxASCII || !unicode.IsPrint(r) && r != '\n' }
	if !bytes.ContainsFunc(content, isBinary) {
		return strconv.Quote(string(content))
	}
	content = d.bytes[start:][:(len(content)+7)&^7]
	if len(content) > 64 {
		return digest(content)
	}
	var words []string
	for word := range slices.Chunk(content, 8) {
		words = append(words, d.show(uintptr(binary.NativeEndian.Uint64(word))))
	}
	return "{" + strings.Join(words, " ") + "}"
}

func digest(filter []byte) string { return fmt.Sprintf("sha256:%.8x", sha256.Sum256(filter)) }
