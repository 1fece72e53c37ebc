package node

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/client/textfile"
	"holdfast/client/units"
	"holdfast/fsm"
	"holdfast/node/internal/storage/images"
	"holdfast/node/policy"
	"holdfast/sandbox"
)

// DefaultPort is the one UDP and TCP port of a node.
const DefaultPort = 7700

// Config is what one node is told. The zero value of a field takes the
// default that Defaults documents.
type Config struct {
	// Data is the node's folder: identity, keys, log, snapshots and outputs.
	Data string `yaml:"data"`
	// Name is for people; the host name by default.
	Name string `yaml:"name"`
	// Listen is the host:port for node traffic (UDP) and clients (TCP).
	Listen string `yaml:"listen"`
	// Advertise is the host:port at which others reach this node; Listen's by
	// default, if that names one address.
	Advertise string `yaml:"advertise"`
	// Peers are addresses of other nodes to look for when every address that
	// the node remembers has changed. With a join secret, they are those of all servers.
	Peers []string `yaml:"peers"`
	// Join holds the secrets with which nodes form and join a cluster by themselves.
	Join JoinConfig `yaml:"join"`
	// Lasting, if set, takes this configuration's place in the config.yaml of a new node.
	Lasting *Config `yaml:"-" json:"-"`
	// Labels are matched by tasks' constraints.
	Labels map[string]string `yaml:"labels"`
	// CPUMillis and MemoryBytes are what tasks may use together; what the
	// process may use itself by default. -1 takes no tasks.
	CPUMillis   int64 `yaml:"cpu_millis"`
	MemoryBytes int64 `yaml:"memory_bytes"`
	// ReservedMemoryBytes is left to other programs on the host, such as a server beside a worker.
	ReservedMemoryBytes int64 `yaml:"reserved_memory_bytes"`
	// OutputBytes bounds the folder of task outputs.
	OutputBytes int64 `yaml:"output_bytes"`
	// CacheMinFree is the percentage of the data directory's file system that caches leave free.
	CacheMinFree int `yaml:"cache_min_free"`
	// Log is how the node speaks.
	Log LogConfig `yaml:"log"`
	// Drain is how long a stopping node lets running tasks finish.
	Drain Duration `yaml:"drain"`
	// StopLimit is how much longer it waits for tasks that are within their own grace, or are storing their files.
	StopLimit Duration `yaml:"stop_limit"`
	// Notice is how long an ephemeral worker has to shut down; 30 seconds by default.
	Notice Duration `yaml:"notice"`
	// NoticeDrain is how much of the notice running tasks get to finish; by default a sixth, or Drain if that is less.
	NoticeDrain Duration `yaml:"notice_drain"`
	// IdleExit is how long an ephemeral worker may be idle before it leaves; for ever by default.
	IdleExit Duration `yaml:"idle_exit"`
	// Lease is how long a silent worker keeps its attempts.
	Lease Duration `yaml:"lease"`
	// StallLimit is how long one write of the log may take before a
	// leader resigns and the status reports a stall.
	StallLimit Duration `yaml:"stall_limit"`
	// Voters is how many nodes vote at most; odd.
	Voters int `yaml:"voters"`
	// Stable is how long a new node must be healthy before it may vote.
	Stable Duration `yaml:"stable"`
	// ReplaceAfter is how long a voter may be silent before another server gets its vote.
	ReplaceAfter Duration `yaml:"replace_after"`
	// SweepEvery, for tests, is the pause between two searches of the disk or the bucket for what was deleted.
	SweepEvery time.Duration `yaml:"-" json:"-"`
	// RosterEvery, for tests, is the mean pause between a worker-only node's requests for the list of servers.
	RosterEvery time.Duration `yaml:"-" json:"-"`
	// ClockAhead, for tests, makes the node's clock wrong.
	ClockAhead time.Duration `yaml:"-" json:"-"`
	// QueueBound bounds queued and running tasks; set at init.
	QueueBound uint64 `yaml:"queue_bound"`
	// FinishedKept lowers the number of finished tasks in memory; set at init.
	FinishedKept uint64 `yaml:"finished_kept"`
	// Raft are the timers; leave them alone unless measured.
	Raft RaftConfig `yaml:"raft"`
	// Cgroup names the parent of the sandboxes' cgroups; the node's ID by
	// default, because several nodes may share a host.
	Cgroup string `yaml:"cgroup"`
	// Sandbox is how this node runs attempts.
	Sandbox SandboxConfig `yaml:"sandbox"`
	// CredentialHelpers names Docker's credential helper for each registry that has one. Only servers run them.
	CredentialHelpers map[string]string `yaml:"credential_helpers"`
	// TLS sets the certificates that clients see.
	TLS TLSConfig `yaml:"tls"`
	// UnsealFile holds the secret or the recovery key of a sealed data directory.
	UnsealFile string `yaml:"unseal_file"`
	// Passphrase is called if the data directory is sealed by one and no file supplies it.
	Passphrase func() (string, error) `yaml:"-" json:"-"`
}

// SandboxConfig is how a node runs attempts.
type SandboxConfig struct {
	// AllowMissing names walls that this host may lack. Without it a host that
	// lacks one runs no task; with it, every result there says so.
	AllowMissing []string `yaml:"allow_missing"`
	// WarmMax is how many sandboxes are kept ready at most, when many tasks
	// start at a time; by default from the cores and the memory. -1 keeps none.
	WarmMax int `yaml:"warm_max"`
	// Root is a folder whose system folders tasks see in place of the host's.
	Root string `yaml:"root"`
	// Etc are paths below /etc that tasks without an image see, besides the unchanged files of packages.
	Etc []string `yaml:"etc"`
	// Paths are what of this host's files tasks may be granted, with what is below
	// them: /srv/data to be read, /srv/out:rw to be written, too. The cluster's
	// rules say to whom; what is not here, they cannot give to anybody.
	Paths []string `yaml:"paths"`
	// AccountPaths are like Paths, for the tasks that run as their owner's host account.
	AccountPaths []string `yaml:"account_paths"`
	// AccountHomes are the trees in which those tasks may mount their account's home.
	AccountHomes []string `yaml:"account_homes"`
	// AccountUIDs and AccountGIDs are the IDs that such an account may have, as in 1000-59999.
	AccountUIDs []string `yaml:"account_uids"`
	AccountGIDs []string `yaml:"account_gids"`
	// LocalAccount is the host account of those who use the node's socket. It is for a cluster of one node.
	LocalAccount *client.HostAccount `yaml:"-" json:"-"`
	// Devices are the GPUs and other devices that tasks may be granted: gpu=nvidia.com/gpu for those of a
	// CDI spec, gpu=/dev/dri/renderD* for device nodes, kvm=/dev/kvm:slots=8 for one that tasks share.
	Devices []string `yaml:"devices"`
	// CDIDirs hold the CDI specs; /etc/cdi and /var/run/cdi by default.
	CDIDirs []string `yaml:"cdi_dirs"`
	// DeviceReserve is the percentage of the CPUs and memory that is kept for tasks with a device; by
	// default 50 on a node with GPUs. -1 keeps none.
	DeviceReserve int `yaml:"device_reserve"`
	// UIDBase and UIDCount are the host user and group IDs that tasks run under.
	// The default is 65,536 IDs above 2,000,000,000.
	UIDBase  int `yaml:"uid_base"`
	UIDCount int `yaml:"uid_count"`
	// GVisor is the directory with runsc; by default the one that is installed beside this program.
	GVisor string `yaml:"gvisor"`
	// EgressAllow lists the loopback, private and link-local CIDR ranges that tasks may be granted.
	EgressAllow []string `yaml:"egress_allow"`
	// EgressProxy is the URL of an upstream HTTP proxy.
	EgressProxy string `yaml:"egress_proxy"`
	// EgressProxyResolves sends names to that proxy, which must then refuse private addresses itself.
	EgressProxyResolves bool `yaml:"egress_proxy_resolves"`
	// EgressNoProxy lists the destinations that skip that proxy, with the syntax of NO_PROXY.
	EgressNoProxy []string `yaml:"egress_no_proxy"`
	// EgressCAFile holds CA certificates that are trusted for destinations, besides the system's.
	EgressCAFile string `yaml:"egress_ca_file"`
}

// LogConfig is how the node speaks.
type LogConfig struct {
	Level  string `yaml:"level"`  // trace, debug, info, warn, error
	Format string `yaml:"format"` // text or json
	File   string `yaml:"file"`   // standard error by default
	MaxMiB int    `yaml:"max_mib"`
	Keep   int    `yaml:"keep"`
}

// RaftConfig are the timers of elections.
type RaftConfig struct {
	Heartbeat Duration `yaml:"heartbeat"`
	Election  Duration `yaml:"election"`
	Lease     Duration `yaml:"leader_lease"`
}

// Duration is a time.Duration written as in "90s".
type Duration time.Duration

// UnmarshalText reads a Go duration string.
func (d *Duration) UnmarshalText(b []byte) error {
	v, err := units.ParseDuration(string(b))
	if err != nil {
		return fmt.Errorf("%q: want a duration such as 90s or 1h30m", b)
	}
	*d = Duration(v)
	return nil
}

// MarshalText writes a Go duration string.
func (d Duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// Defaults is the configuration of a node that was told nothing.
func Defaults() Config {
	name, err := os.Hostname()
	if err != nil {
		name = "node"
	}
	return Config{
		Data:        "/var/lib/holdfast",
		Name:        name,
		Listen:      net.JoinHostPort("127.0.0.1", strconv.Itoa(DefaultPort)),
		OutputBytes: 10 << 30,
		Log:         LogConfig{Level: "info", Format: "text", MaxMiB: 64, Keep: 5},
		Drain:       Duration(30 * time.Second),
		StopLimit:   Duration(2 * time.Hour), // the longest grace, and as long again for the upload
		Notice:      Duration(defaultNotice),
		Lease:       Duration(3 * time.Second),
		StallLimit:  Duration(2 * time.Second),
		Voters:      5,
		Stable:      Duration(10 * time.Second),
		QueueBound:  1_000_000,
		// Longer than a restart.
		ReplaceAfter: Duration(30 * time.Second),
		// The soak of the benchmarks keeps checking these: shorter timers saw
		// false elections beside full CPU load.
		Raft: RaftConfig{
			Heartbeat: Duration(800 * time.Millisecond),
			Election:  Duration(800 * time.Millisecond),
			Lease:     Duration(800 * time.Millisecond),
		},
	}
}

// ReadConfig reads a configuration file over the defaults. Unknown keys are
// errors: a mistyped limit must not pass in silence.
func ReadConfig(path string) (Config, error) {
	c := Defaults()
	b, err := textfile.ReadFile(path, textfile.MaxSize)
	if err == nil {
		err = textfile.Unmarshal(path, b, &c)
	}
	if err != nil {
		return c, fmt.Errorf("read configuration: %w", err)
	}
	return c, nil
}

// YAMLFault returns the first line of a YAML error, without any source excerpt.
//
// Deprecated: the errors of [ReadConfig] and package textfile can be shown as they are.
func YAMLFault(err error) string {
	text, _, _ := strings.Cut(err.Error(), "\n")
	if !strings.HasPrefix(text, "[") || strings.Contains(text, "] unknown field ") || strings.Contains(text, "] mapping key ") {
		return text
	}
	text, _, _ = strings.Cut(text, `"`) // a quoted value may be a secret
	return strings.TrimRight(text, ": ")
}

// FromEnv overrides c by HOLDFAST_ variables, one per line of the file:
// HOLDFAST_LISTEN, HOLDFAST_LOG_LEVEL and so on.
func (c *Config) FromEnv(lookup func(string) (string, bool)) error {
	var errs []error
	text := func(name string, to *string) {
		if v, ok := lookup("HOLDFAST_" + name); ok {
			*to = v
		}
	}
	number := func(name string, set func(int64)) {
		v, ok := lookup("HOLDFAST_" + name)
		if !ok {
			return
		}
		n, err := strconv.ParseInt(v, 10, 64)
		if err != nil && strings.HasSuffix(name, "_BYTES") {
			n, err = units.ParseSize(v)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("HOLDFAST_%s: %q is not a whole number", name, v))
			return
		}
		set(n)
	}
	duration := func(name string, to *Duration) {
		if v, ok := lookup("HOLDFAST_" + name); ok {
			if err := to.UnmarshalText([]byte(v)); err != nil {
				errs = append(errs, fmt.Errorf("HOLDFAST_%s: %w", name, err))
			}
		}
	}
	text("DATA", &c.Data)
	text("NAME", &c.Name)
	text("LISTEN", &c.Listen)
	text("ADVERTISE", &c.Advertise)
	text("CGROUP", &c.Cgroup)
	text("SANDBOX_GVISOR", &c.Sandbox.GVisor)
	text("SANDBOX_ROOT", &c.Sandbox.Root)
	text("SANDBOX_EGRESS_PROXY", &c.Sandbox.EgressProxy)
	text("SANDBOX_EGRESS_CA_FILE", &c.Sandbox.EgressCAFile)
	if v, ok := lookup("HOLDFAST_SANDBOX_EGRESS_ALLOW"); ok {
		c.Sandbox.EgressAllow = strings.FieldsFunc(v, func(r rune) bool { return r == ',' || r == ' ' })
	}
	if v, ok := lookup("HOLDFAST_SANDBOX_EGRESS_NO_PROXY"); ok {
		c.Sandbox.EgressNoProxy = strings.FieldsFunc(v, func(r rune) bool { return r == ',' || r == ' ' })
	}
	text("JOIN_SERVER_SECRET_FILE", &c.Join.ServerSecretFile)
	text("JOIN_WORKER_SECRET_FILE", &c.Join.WorkerSecretFile)
	text("JOIN_DISCOVERY", &c.Join.Discovery)
	if v, ok := lookup("HOLDFAST_JOIN_EPHEMERAL"); ok {
		var err error
		if c.Join.Ephemeral, err = strconv.ParseBool(v); err != nil {
			errs = append(errs, fmt.Errorf("HOLDFAST_JOIN_EPHEMERAL is %.20q, want 1 or 0", v))
		}
	}
	text("UNSEAL_FILE", &c.UnsealFile)
	text("TLS_CERT_FILE", &c.TLS.CertFile)
	text("TLS_KEY_FILE", &c.TLS.KeyFile)
	if v, ok := lookup("HOLDFAST_TLS_NAMES"); ok {
		c.TLS.Names = strings.FieldsFunc(v, func(r rune) bool { return r == ',' || r == ' ' })
	}
	text("LOG_LEVEL", &c.Log.Level)
	text("LOG_FORMAT", &c.Log.Format)
	text("LOG_FILE", &c.Log.File)
	if v, ok := lookup("HOLDFAST_PEERS"); ok {
		c.Peers = strings.FieldsFunc(v, func(r rune) bool { return r == ',' || r == ' ' })
	}
	if v, ok := lookup("HOLDFAST_LABELS"); ok {
		labels, err := ParseLabels(strings.FieldsFunc(v, func(r rune) bool { return r == ',' }))
		if err != nil {
			errs = append(errs, fmt.Errorf("HOLDFAST_LABELS: %w", err))
		}
		c.Labels = labels
	}
	number("CPU_MILLIS", func(n int64) { c.CPUMillis = n })
	number("MEMORY_BYTES", func(n int64) { c.MemoryBytes = n })
	number("RESERVED_MEMORY_BYTES", func(n int64) { c.ReservedMemoryBytes = n })
	number("OUTPUT_BYTES", func(n int64) { c.OutputBytes = n })
	number("CACHE_MIN_FREE", func(n int64) { c.CacheMinFree = int(n) })
	number("SANDBOX_WARM_MAX", func(n int64) { c.Sandbox.WarmMax = int(n) })
	number("SANDBOX_UID_BASE", func(n int64) { c.Sandbox.UIDBase = int(n) })
	number("SANDBOX_UID_COUNT", func(n int64) { c.Sandbox.UIDCount = int(n) })
	number("VOTERS", func(n int64) { c.Voters = int(n) })
	duration("DRAIN", &c.Drain)
	duration("STOP_LIMIT", &c.StopLimit)
	duration("NOTICE", &c.Notice)
	duration("NOTICE_DRAIN", &c.NoticeDrain)
	duration("IDLE_EXIT", &c.IdleExit)
	duration("LEASE", &c.Lease)
	duration("STALL_LIMIT", &c.StallLimit)
	duration("STABLE", &c.Stable)
	duration("REPLACE_AFTER", &c.ReplaceAfter)
	if v, ok := lookup("HOLDFAST_SANDBOX_ALLOW_MISSING"); ok {
		c.Sandbox.AllowMissing = strings.FieldsFunc(v, func(r rune) bool { return r == ',' || r == ' ' })
	}
	if v, ok := lookup("HOLDFAST_SANDBOX_ETC"); ok {
		c.Sandbox.Etc = strings.FieldsFunc(v, func(r rune) bool { return r == ',' || r == ' ' })
	}
	for name, list := range map[string]*[]string{
		"HOLDFAST_SANDBOX_PATHS":         &c.Sandbox.Paths,
		"HOLDFAST_SANDBOX_ACCOUNT_PATHS": &c.Sandbox.AccountPaths,
		"HOLDFAST_SANDBOX_ACCOUNT_HOMES": &c.Sandbox.AccountHomes,
		"HOLDFAST_SANDBOX_ACCOUNT_UIDS":  &c.Sandbox.AccountUIDs,
		"HOLDFAST_SANDBOX_ACCOUNT_GIDS":  &c.Sandbox.AccountGIDs,
	} {
		if v, ok := lookup(name); ok {
			*list = strings.FieldsFunc(v, func(r rune) bool { return r == ',' })
		}
	}
	if v, ok := lookup("HOLDFAST_SANDBOX_DEVICES"); ok {
		c.Sandbox.Devices = strings.FieldsFunc(v, func(r rune) bool { return r == ',' || r == ' ' })
	}
	if v, ok := lookup("HOLDFAST_SANDBOX_CDI_DIRS"); ok {
		c.Sandbox.CDIDirs = strings.FieldsFunc(v, func(r rune) bool { return r == ',' })
	}
	number("SANDBOX_DEVICE_RESERVE", func(n int64) { c.Sandbox.DeviceReserve = int(n) })
	return errors.Join(errs...)
}

// ParseLabels reads key=value words.
func ParseLabels(words []string) (map[string]string, error) {
	out := make(map[string]string, len(words))
	for _, w := range words {
		k, v, ok := strings.Cut(strings.TrimSpace(w), "=")
		if !ok || k == "" {
			return nil, fmt.Errorf("label %q: want key=value", w)
		}
		out[k] = v
	}
	return out, nil
}

// Validate names everything that is wrong, each with its remedy.
func (c *Config) Validate() error {
	var errs []error
	bad := func(key, format string, args ...any) {
		errs = append(errs, fmt.Errorf("%s: %s", key, fmt.Sprintf(format, args...)))
	}
	if !filepath.IsAbs(c.Data) {
		bad("data", "%q is not an absolute path", c.Data)
	}
	host, port, err := net.SplitHostPort(c.Listen)
	if err != nil {
		bad("listen", "%q: want host:port, as in 127.0.0.1:%d", c.Listen, DefaultPort)
	} else if n, err := strconv.ParseUint(port, 10, 16); err != nil {
		bad("listen", "port %q is not a number from 0 to 65535", port)
	} else if n == 0 && c.Advertise != "" {
		bad("listen", "port 0 takes any free port, so advertise must be left empty")
	}
	if c.Advertise == "" && err == nil && unspecified(host) {
		bad("advertise", "listen %q is a wildcard address: set the address at which other nodes reach this one", c.Listen)
	}
	if c.Advertise != "" {
		if h, p, err := net.SplitHostPort(c.Advertise); err != nil || unspecified(h) || p == "0" {
			bad("advertise", "%q: want an address and port that other nodes can reach", c.Advertise)
		}
	}
	for _, p := range c.Peers {
		if _, _, err := net.SplitHostPort(p); err != nil {
			bad("peers", "%q: want host:port", p)
		}
	}
	if len(c.Name) > 128 {
		bad("name", "%d bytes, at most 128", len(c.Name))
	}
	if !slices.Contains([]string{"trace", "debug", "info", "warn", "error"}, c.Log.Level) {
		bad("log.level", "%q: want trace, debug, info, warn or error", c.Log.Level)
	}
	if c.Log.Format != "text" && c.Log.Format != "json" {
		bad("log.format", "%q: want text or json", c.Log.Format)
	}
	if c.Voters < 1 || c.Voters > 9 || c.Voters%2 == 0 {
		bad("voters", "%d: want an odd number from 1 to 9", c.Voters)
	}
	if c.CacheMinFree < 0 || c.CacheMinFree > 90 {
		bad("cache_min_free", "%d: want a percentage from 0 to 90", c.CacheMinFree)
	}
	if c.ReservedMemoryBytes < 0 {
		bad("reserved_memory_bytes", "must not be negative")
	}
	if c.CPUMillis < -1 || c.MemoryBytes < -1 || c.OutputBytes < 0 {
		bad("cpu_millis, memory_bytes, output_bytes", "must not be negative (-1 takes no tasks)")
	}
	if max := int64(runtime.NumCPU()) * 64_000; c.CPUMillis > max {
		bad("cpu_millis", "%d is more than 64 times what this host has", c.CPUMillis)
	}
	if d := time.Duration(c.Lease); d < 500*time.Millisecond || d >= fsm.RemoveGrace {
		// Longer, and a removed worker could still run what another was given.
		bad("lease", "%v: want 500ms to less than %v; to outlast longer outages, give tasks --lost-after", d, fsm.RemoveGrace)
	}
	if d := time.Duration(c.StopLimit); d < 0 || d > 24*time.Hour {
		bad("stop_limit", "%v: want 0s to 24h", d)
	}
	if d := time.Duration(c.Drain); d < 0 || d > 24*time.Hour {
		bad("drain", "%v: want 0s to 24h", d)
	}
	if d := time.Duration(c.StallLimit); d < 100*time.Millisecond {
		bad("stall_limit", "%v: at least 100ms", d)
	}
	if d := time.Duration(c.Stable); d < 10*time.Millisecond || d > time.Hour {
		bad("stable", "%v: want 10ms to 1h", d)
	}
	if d := time.Duration(c.ReplaceAfter); d != 0 && d < 3*time.Second {
		bad("replace_after", "%v: at least 3s", d)
	}
	hb, el, le := time.Duration(c.Raft.Heartbeat), time.Duration(c.Raft.Election), time.Duration(c.Raft.Lease)
	if hb < 5*time.Millisecond || el < hb || le > hb || le < 5*time.Millisecond {
		bad("raft", "heartbeat %v, election %v, leader_lease %v: want 5ms or more, election not below and leader_lease not above heartbeat", hb, el, le)
	}
	if w := c.Sandbox.WarmMax; w < -1 || w > maxWarm {
		bad("sandbox.warm_max", "%d: want -1 (none) to %d, 0 for the default", w, maxWarm)
	}
	if dir := c.Sandbox.GVisor; dir != "" && !filepath.IsAbs(dir) {
		bad("sandbox.gvisor", "%q is not an absolute path", dir)
	}
	if r := c.Sandbox.Root; r != "" && !filepath.IsAbs(r) {
		bad("sandbox.root", "%q is not an absolute path", r)
	}
	if err := images.CheckHelpers(c.CredentialHelpers); err != nil {
		bad("credential_helpers", "%v", err)
	}
	if _, err := policy.NewHost(c.Sandbox.Paths); err != nil {
		bad("sandbox.paths", "%v", err)
	}
	if err := c.Sandbox.ValidateAccounts(); err != nil {
		errs = append(errs, err)
	}
	if err := c.Sandbox.ValidateUIDs(); err != nil {
		bad("sandbox.uid_base, sandbox.uid_count", "%v", err)
	}
	if _, err := c.Sandbox.dialer(); err != nil {
		errs = append(errs, err)
	}
	if err := c.Sandbox.deviceConfig().Validate(); err != nil {
		errs = append(errs, err)
	}
	c.validateDeparture(bad)
	c.Join.validate(c.Peers, bad)
	c.TLS.validate(bad)
	if !validCgroup(c.Cgroup) {
		bad("cgroup", "%q: want lower-case letters, digits and - only", c.Cgroup)
	}
	if err := sandbox.ValidEtc(c.Sandbox.Etc); err != nil {
		bad("sandbox.etc", "%v", err)
	}
	if err := sandbox.ValidAllowMissing(c.Sandbox.AllowMissing); err != nil {
		bad("sandbox.allow_missing", "%v", err)
	}
	if len(errs) == 0 {
		if err := c.registrable(); err != nil {
			bad("name, labels, memory_bytes", "the cluster would refuse this node: %v", err)
		}
	}
	return errors.Join(errs...)
}

func unspecified(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || ip != nil && ip.IsUnspecified()
}

func validCgroup(s string) bool {
	for _, r := range s {
		if (r < 'a' || r > 'z') && (r < '0' || r > '9') && r != '-' {
			return false
		}
	}
	return len(s) <= 64
}
