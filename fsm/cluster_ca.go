package fsm

import (
	"fmt"
	"strings"
)

// CAEpoch counts the steps of all CA rotations, three for each. It lets a node
// ignore a state that is older than the certificates on its disk.
type CAEpoch uint64

// CAPhase is a step of a CA rotation.
type CAPhase uint8

// The phases, in order.
const (
	CAStable  CAPhase = iota // one CA
	CATrust                  // nodes add the next CA to their roots
	CAReissue                // all nodes trust it, so they switch to its certificates
	caPhases
)

// Phase returns the phase that the epoch stands for.
func (e CAEpoch) Phase() CAPhase { return CAPhase(e % CAEpoch(caPhases)) }

// CAKeyPair is a CA's certificate and private key in PEM.
type CAKeyPair struct {
	Cert []byte `cbor:"1,keyasint,omitempty"`
	Key  []byte `cbor:"2,keyasint,omitempty"`
}

func (c *CAKeyPair) validate() error {
	if len(c.Cert) == 0 || len(c.Cert) > maxCertBytes || len(c.Key) == 0 || len(c.Key) > maxCertBytes {
		return fmt.Errorf("the CA's certificate and key must have 1 to %d bytes", maxCertBytes)
	}
	return nil
}

// caRotation is the only row of its table. The current CA is in the cluster record.
type caRotation struct {
	Epoch CAEpoch   `cbor:"1,keyasint"`
	Next  CAKeyPair `cbor:"2,keyasint"`
}

const caRotationKey = "ca"

var caRotations = DefineTable(Table[caRotation]{
	Name: "ca_rotation", Section: 65, Level: 2, Backup: BackupOmit,
	Key: func(caRotation) string { return caRotationKey },
})

// KeyStatus is what a node last reported about its keys and certificates.
type KeyStatus struct {
	Node           NodeID  `cbor:"1,keyasint"`
	Epoch          CAEpoch `cbor:"2,keyasint,omitempty"` // stored on its disk and in use
	CertExpires    int64   `cbor:"3,keyasint,omitempty"` // Unix seconds
	APICertExpires int64   `cbor:"4,keyasint,omitempty"` // of the operator's certificate, if any
	SealState      string  `cbor:"5,keyasint,omitempty"`
	SealMethod     string  `cbor:"6,keyasint,omitempty"`
}

func (c *KeyStatus) validate() error {
	const year10000 = 253402300800 // neither X.509 nor JSON can express it
	if min(c.CertExpires, c.APICertExpires) < 0 || max(c.CertExpires, c.APICertExpires) >= year10000 {
		return fmt.Errorf("certificate expiry of node %s is out of range", c.Node)
	}
	if err := validateText("seal status", c.SealState+c.SealMethod, 0, maxNameBytes); err != nil {
		return err
	}
	return c.Node.validate()
}

// KeyStatuses holds the latest report of each node.
var KeyStatuses = DefineTable(Table[KeyStatus]{
	Name: "key_status", Section: 66, Level: 2, Backup: BackupOmit,
	Key: func(s KeyStatus) string { return string(s.Node) },
})

// CmdRotateCA starts a rotation to the CA in its body, a CAKeyPair.
var CmdRotateCA = DefineCommand(65, "rotate_ca", 2, func(tx *Tx, next *CAKeyPair) Result {
	r, _ := caRotations.Get(tx, caRotationKey)
	if r.Epoch.Phase() != CAStable {
		return refuse(CodeConflict, "a CA rotation is in progress: see holdfast ca status, and finish it with holdfast ca retire")
	}
	caRotations.Put(tx, caRotation{Epoch: r.Epoch + 1, Next: *next})
	return Result{}
})

// CmdReportKeys stores a KeyStatus, and ends the trust phase once every node has reached it.
var CmdReportKeys = DefineCommand(66, "report_keys", 2, func(tx *Tx, c *KeyStatus) Result {
	r, _ := caRotations.Get(tx, caRotationKey)
	if tx.nodes[c.Node] == nil {
		return refuse(CodeNotFound, "node %s is not a member", c.Node)
	}
	if c.Epoch > r.Epoch {
		return refuse(CodeInvalid, "node %s reports CA epoch %d, but the cluster is at %d", c.Node, c.Epoch, r.Epoch)
	}
	KeyStatuses.Put(tx, *c)
	for s := range KeyStatuses.Scan(tx, "", "") {
		if tx.nodes[s.Node] == nil {
			KeyStatuses.Delete(tx, string(s.Node))
		}
	}
	if r.Epoch.Phase() == CATrust && len(tx.nodesBehind(r.Epoch)) == 0 {
		r.Epoch++
		caRotations.Put(tx, r)
	}
	return Result{}
})

// RetireCA is the body of CmdRetireCA.
type RetireCA struct{}

// CmdRetireCA replaces the current CA with the next, unless that would lock a node out.
var CmdRetireCA = DefineCommand(67, "retire_ca", 2, func(tx *Tx, _ *RetireCA) Result {
	r, _ := caRotations.Get(tx, caRotationKey)
	if r.Epoch.Phase() == CAStable {
		return refuse(CodeConflict, "there is no old CA to retire: start a rotation with holdfast ca rotate")
	}
	if behind := tx.nodesBehind(r.Epoch); len(behind) > 0 {
		return refuse(CodeConflict, "the rotation is waiting for %d of the nodes (%s): start or remove any that are down, and see holdfast ca status",
			len(behind), strings.Join(behind[:min(len(behind), 3)], ", "))
	}
	if r.Epoch.Phase() != CAReissue {
		return refuse(CodeConflict, "the nodes do not use the new CA yet: try again in a few seconds")
	}
	tx.cluster.CACert, tx.cluster.CAKey = r.Next.Cert, r.Next.Key
	caRotations.Put(tx, caRotation{Epoch: r.Epoch + 1})
	return Result{}
})

// nodesBehind lists the members that have not reported an epoch, including
// those that are down or have joined but never started. For ephemeral workers see holdsRotation.
func (m *machine) nodesBehind(epoch CAEpoch) (ids []string) {
	for _, n := range m.nodeOrder {
		if s, _ := KeyStatuses.Get(m, string(n.id)); s.Epoch < epoch && m.holdsRotation(n, epoch) {
			ids = append(ids, string(n.id))
		}
	}
	return ids
}

// CAView is a consistent view of the cluster's CAs.
type CAView struct {
	Epoch   CAEpoch
	CAs     []CAKeyPair // the current CA, then the next during a rotation; none before InitCluster
	Waiting []string    // nodes that a rotation waits for
}

// CA returns the cluster's CAs. The keys and certificates must not be changed.
func (s *State) CA() CAView {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.m.cluster.ID == "" {
		return CAView{}
	}
	r, _ := caRotations.Get(s.m, caRotationKey)
	v := CAView{Epoch: r.Epoch, CAs: []CAKeyPair{{s.m.cluster.CACert, s.m.cluster.CAKey}}}
	if r.Epoch.Phase() != CAStable {
		v.CAs, v.Waiting = append(v.CAs, r.Next), s.m.nodesBehind(r.Epoch)
	}
	return v
}
