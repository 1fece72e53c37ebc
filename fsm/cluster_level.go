package fsm

import (
	"cmp"
	"strings"
)

// RequireLevel returns OK if the cluster has reached a feature level. Otherwise
// it returns CodeConflict, naming the feature and the nodes to upgrade, or
// CodeUnavailable if this replica knows of no such node and will soon catch up.
func (s *State) RequireLevel(level uint32, feature string) Result {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.m.cluster.Level >= level {
		return Result{}
	}
	var old []string
	for _, n := range s.m.nodeOrder {
		if s.m.holdsLevel(n, level) {
			old = append(old, cmp.Or(n.desc.Name, string(n.id)))
		}
	}
	code, advice := CodeUnavailable, "try again shortly"
	if len(old) > 0 {
		code, advice = CodeConflict, "upgrade or remove these nodes: "+strings.Join(old, ", ")
	} else if level > s.limits.FeatureLevel {
		code, advice = CodeConflict, "upgrade this node"
	}
	return refuse(code, "%s needs feature level %d, but the cluster is at level %d; %s", feature, level, s.m.cluster.Level, advice)
}

// Gate applies RequireLevel to an encoded command. Nodes call it before they
// propose, because a command from a newer level stops older replicas.
func (s *State) Gate(cmd []byte) Result {
	e, _ := decodeEnvelope(cmd) // Apply refuses a malformed command
	if level := commandDefs[e.kind].levelFor(e.body); level > BaseFeatureLevel {
		return s.RequireLevel(level, e.kind.String())
	}
	return Result{}
}
