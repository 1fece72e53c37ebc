// Package agent is the protocol between a node and the agent in a gVisor sandbox.
//
// The node opens one TCP connection for each request, and sends a Request. The agent
// sends a Reply, or one for each change during OpRun. Both ends are the same program.
//
// Root in the sandbox can replace the agent, so the node trusts no reply.
package agent

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net/netip"
)

const (
	// Path is where a sandbox sees this program, which runs there under the name Name.
	Path = "/run/holdfast-agent"
	Name = "holdfast-agent"

	// Port needs root to bind.
	Port = 1

	maxMessageBytes = 1 << 20
)

// The two ends of a sandbox's link. RFC 7335 keeps these addresses off every network.
var (
	NodeAddress  = netip.MustParseAddr("192.0.0.5")
	GuestAddress = netip.MustParseAddr("192.0.0.6")
)

// Op is what a request does.
type Op string

// The operations. After the reply to OpDial or OpSession, the connection carries their data.
const (
	OpRun     Op = "run"
	OpStop    Op = "stop"
	OpForward Op = "forward"
	OpRead    Op = "read"
	OpDial    Op = "dial"
	OpSession Op = "session"
)

// Request has the fields of its Op.
type Request struct {
	Op   Op
	Run  Run    `json:",omitzero"`
	Port uint16 `json:",omitempty"`

	// Forwards maps loopback addresses of the sandbox to where their connections go.
	Forwards map[netip.AddrPort]netip.AddrPort `json:",omitempty"`

	Path     string `json:",omitempty"`
	MaxBytes int64  `json:",omitempty"`
}

// Run sets a sandbox's limits and default user, and starts its command. Without a command
// it lasts until OpStop, and may be repeated after a restore.
type Run struct {
	Command, Env [][]byte // not always UTF-8
	WorkDir      string
	OneOutput    bool // both go to stdout, in their order
	UID, GID     uint32
	MemoryBytes  int64
	PIDs         int64
}

// Reply answers a request.
type Reply struct {
	Error   string `json:",omitempty"`
	Refused bool   `json:",omitempty"` // nothing listens on the port
	Content []byte `json:",omitempty"`

	Busy bool  `json:",omitempty"` // there are processes besides the agent
	Exit *Exit `json:",omitempty"` // in the last reply to OpRun
}

// Exit says how a sandbox's command ended.
type Exit struct {
	Status      uint32 // as from wait4
	StartError  string `json:",omitempty"`
	MemoryKills int64  `json:",omitempty"`
}

// Write sends a message.
func Write(w io.Writer, message any) error {
	text, err := json.Marshal(message)
	if err != nil {
		return err
	}
	_, err = w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(text))), text...))
	return err
}

// Read receives a message, and no byte beyond it.
func Read(r io.Reader, message any) error {
	var size uint32
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return err
	}
	if size > maxMessageBytes {
		return fmt.Errorf("a message of %d bytes exceeds the limit of %d", size, maxMessageBytes)
	}
	text, err := io.ReadAll(io.LimitReader(r, int64(size)))
	if err != nil {
		return err
	}
	return json.Unmarshal(text, message)
}
