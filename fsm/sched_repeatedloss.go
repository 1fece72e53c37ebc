package fsm

import "time"

// RepeatedLossLife is how long a RepeatedLoss is news.
const RepeatedLossLife = 10 * time.Minute

// RepeatedLoss is the latest attempt that a node has lost of a task which had lost one before.
type RepeatedLoss struct {
	Node    NodeID `cbor:"1,keyasint"`
	Task    TaskID `cbor:"2,keyasint"`
	At      int64  `cbor:"3,keyasint"`
	Message string `cbor:"4,keyasint,omitempty"`
}

// RepeatedLosses has at most one row for each node. The task itself names only the node of its next attempt.
var RepeatedLosses = DefineTable(Table[RepeatedLoss]{
	Name: "repeated_losses", Section: 28, Level: 7, Backup: BackupOmit, Key: func(l RepeatedLoss) string { return string(l.Node) },
})

// Recent also holds briefly after the state's time has been set back.
func (l RepeatedLoss) Recent(now int64) bool { return time.Duration(now-l.At).Abs() < RepeatedLossLife }

// noteLoss follows the counting of a lost attempt. A shutdown is an operator's doing, and no news.
func (m *machine) noteLoss(t *task) {
	if t.lost < 2 || t.result.Reason != EndLost || m.cluster.Level < RepeatedLosses.Level {
		return
	}
	if _, known := RepeatedLosses.Get(m, string(t.last)); !known {
		for _, old := range RepeatedLosses.List(m, "") {
			if !old.Recent(m.now) {
				RepeatedLosses.Delete(m, string(old.Node))
			}
		}
	}
	RepeatedLosses.Put(m, RepeatedLoss{Node: t.last, Task: t.id, At: m.now, Message: t.result.Message})
}
