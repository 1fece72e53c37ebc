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
//
// make docs builds the reference from the tags doc and default. The latter only describes
// a default that Defaults lacks, or has in a form that is hard to read. The tag reload marks the keys
// that [Node.Reload] applies. The node reads those from its offer.
type Config struct {
	Data      string   `yaml:"data" doc:"Data directory; an absolute path"`
	Name      string   `yaml:"name" default:"the host name" doc:"Display name; at most 128 bytes"`
	Listen    string   `yaml:"listen" doc:"host:port, both UDP and TCP"`
	Advertise string   `yaml:"advertise" default:"listen" doc:"host:port at which others reach this node; required when listen is a wildcard address"`
	Peers     []string `yaml:"peers" doc:"Addresses to try when all known peer addresses have changed; with a join secret, those of all servers"`
	// Join holds the secrets with which nodes form and join a cluster by themselves.
	Join JoinConfig `yaml:"join"`
	// Lasting, if set, takes this configuration's place in the config.yaml of a new node.
	Lasting             *Config           `yaml:"-" json:"-"`
	Labels              map[string]string `yaml:"labels" reload:"yes" doc:"Matched by tasks' constraints"`
	Namespaces          []string          `yaml:"namespaces" reload:"yes" default:"all" doc:"Up to 16 namespaces, whose tasks and workspaces alone the node takes; see docs/operate/namespaces.md#nodes-for-one-tenant"`
	CPUMillis           int64             `yaml:"cpu_millis" reload:"yes" default:"1000 per CPU, or the cgroup limit" doc:"Total CPU for tasks; at most 64,000 per CPU; -1 accepts no tasks; see docs/operate/hosts.md#cgroups"`
	MemoryBytes         int64             `yaml:"memory_bytes" reload:"yes" default:"7/8 of memory or of the cgroup limit" doc:"Total memory for tasks; -1 accepts no tasks"`
	ReservedMemoryBytes int64             `yaml:"reserved_memory_bytes" reload:"yes" doc:"Memory for other programs, such as a server beside a worker; the node treats the host as that much smaller, by at most half"`
	OutputBytes         int64             `yaml:"output_bytes" default:"10 GiB" doc:"Disk space for task output"`
	CacheMinFree        int               `yaml:"cache_min_free" doc:"Percentage of the data directory's file system that caches leave free, where that is more than the reserve; at most 90; see docs/reference/limits.md#disk"`
	// Log is how the node speaks.
	Log          LogConfig `yaml:"log"`
	Drain        Duration  `yaml:"drain" reload:"yes" doc:"How long a stopping node lets tasks finish; 0s to 24h"`
	StopLimit    Duration  `yaml:"stop_limit" reload:"yes" default:"2h" doc:"How much longer it waits for tasks that are within their --grace or are storing their files; 0s to 24h"`
	Notice       Duration  `yaml:"notice" doc:"How long an ephemeral worker has to shut down, in place of stop_limit; 5s to 24h; see docs/operate/cloud.md#the-notice"`
	NoticeDrain  Duration  `yaml:"notice_drain" default:"a sixth of notice, or drain if that is less" doc:"How much of the notice its tasks get to finish; at most three quarters"`
	IdleExit     Duration  `yaml:"idle_exit" default:"never" doc:"How long an ephemeral worker may be idle before it leaves and exits; at least 1s"`
	Lease        Duration  `yaml:"lease" doc:"How long a worker may be silent, or store nothing, before it counts as lost; its attempts go on for their tolerance, and are then frozen; at least 500ms and less than 15s; must match on all nodes; see docs/operate/recovery.md#tolerances"`
	StallLimit   Duration  `yaml:"stall_limit" doc:"Longest log write before a leader resigns and the status reports a stall; minimum 100ms; see docs/operate/recovery.md#full-or-slow-disk"`
	Voters       int       `yaml:"voters" doc:"Maximum number of voters; odd, 1 to 9; the leader's value applies"`
	Stable       Duration  `yaml:"stable" doc:"How long a node must be healthy to become a voter; 10ms to 1h; the leader's value applies"`
	ReplaceAfter Duration  `yaml:"replace_after" doc:"How long a voter may be silent before a healthy replica gets its vote; at least 3s; the leader's value applies"`
	// SweepEvery, for tests, is the pause between two searches of the disk or the bucket for what was deleted.
	SweepEvery time.Duration `yaml:"-" json:"-"`
	// RosterEvery, for tests, is the mean pause between a worker-only node's requests for the list of servers.
	RosterEvery time.Duration `yaml:"-" json:"-"`
	// ClockAhead, for tests, makes the node's clock wrong.
	ClockAhead   time.Duration `yaml:"-" json:"-"`
	QueueBound   uint64        `yaml:"queue_bound" default:"1,000,000" doc:"Maximum queued and running tasks; read only by init"`
	FinishedKept uint64        `yaml:"finished_kept" default:"100,000" doc:"Finished tasks kept in memory before they are archived, at most 100,000; read only by init; see docs/operate/storage.md#retention"`
	// Raft are the timers; leave them alone unless measured.
	Raft   RaftConfig `yaml:"raft"`
	Cgroup string     `yaml:"cgroup" default:"derived from the node ID" doc:"Name of the sandboxes' parent cgroup; lower-case letters, digits and -"`
	// Sandbox is how this node runs attempts.
	Sandbox           SandboxConfig     `yaml:"sandbox"`
	CredentialHelpers map[string]string `yaml:"credential_helpers" doc:"Docker's credential helper for each registry that has one; must match on all servers; see docs/run/images.md#credential-helpers"`
	// TLS sets the certificates that clients see.
	TLS        TLSConfig `yaml:"tls"`
	UnsealFile string    `yaml:"unseal_file" doc:"File with the passphrase, key or recovery key of a sealed data directory; see docs/operate/keyring.md#sealed-data-directories"`
	// Passphrase is called if the data directory is sealed by one and no file supplies it.
	Passphrase func() (string, error) `yaml:"-" json:"-"`
	// Reread returns the configuration as a start would get it now. Without it, the node cannot reload.
	Reread func() (Config, error) `yaml:"-" json:"-"`
}

// SandboxConfig is how a node runs attempts.
type SandboxConfig struct {
	AllowMissing []string `yaml:"allow_missing" doc:"Isolation features that this host may lack: landlock, swap_accounting, time_namespace; see docs/operate/hosts.md#run-without-an-isolation-feature"`
	WarmMax      int      `yaml:"warm_max" default:"derived from cores and memory" doc:"Maximum warm sandboxes, about 0.5 MiB each; at most 1024; it also bounds gVisor's spares, and -1 disables both; see docs/agents/gvisor.md#faster-creates"`
	Root         string   `yaml:"root" default:"the host's root" doc:"Directory whose usr, bin, sbin and lib* tasks see; must be searchable by other users"`
	Etc          []string `yaml:"etc" doc:"Files and directories below /etc that every task without an image may read, such as /etc/R; see docs/run/sandbox.md#configuration-in-etc"`
	Paths        []string `yaml:"paths" reload:"yes" default:"none; all with dev" doc:"Host trees that may be granted: /srv/data is read-only, /srv/out:rw writable, and /mnt/lab:rw:user=NAME:group=NAME used as that account; see docs/run/mounts.md and docs/run/mounts.md#nfs-fuse-and-group-directories"`
	AccountPaths []string `yaml:"account_paths" reload:"yes" doc:"Host trees that tasks may mount as their host account, as in /mnt/lab:rw; see docs/run/host-accounts.md"`
	AccountHomes []string `yaml:"account_homes" reload:"yes" doc:"Likewise, the trees in which they may mount their own home"`
	AccountUIDs  []string `yaml:"account_uids" doc:"Up to four ranges of user IDs that such an account may have, as in 1000-59999"`
	AccountGIDs  []string `yaml:"account_gids" doc:"Likewise for its groups"`

	AccountCheckGroups bool `yaml:"account_check_groups" reload:"yes" doc:"Each attempt loses the bound groups that this host no longer gives its account, and waits if the host has given its user ID to somebody else; see docs/run/host-accounts.md#when-a-user-id-is-reused"`
	AccountContainers  bool `yaml:"account_containers" doc:"Tasks with a host account may ask to run Apptainer, which exposes more of the kernel; see docs/run/slurm-pipelines.md#apptainer"`
	// LocalAccount is the host account of those who use the node's socket. It is for a cluster of one node.
	LocalAccount        *client.HostAccount `yaml:"-" json:"-"`
	Devices             []string            `yaml:"devices" reload:"yes" doc:"GPUs and other devices that tasks may have; see docs/run/devices.md#offer-devices"`
	CDIDirs             []string            `yaml:"cdi_dirs" reload:"yes" default:"/etc/cdi, /var/run/cdi" doc:"Directories with CDI specs; a later one overrides an earlier one"`
	DeviceReserve       int                 `yaml:"device_reserve" reload:"yes" default:"50 with GPUs, otherwise none" doc:"Percentage of CPUs and memory that is kept for tasks with a device; at most 90, and -1 for none"`
	UIDBase             int                 `yaml:"uid_base" default:"above 2,000,000,000" doc:"First of the user and group IDs under which attempts run, at least 1000; set both this and uid_count, or neither; see docs/operate/hosts.md#containers"`
	UIDCount            int                 `yaml:"uid_count" default:"65,536" doc:"Number of IDs, at least 16; each running or warm sandbox uses one"`
	GVisor              string              `yaml:"gvisor" default:"gvisor beside the binary, or lib/holdfast/gvisor under its prefix or /usr/local" doc:"Directory with gVisor; see docs/agents/gvisor.md#install-it"`
	EgressAllow         []string            `yaml:"egress_allow" reload:"yes" doc:"Loopback, private and link-local CIDR ranges that tasks may be granted"`
	EgressProxy         string              `yaml:"egress_proxy" reload:"yes" doc:"Upstream proxy, http://[USER:PASSWORD@]HOST:PORT or https://..."`
	EgressProxyResolves bool                `yaml:"egress_proxy_resolves" reload:"yes" doc:"Send names instead of checked addresses to the upstream proxy, which must then refuse private destinations itself"`
	EgressNoProxy       []string            `yaml:"egress_no_proxy" reload:"yes" doc:"Domains, addresses and CIDR ranges that skip the upstream proxy, as in NO_PROXY"`
	EgressCAFile        string              `yaml:"egress_ca_file" reload:"yes" doc:"PEM certificates trusted for destinations, besides the system's"`
}

// LogConfig is how the node speaks.
type LogConfig struct {
	Level  string `yaml:"level" reload:"yes" doc:"trace, debug, info, warn, error"`
	Format string `yaml:"format" doc:"text or json"`
	File   string `yaml:"file" default:"standard error" doc:"Log file, rotated by size"`
	MaxMiB int    `yaml:"max_mib" doc:"MiB per log file"`
	Keep   int    `yaml:"keep" doc:"Rotated files kept"`
}

// RaftConfig are the timers of elections.
type RaftConfig struct {
	Heartbeat Duration `yaml:"heartbeat" doc:"Heartbeat timeout; the three Raft timers were tuned by measurement and rarely need changing"`
	Election  Duration `yaml:"election" doc:"Election timeout; at least heartbeat"`
	Lease     Duration `yaml:"leader_lease" doc:"How long a leader stays leader without quorum; at most heartbeat"`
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
	if v, ok := lookup("HOLDFAST_NAMESPACES"); ok {
		c.Namespaces = strings.FieldsFunc(v, func(r rune) bool { return r == ',' || r == ' ' })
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
	if v, ok := lookup("HOLDFAST_SANDBOX_ACCOUNT_CHECK_GROUPS"); ok {
		var err error
		if c.Sandbox.AccountCheckGroups, err = strconv.ParseBool(v); err != nil {
			errs = append(errs, fmt.Errorf("HOLDFAST_SANDBOX_ACCOUNT_CHECK_GROUPS is %.20q, want 1 or 0", v))
		}
	}
	if v, ok := lookup("HOLDFAST_SANDBOX_ACCOUNT_CONTAINERS"); ok {
		var err error
		if c.Sandbox.AccountContainers, err = strconv.ParseBool(v); err != nil {
			errs = append(errs, fmt.Errorf("HOLDFAST_SANDBOX_ACCOUNT_CONTAINERS is %.20q, want 1 or 0", v))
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
	if err := validateNamespaces(c.Namespaces); err != nil {
		bad("namespaces", "%v", err)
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
