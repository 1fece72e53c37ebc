package fsm

import "cmp"

// DeclareDead is an operator's promise that a lost node runs nothing. Its attempts are
// lost at once, and nothing waits for its unsaved files, until it registers again.
type DeclareDead struct {
	Node NodeID `cbor:"1,keyasint"`
}

func (c *DeclareDead) validate() error { return c.Node.validate() }

// CmdDeclareDead applies DeclareDead. Result: Count of the attempts that ended.
var CmdDeclareDead = DefineCommand(92, "declare_dead", LongWorkLevel, func(tx *Tx, c *DeclareDead) Result {
	n, refusal := tx.liveNode([]byte(c.Node))
	if n == nil {
		return refusal
	}
	if !n.lost {
		return refuse(CodeConflict, "node %s is not lost: if it has just stopped, try again in a few seconds", cmp.Or(n.desc.Name, string(n.id)))
	}
	attempts := n.attempts()
	tx.editNote(n, func(note *NodeNote) { note.Dead = true })
	tx.loseAttempts(n, tx.now, "an operator declared its node dead")
	tx.changeNode(n.id)
	return Result{Count: uint32(attempts)}
})
