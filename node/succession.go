package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"holdfast/fsm"
	"holdfast/node/internal/work/ephemeral"
	"holdfast/node/rpc"
	"holdfast/sandbox"
)

// This file is a node's own part when one worker replaces another on its host. Package ephemeral has the leader's.

// methodUserIDs goes from a server to a node that is about to get a successor: none -> sandbox.IDRange.
const methodUserIDs = "succession.user_ids"

// replacedMark exists once the leader has begun to remove this worker for its successor.
func (f folder) replacedMark() string { return f.path("replaced") }

// predecessorFile has the user IDs of the sandboxes of the node that this one has replaced.
func (f folder) predecessorFile() string { return f.path("predecessor-uids") }

func (f folder) wasReplaced() bool { return fileExists(f.replacedMark()) }

func (n *Node) serveSuccession(methods *rpc.Server) {
	methods.Handle(methodUserIDs, func(context.Context, string, []byte) (any, error) { return n.sandboxConfig().UserIDs(), nil })
	if n.workerOnly() {
		methods.Handle(ephemeral.MethodRetire, n.answerRetire)
	}
}

func (n *Node) answerRetire(_ context.Context, _ string, body []byte) (any, error) {
	var req ephemeral.Retirement
	if err := rpc.Decode(body, &req); err != nil {
		return nil, rpc.Errorf(rpc.CodeInvalid, "%v", err)
	}
	left := ephemeral.Leftovers{KeptDirectories: n.outputs.KeptDirectories()}
	if req.Leave && left.KeptDirectories == 0 && !n.folder.wasReplaced() {
		return left, writePrivate(n.folder.replacedMark(), nil)
	}
	return left, nil
}

// userIDsOf asks a node for the user IDs of its sandboxes, which its successor must not use. An empty ID has none.
func (n *Node) userIDsOf(ctx context.Context, id fsm.NodeID) (*sandbox.IDRange, error) {
	if id == "" {
		return nil, nil
	}
	ids := new(sandbox.IDRange)
	if string(id) == n.id {
		*ids = n.sandboxConfig().UserIDs()
		return ids, nil
	}
	ctx, cancel := context.WithTimeout(ctx, registerPatience)
	defer cancel()
	return ids, n.rpc.Call(ctx, string(id), methodUserIDs, nil, ids)
}

// savePredecessor also clears the file of an interrupted attempt to join.
func (f folder) savePredecessor(ids *sandbox.IDRange) error {
	if ids == nil {
		return os.RemoveAll(f.predecessorFile())
	}
	text, _ := json.Marshal(ids) // it has only numbers
	return writePrivate(f.predecessorFile(), text)
}

// checkBesidePredecessor refuses user IDs with which two tenants' sandboxes could run as the same user.
func (f folder) checkBesidePredecessor(own sandbox.IDRange) error {
	var other sandbox.IDRange
	text, err := os.ReadFile(f.predecessorFile())
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(text, &other)
	}
	if err != nil {
		return fmt.Errorf("read the user IDs of the node that this one replaces: %w", err)
	}
	if own.First <= other.Last && other.First <= own.Last {
		return fmt.Errorf("configuration: the node that this one replaces runs its sandboxes under the user IDs %d to %d too: "+
			"set sandbox.uid_base and uid_count to another range, or delete %s if that node has left", other.First, other.Last, f.predecessorFile())
	}
	return nil
}
