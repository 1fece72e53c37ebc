package fsm

// FailingNode is a node on which the latest attempts of an array, or of an owner's other
// tasks, have all failed.
type FailingNode struct {
	Node      NodeID `cbor:"1,keyasint"`
	Failures  int    `cbor:"2,keyasint"`
	Elsewhere int    `cbor:"3,keyasint,omitempty"` // successes on other nodes since the first of them
	LastAt    int64  `cbor:"4,keyasint"`
}

// Suspect reports whether the node, rather than the command, seems to be at fault.
func (f FailingNode) Suspect() bool { return f.Failures >= failingStreak && f.Elsewhere >= 2 }

// afterSuccess returns a list of failing nodes once another task has succeeded on a node.
func afterSuccess(nodes []FailingNode, on NodeID) (still []FailingNode) {
	for _, f := range nodes {
		if f.Node != on {
			f.Elsewhere++
			still = append(still, f)
		}
	}
	return still
}

// renewSuspects returns the nodes that a retry of the job should avoid from the start.
func renewSuspects(nodes []FailingNode, now int64) (suspects []FailingNode) {
	for _, f := range nodes {
		if f.Suspect() {
			f.LastAt = now
			suspects = append(suspects, f)
		}
	}
	return suspects
}
