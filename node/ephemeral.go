package node

import (
	"errors"
	"os"

	"holdfast/node/internal/ephemeral"
)

// ephemeralMark exists if an ephemeral token admitted the node.
func (f folder) ephemeralMark() string { return f.path("ephemeral") }

// markEphemeral also clears the mark of an interrupted attempt to join.
func (f folder) markEphemeral(is bool) error {
	if is {
		return writePrivate(f.ephemeralMark(), nil)
	}
	if err := os.Remove(f.ephemeralMark()); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

func (n *Node) connectEphemeral() {
	s := ephemeral.Feature.Of(n.features)
	s.Remove = n.removeMember
	s.RemoveAtALoss = n.removeMemberAtALoss
}
