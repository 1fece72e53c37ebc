package scenario

import "time"

// The aims that many faults share.
var (
	oneOrMore = []string{"leader", "follower", "holder(task)", "minority", "majority", "all", "node(n)", "any"}
	oneNode   = []string{"leader", "follower", "holder(task)", "node(n)", "any"}
	remote    = []string{"holder(task)", "follower", "node(n)", "any"} // but never who leads
	links     = []string{"any", "link(a,b)", "leader", "follower", "holder(task)", "minority", "all", "node(n)"}
	whole     = []string{Nothing}

	everywhere = []Tier{Sim, Live, Gameday}
	simAndLive = []Tier{Sim, Live}
	liveOnly   = []Tier{Live}
)

const sec = Duration(time.Second)

func ratio(name, value, about string) Param { return Param{name, Ratio, value, nil, about, false} }
func span(name, value, about string) Param  { return Param{name, Time, value, nil, about, false} }
func count(name, value, about string) Param { return Param{name, Count, value, nil, about, false} }
func choice(name, about string, of ...string) Param {
	return Param{name, Choice, of[0], of, about, false}
}

// part is the choice among the subdirectories of a data directory, and some more names in it.
func part(more ...string) []Param {
	directories := []string{"outputs", "audit", "events", "blobs", "snapshots", "images", "workspaces"}
	return []Param{choice("part", "of the data directory", append(directories, more...)...)}
}

// LosesKey reports whether the part that a step takes away is one that a node cannot make again.
func (s Step) LosesKey() bool { return s.With["part"] == "node.key" }

// some is a parameter that must not be zero.
func some(p Param) Param { p.Some = true; return p }

// Affects reports whether a link fault applies to a packet that leaves the target
// (outbound) or reaches it (inbound).
func (s Step) Affects(outbound, inbound bool) bool {
	direction := s.With["direction"]
	return outbound && direction != "in" || inbound && direction != "out"
}

// Faults is the catalogue.
var Faults = []Fault{
	// Process.
	{"kill", "process", "kill -9, then restart on heal", oneOrMore, 2 * sec, nil, everywhere, nil},
	{"kill-during", "process", "kill -9 during a chosen operation", oneNode, 2 * sec,
		[]Param{choice("moment", "the operation to interrupt", "append", "apply", "snapshot", "report")}, simAndLive, nil},
	{"pause", "process", "SIGSTOP, and SIGCONT at the heal", oneOrMore, 3 * sec, nil, everywhere, nil},
	{"freeze", "process", "freeze the node and its tasks with the cgroup freezer", oneOrMore, 2 * sec, nil, liveOnly, []Need{NeedCgroup}},
	{"restart-loop", "process", "kill -9 and start again, over and over", oneNode, 8 * sec,
		[]Param{some(span("every", "1s", "from one kill to the next"))}, simAndLive, nil},
	{"oom", "process", "the memory limit falls below what the node uses: the kernel kills it", oneNode, 3 * sec, nil, liveOnly, []Need{NeedCgroup}},
	{"starve-descriptors", "process", "exhaust the node's file descriptors", oneNode, 5 * sec, nil, liveOnly, nil},
	{"starve-cpu", "process", "a small share of one CPU", oneOrMore, 5 * sec,
		[]Param{ratio("share", "5%", "of one CPU")}, liveOnly, []Need{NeedCgroup}},
	{"busy-host", "process", "other programs on the host want all of its CPU time", whole, 5 * sec,
		[]Param{some(count("loops", "8", "for each core"))}, liveOnly, nil},

	// Network.
	{"isolate", "network", "the target cannot reach the other nodes, nor they it", oneOrMore, 4 * sec, nil, simAndLive, []Need{NeedSwitch}},
	{"partition", "network", "split the nodes into groups", whole, 4 * sec,
		[]Param{choice("shape", "halves; a ring, where each reaches its two neighbours; or two halves with one node that reaches both", "halves", "ring", "bridge")}, simAndLive, []Need{NeedSwitch}},
	{"cut-followers", "network", "the other nodes reach the leader, but not each other", []string{"leader"}, 4 * sec, nil, liveOnly, []Need{NeedSwitch}},
	{"deaf", "network", "drop the target's inbound packets", oneOrMore, 4 * sec, nil, simAndLive, []Need{NeedSwitch}},
	{"mute", "network", "drop the target's outbound packets", oneOrMore, 4 * sec, nil, simAndLive, []Need{NeedSwitch}},
	{"flap", "network", "repeatedly cut and restore the link", oneOrMore, 6 * sec,
		[]Param{some(span("up", "300ms", "with a network")), some(span("down", "300ms", "without"))}, simAndLive, []Need{NeedSwitch}},
	{"cut-clients", "network", "no client reaches the target; the nodes reach each other", oneOrMore, 4 * sec, nil, simAndLive, []Need{NeedSwitch}},
	{"loss", "network", "packets are lost", links, 5 * sec, []Param{ratio("share", "20%", "of the packets"),
		choice("direction", "as seen from the target, or from a in link(a,b)", "both", "in", "out")}, simAndLive, []Need{NeedSwitch}},
	{"delay", "network", "packets are delayed", links, 5 * sec,
		[]Param{span("by", "100ms", "each"), span("jitter", "0s", "maximum extra delay")}, simAndLive, []Need{NeedSwitch}},
	{"duplicate", "network", "packets are duplicated", links, 5 * sec, []Param{ratio("share", "30%", "of the packets")}, simAndLive, []Need{NeedSwitch}},
	{"reorder", "network", "packets overtake each other", links, 5 * sec,
		[]Param{ratio("share", "30%", "of the packets are late"), span("by", "20ms", "so late")}, simAndLive, []Need{NeedSwitch}},
	{"corrupt", "network", "a bit of a packet flips", links, 5 * sec, []Param{ratio("share", "5%", "of the packets")}, liveOnly, []Need{NeedSwitch}},
	{"throttle", "network", "little bandwidth, with a short queue", links, 5 * sec, []Param{some(count("kbit", "512", "per second"))}, liveOnly, []Need{NeedSwitch}},
	{"mtu", "network", "larger packets vanish, as in a broken tunnel", links, 5 * sec, []Param{some(count("bytes", "600", "the largest IP packet that passes"))}, liveOnly, []Need{NeedSwitch}},

	// Disk.
	{"disk-full", "disk", "no free block", oneNode, 4 * sec, nil, simAndLive, []Need{NeedDisk}},
	{"disk-write-error", "disk", "writes fail with EIO", oneNode, 4 * sec, nil, simAndLive, []Need{NeedCalls}},
	{"disk-sync-error", "disk", "fsync fails with EIO", oneNode, 4 * sec,
		[]Param{count("nth", "0", "fail only the n-th call; 0 fails all")}, simAndLive, []Need{NeedCalls}},
	{"disk-slow", "disk", "every fsync takes longer", oneOrMore, 5 * sec, []Param{span("by", "50ms", "each")}, simAndLive, []Need{NeedCalls}},
	{"disk-hang", "disk", "writes block until healed", oneOrMore, 5 * sec, nil, simAndLive, []Need{NeedDisk}},
	{"power", "disk", "power failure: what was not synced is gone, and the process with it", oneOrMore, 2 * sec, nil, simAndLive, []Need{NeedDisk}},
	{"flip-byte", "disk", "stop the node, corrupt a byte of its log, restart it", oneNode, 2 * sec, nil, liveOnly, nil},
	{"truncate", "disk", "stop the node, truncate its log, restart it", oneNode, 2 * sec, nil, liveOnly, nil},
	{"lose-folder", "disk", "stop the node and empty its data directory; it must not vote under its old identity", oneNode, 2 * sec, nil, simAndLive, nil},
	{"lose-log", "disk", "stop the node and delete its log but not its keys; it must not vote under its old identity", oneNode, 2 * sec, nil, simAndLive, nil},
	{"damage-snapshot", "disk", "stop the node, corrupt a byte of its newest snapshot, restart it", oneNode, 2 * sec, nil, liveOnly, nil},
	{"part-read-only", "disk", "a part of the data directory, or all of it, becomes read-only", oneNode, 5 * sec, part("."), liveOnly, []Need{NeedDisk}},
	{"part-full", "disk", "a full file system is mounted over a part of the data directory", oneNode, 5 * sec, part(), liveOnly, []Need{NeedDisk}},
	{"part-missing", "disk", "a part of the data directory is deleted under the running node", oneNode, 5 * sec, part("node.key"), liveOnly, nil},
	{"share-hang", "disk", "a file system that some tasks mount does not respond", whole, 10 * sec, nil, liveOnly, []Need{NeedFUSE}},

	// Clock.
	{"clock-jump", "clock", "the wall clock of the node's process jumps, and back at the heal", oneOrMore, 5 * sec,
		[]Param{span("by", "1h", "negative: back")}, simAndLive, []Need{NeedClock}},
	{"clock-strobe", "clock", "the wall clock jumps back and forth", oneOrMore, 5 * sec,
		[]Param{span("by", "10s", "each way"), some(span("every", "200ms", "from one jump to the next"))}, simAndLive, []Need{NeedClock}},

	// Cluster.
	{"transfer", "cluster", "transfer leadership", whole, 0, []Param{some(count("times", "1", "one after the other"))}, simAndLive, nil},
	{"join", "cluster", "a new node joins, and is removed at the heal", whole, 6 * sec, nil, simAndLive, nil},
	{"leave", "cluster", "the target leaves permanently; a new node takes its place at the heal", oneNode, 3 * sec, nil, simAndLive, nil},
	{"replace", "cluster", "the target dies permanently and is removed; a new node joins at the heal", oneNode, 3 * sec, nil, simAndLive, nil},
	{"replace-all", "cluster", "every server in turn is removed and replaced by one whose disk is full; each refusal frees the disk and kills the leader", whole, 30 * sec, nil, liveOnly, []Need{NeedDisk}},
	{"change-voters", "cluster", "the voters change while one of three has failed; whenever the status tolerates a failure, another is killed", whole, 20 * sec,
		[]Param{choice("change", "replace the other follower, or add two voters", "replace", "grow"),
			choice("during", "the follower's failure", "disk-hang", "kill", "isolate")}, liveOnly, []Need{NeedDisk, NeedSwitch}},
	{"promote-during-snapshot", "cluster", "a new node joins while snapshots are made and sent", whole, 6 * sec, nil, simAndLive, nil},
	{"rolling-restart", "cluster", "restart each node in turn", whole, 0, nil, simAndLive, nil},
	{"rolling-upgrade", "cluster", "every node in turn starts with this build, from the previous one", whole, 0, nil, liveOnly, []Need{NeedBuild}},
	{"rolling-rollback", "cluster", "every node in turn starts with the previous build", whole, 0, nil, liveOnly, []Need{NeedBuild}},
	{"twin", "cluster", "a second process on the target's directory; it must be refused", oneNode, 5 * sec, nil, liveOnly, nil},

	// Worker.
	{"zombie", "worker", "pause a node with a running task for longer than its lease", oneNode, 14 * sec, nil, simAndLive, nil},
	{"report-cut", "worker", "the connection ends in the middle of a task's report", remote, 3 * sec, nil, simAndLive, []Need{NeedSwitch}},
	{"report-twice", "worker", "drop responses to reports, so that they are resent", remote, 4 * sec, nil, simAndLive, []Need{NeedSwitch}},
	{"report-late", "worker", "delay a task's report", remote, 10 * sec, nil, simAndLive, []Need{NeedSwitch}},

	// Client.
	{"client-twice", "client", "every write is sent twice, to two nodes", []string{Clients}, 6 * sec, nil, simAndLive, nil},
	{"client-deaf", "client", "drop responses to clients after the request was sent", []string{Clients}, 5 * sec,
		[]Param{ratio("share", "50%", "of the responses")}, simAndLive, []Need{NeedSwitch}},
	{"herd", "client", "many clients at once", []string{Clients}, 4 * sec, []Param{some(count("clients", "200", "at a time"))}, simAndLive, nil},

	// Outside service.
	{"bucket-slow", "service", "the bucket responds late", whole, 10 * sec, []Param{some(span("by", "3s", "each response"))}, liveOnly, []Need{NeedBucket}},
	{"bucket-throttle", "service", "the bucket refuses requests beyond a rate with 503 SlowDown", whole, 10 * sec,
		[]Param{some(count("rate", "2", "requests a second"))}, liveOnly, []Need{NeedBucket}},
	{"bucket-refuse", "service", "the bucket responds to every request with an error", whole, 10 * sec, nil, liveOnly, []Need{NeedBucket}},
	{"bucket-password", "service", "the bucket's key expires; the cluster gets a new one at the heal", whole, 10 * sec, nil, liveOnly, []Need{NeedBucket}},
	{"registry-slow", "service", "a registry responds late", whole, 10 * sec, []Param{some(span("by", "7s", "each response"))}, liveOnly, []Need{NeedRegistry}},
	{"registry-throttle", "service", "a registry refuses every request with 429 and Retry-After", whole, 10 * sec, nil, liveOnly, []Need{NeedRegistry}},
	{"registry-refuse", "service", "a registry responds to every request with an error", whole, 10 * sec, nil, liveOnly, []Need{NeedRegistry}},
	{"registry-password", "service", "a registry's password expires; the secret is replaced at the heal", whole, 10 * sec, nil, liveOnly, []Need{NeedRegistry}},
}
