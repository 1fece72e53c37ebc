package client

import (
	"fmt"
	"time"
)

// Node is a node as the API shows it.
type Node struct {
	ID              string            `json:"id"`
	Name            string            `json:"name,omitempty"`
	Addr            string            `json:"addr" doc:"host:port, UDP between nodes and TCP for clients"`
	Version         string            `json:"version,omitempty"`
	State           string            `json:"state" enum:"ready,cordoned,draining,lost,removed"`
	Role            string            `json:"role" enum:"leader,voter,replica,server,worker" doc:"Role in the Raft group; server is one that is not in it at present"`
	CPUMillis       int               `json:"cpu_millis"`
	MemoryBytes     int64             `json:"memory_bytes"`
	UsedCPUMillis   int               `json:"used_cpu_millis"`
	UsedMemoryBytes int64             `json:"used_memory_bytes"`
	Running         int               `json:"running" doc:"Attempts running there"`
	Labels          map[string]string `json:"labels,omitempty"`
	Abilities       []string          `json:"abilities,omitempty" doc:"What its sandbox enforces"`
	Weaker          []string          `json:"weaker,omitempty" doc:"Missing isolation features, allowed by sandbox.allow_missing"`
	NoTasks         string            `json:"no_tasks,omitempty" doc:"Why it runs no tasks, although it is up"`
	FeatureLevel    int               `json:"feature_level,omitempty" doc:"Highest feature level that the node supports"`
	Gossip          string            `json:"gossip,omitempty" enum:"alive,suspect,dead,left,unknown" doc:"A hint; only commands change membership"`

	DiskBytes     int64 `json:"disk_bytes,omitempty" doc:"Size of the file system with its data directory; absent until it has reported"`
	FreeDiskBytes int64 `json:"free_disk_bytes,omitempty" doc:"Including caches, without the space kept for the Raft log"`
	LowDisk       bool  `json:"low_disk,omitempty"`

	Cordon     *NodeNote `json:"cordon,omitempty" doc:"Present while it is cordoned"`
	Drain      *NodeNote `json:"drain,omitempty" doc:"Present while it is drained, unless that began below feature level 5"`
	LostGVisor bool      `json:"lost_gvisor,omitempty" doc:"It offered gVisor before, and no longer does"`

	Window *DrainWindow `json:"window,omitempty" doc:"Present from when a drain is scheduled until the node is undrained"`

	Ephemeral bool `json:"ephemeral,omitempty" doc:"A worker that leaves the cluster when it stops, and is removed when it stays lost"`

	Replaces   string `json:"replaces,omitempty" doc:"The ID of its predecessor on its host, whose work counts against its capacity"`
	ReplacedBy string `json:"replaced_by,omitempty" doc:"The ID of its successor"`
	Retiring   bool   `json:"retiring,omitempty" doc:"Its successor has started, so it takes no new work; its state is cordoned"`

	ExitWaitsFor *WaitReason `json:"exit_waits_for,omitempty" doc:"What keeps an ephemeral worker from its idle exit, or a retiring one in the cluster; only when one node is read"`

	UnsavedWorkspaces []UnsavedWorkspace `json:"unsaved_workspaces,omitempty" doc:"Workspaces that may have files only on this node; left out of lists"`

	Devices     Devices `json:"devices,omitempty" doc:"The units that it offers, by kind"`
	UsedDevices Devices `json:"used_devices,omitempty"`
	GPUModels   Devices `json:"gpu_models,omitempty" doc:"Its units of the kind gpu, by model"`
	// DeviceReservePercent is the node's setting sandbox.device_reserve.
	DeviceReservePercent int `json:"device_reserve_percent,omitempty" doc:"The part of its CPUs and memory that is kept for tasks with a device"`
}

// NodeList is every node.
type NodeList struct {
	Nodes []Node `json:"nodes"`
	Index uint64 `json:"index"`
}

// ClusterStatus is the cluster as the answering node sees it.
type ClusterStatus struct {
	ClusterID    string   `json:"cluster_id"`
	Leader       string   `json:"leader,omitempty" doc:"Node ID; empty while there is none"`
	LeaderAddr   string   `json:"leader_addr,omitempty"`
	Term         uint64   `json:"term"`
	Index        uint64   `json:"index" doc:"Last applied log index here"`
	CommitIndex  uint64   `json:"commit_index"`
	AnsweredBy   string   `json:"answered_by"`
	Members      []Member `json:"members"`
	Tolerates    int      `json:"tolerates" doc:"Voters that may fail before writes stop or stored files become unavailable"`
	Queued       int      `json:"queued"`
	Running      int      `json:"running"`
	Finished     int      `json:"finished" doc:"Terminal tasks still kept"`
	FeatureLevel int      `json:"feature_level" doc:"Active feature level; rises when every node supports the next one"`
	CAPin        string   `json:"ca_pin" doc:"SHA-256 of the cluster CA's public key"`
	StateHash    string   `json:"state_hash,omitempty" doc:"Hash of the state at index; only if asked for"`

	Retiring []Retirement `json:"retiring,omitempty" doc:"The nodes that are being replaced"`

	Redundancy *Redundancy `json:"redundancy,omitempty" doc:"Of the stored files; absent until the leader has counted the copies"`

	Bucket *BucketStatus `json:"bucket,omitempty" doc:"Absent unless files are stored in S3"`

	NeverBackedUp bool             `json:"never_backed_up,omitempty" doc:"No backup or snapshot of this cluster has been recorded"`
	Problems      []ClusterProblem `json:"problems,omitzero" doc:"What is wrong now, critical problems first"`

	Restarts *Restarts `json:"restarts,omitempty" doc:"Work that has had to start again, or has failed instead, in the last hour; this is no problem"`
}

// Member is one server of the raft group.
type Member struct {
	ID           string `json:"id"`
	Name         string `json:"name,omitempty"`
	Addr         string `json:"addr"`
	Role         string `json:"role" enum:"leader,voter,replica"`
	Healthy      bool   `json:"healthy"`
	FeatureLevel int    `json:"feature_level,omitempty" doc:"Highest feature level that the node supports"`
}

// Token is an API or join token without its secret.
type Token struct {
	ID        string     `json:"id"`
	Name      string     `json:"name,omitempty"`
	Role      string     `json:"role" doc:"viewer, submitter, operator, admin, auditor, none, node, worker or a custom role"`
	CreatedAt time.Time  `json:"created_at"`
	ExpiresAt *time.Time `json:"expires_at,omitempty"`
	UsesLeft  *int       `json:"uses_left,omitempty" doc:"Join tokens: nodes that may still join"`
	Ephemeral bool       `json:"ephemeral,omitempty" doc:"It admits ephemeral workers"`
	Replaces  string     `json:"replaces,omitempty" doc:"The ID of the node whose successor it admits"`

	Namespace     string             `json:"namespace,omitempty" doc:"The only namespace that the token reaches"`
	Restrictions  *TokenRestrictions `json:"restrictions,omitempty"`
	RotateEvery   Duration           `json:"rotate_every,omitempty"`
	RotatedAt     *time.Time         `json:"rotated_at,omitempty"`
	RotationDueAt *time.Time         `json:"rotation_due_at,omitempty"`
	OverlapEndsAt *time.Time         `json:"overlap_ends_at,omitempty" doc:"When the previous secret stops working"`
	UseCount      uint64             `json:"use_count,omitempty" doc:"Approximate number of requests; only in lists"`
	LastUsedAt    *time.Time         `json:"last_used_at,omitempty" doc:"Only in lists"`

	CreatedBy string `json:"created_by,omitempty" doc:"A principal; deleted:NAME for a deleted user; absent if the token is older than this record"`
	Owner     string `json:"owner,omitempty" doc:"Like created_by, but followed through tokens that created tokens"`
	OwnerGone bool   `json:"owner_gone,omitempty" doc:"The owner is a disabled or deleted user"`
	Personal  bool   `json:"personal,omitempty" doc:"The token acts as its owner, and ends with their account"`

	Suspended string `json:"suspended,omitempty" doc:"Why the token does not work at present; a transfer ends that, or for a personal token its user's confirmation"`
}

// TokenRequest asks for a new token.
type TokenRequest struct {
	Name string   `json:"name,omitempty" maxLength:"128"`
	Role string   `json:"role" doc:"viewer, submitter, operator, admin, auditor, none, node, worker or a custom role"`
	TTL  Duration `json:"ttl,omitempty" doc:"Empty: never expires; join tokens default to 1h"`
	Uses int      `json:"uses,omitempty" minimum:"0" maximum:"10000" doc:"Join tokens: how many nodes may join; default 1, or any number if ephemeral"`

	Ephemeral bool `json:"ephemeral,omitempty" doc:"With role worker: its workers leave the cluster when they stop, and are removed when they stay lost"`

	Replaces string `json:"replaces,omitempty" maxLength:"128" doc:"With role worker: the ID of a node on the new worker's host, which finishes its work and leaves"`

	JoinAddr string `json:"join_addr,omitempty" maxLength:"255" doc:"Join tokens: a host:port whose name resolves to the servers, in place of their current addresses"`

	Namespace    string             `json:"namespace,omitempty" maxLength:"63" doc:"Confine the token; default: the namespace that the request names, if any"`
	Restrictions *TokenRestrictions `json:"restrictions,omitempty"`
	RotateEvery  Duration           `json:"rotate_every,omitempty" doc:"After this long without a rotation, the token can only rotate itself"`
}

// NewToken is a token with its secret, shown this once.
type NewToken struct {
	Token
	Secret string `json:"secret" doc:"The whole token to present; it is not stored and cannot be shown again"`

	Warning string `json:"warning,omitempty" doc:"Why the token may stop working before it expires"`
}

// Policy are the rules of what specs may be granted, in Cedar.
type Policy struct {
	Text    string `json:"text" doc:"Custom rules; empty if there are none"`
	BuiltIn string `json:"built_in" doc:"Built-in rules, which always apply"`
	Warning string `json:"warning,omitempty" doc:"A stored rule that does not do what it appears to"`
	Index   uint64 `json:"index"`

	Digest string `json:"digest,omitempty" doc:"Identifies the custom rules, for if_digest"`
	// Version is 0 before the first change.
	Version uint64 `json:"version,omitempty" doc:"Their place in the history"`
}

// Editable returns the custom rules after a comment with their digest. SetPolicy accepts any edit of
// that text which undoes no later change.
func (p *Policy) Editable() string {
	if p.Digest == "" {
		return p.Text
	}
	return fmt.Sprintf("// digest %s, version %d\n%s", p.Digest, p.Version, p.Text)
}

// PolicyRequest replaces the cluster's own rules.
type PolicyRequest struct {
	Text string `json:"text" maxLength:"66560" doc:"Custom rules, up to 64 KiB; if empty, only the built-in rules apply. A line such as '// digest sha256:...' names the rules that they were derived from, and is not stored"`

	IfDigest string `json:"if_digest,omitempty" doc:"Refuse the change unless the current rules have this digest"`
	Replace  bool   `json:"replace,omitempty" doc:"Accept the rules even if they end a forbid or undo a change"`
}

// TokenList is every token.
type TokenList struct {
	Tokens []Token `json:"tokens"`
	Index  uint64  `json:"index"`
}
