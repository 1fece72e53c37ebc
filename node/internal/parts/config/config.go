package config

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/textfile"
	"holdfast/internal/units"
	"holdfast/node/internal/lib/devices"
	"holdfast/node/internal/lib/outbound"
)

// DefaultPort is the one UDP and TCP port of a node.
const DefaultPort = 7700

// Config is what one node is told. The zero value of a field takes the
// default that Defaults documents.
//
// make docs builds the reference from the tags doc and default. The latter only describes
// a default that Defaults lacks, or has in a form that is hard to read. The tag reload marks the keys
// that a reload applies. The node reads those from its offer.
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
	Namespaces          []string          `yaml:"namespaces" reload:"yes" default:"those of the node that it replaces, or all" doc:"Up to 16 namespaces, whose tasks and workspaces alone the node takes; see docs/operate/namespaces.md#nodes-for-one-tenant"`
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

	AccountCheckGroups bool `yaml:"account_check_groups" reload:"yes" doc:"An attempt also waits if this host has never known its account; see docs/run/host-accounts.md#when-the-hosts-groups-change"`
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
	b, err := textfile.ReadStoredYAML(path, textfile.MaxSize)
	if err == nil {
		err = textfile.Unmarshal(path, b, &c)
	}
	if err != nil {
		return c, fmt.Errorf("read configuration: %w", err)
	}
	return c, nil
}

// Advertised is the address at which others reach the node.
func (c *Config) Advertised() string {
	if c.Advertise != "" {
		return c.Advertise
	}
	return c.Listen
}

func (c *Config) NodeLabels() []fsm.Label {
	var out []fsm.Label
	for k, v := range c.Labels {
		out = append(out, fsm.Label{Key: k, Value: v})
	}
	slices.SortFunc(out, func(a, b fsm.Label) int { return cmp.Compare(a.Key, b.Key) })
	return out
}

// Dialer returns the dialer for destinations that tasks and their submitters choose.
func (c SandboxConfig) Dialer() (*outbound.Dialer, error) {
	return outbound.New(outbound.Config{
		Allow: c.EgressAllow, Proxy: c.EgressProxy, ProxyResolves: c.EgressProxyResolves, NoProxy: c.EgressNoProxy, CAFile: c.EgressCAFile,
	})
}

func (c SandboxConfig) DeviceConfig() devices.Config {
	return devices.Config{Offers: c.Devices, SpecDirs: c.CDIDirs, ReservePercent: c.DeviceReserve}
}
