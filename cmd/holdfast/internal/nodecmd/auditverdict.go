//go:build linux && !clientonly

package nodecmd

import (
	"fmt"
	"path/filepath"
	"time"

	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/node"
)

// auditPart is a run of sound records.
type auditPart struct {
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
	Hash  string `json:"hash"` // of the last
}

type auditFault struct {
	File   string `json:"file"`
	Line   int    `json:"line,omitempty"` // 0 = the file itself
	Reason string `json:"reason"`
}

type auditClaim struct {
	Log  string    `json:"log"`
	Time time.Time `json:"time"`
	Seq  uint64    `json:"seq"`
	Hash string    `json:"hash"`
}

// auditVerdict is what verify prints.
type auditVerdict struct {
	Path       string       `json:"path"`
	Node       string       `json:"node_id"`
	Sound      bool         `json:"sound"`
	Files      int          `json:"files"`
	Parts      []auditPart  `json:"parts"`
	From       *time.Time   `json:"from,omitempty"`
	To         *time.Time   `json:"to,omitempty"`
	Faults     []auditFault `json:"faults"`
	Removed    string       `json:"removed,omitempty"` // the node's account of a file that is not here
	Partial    bool         `json:"partial"`           // the last line has no end yet
	Witnessed  []auditClaim `json:"witnessed"`
	Contradict []auditClaim `json:"contradictions"`
	asked      int          // logs of others that were compared
	foreign    string       // why the key may be another node's; "" if it fits a record
}

func newAuditVerdict(path, id string, r *node.AuditReport) *auditVerdict {
	v := &auditVerdict{Path: path, Node: id, Files: r.Files, Partial: r.Partial,
		Parts: []auditPart{}, Faults: []auditFault{}, Witnessed: claims(r.Witnessed), Contradict: claims(r.Challenged)}
	for _, p := range r.Parts {
		v.Parts = append(v.Parts, auditPart{p.First, p.Seq, p.Hash})
	}
	for _, f := range r.Faults {
		v.Faults = append(v.Faults, auditFault{f.File, f.Line, f.Err.Error()})
	}
	if r.From.Seq > 0 {
		v.From, v.To = &r.From.Time, &r.To.Time
	}
	if r.From.Action == "audit.removed" { // after any other record, the gap is a fault
		v.Removed = r.From.Target
	}
	v.Sound = len(v.Faults)+len(v.Contradict) == 0 && v.Removed == ""
	if len(v.Faults) > 0 && len(v.Parts) == 0 {
		v.foreign = notItsKey(path, id)
	}
	return v
}

// notItsKey says what it means that a key fits no record. Who changes a log seldom
// changes all of it; who checks several takes the wrong key easily.
func notItsKey(path, id string) string {
	// A node writes down how far the logs of others went, never its own.
	own, err := node.CheckAudit(path, node.AuditKey{Node: id}, []string{path}, nil)
	if err == nil && len(own.Challenged) > 0 {
		return fmt.Sprintf("this is the log of another node, which lists node %s as a peer", id)
	}
	return fmt.Sprintf("the key belongs to node %s, and the log is probably another node's", id)
}

func claims(ws []node.AuditWitness) []auditClaim {
	out := []auditClaim{}
	for _, w := range ws {
		out = append(out, auditClaim(w))
	}
	return out
}

// err is the exit code and the first thing that is wrong.
func (v *auditVerdict) err() error {
	switch {
	case v.foreign != "":
		return cli.Exit(cli.ExitAltered, fmt.Errorf("no record of %s matches the key: %s\nUse the key from 'holdfast audit key' on the node that wrote the log. If you did, the whole log was replaced", v.Path, v.foreign))
	case len(v.Faults) > 0:
		f := v.Faults[0]
		where := f.File
		if f.Line > 0 {
			where = fmt.Sprintf("%s line %d", where, f.Line)
		}
		return cli.Exit(cli.ExitAltered, fmt.Errorf("the audit log was changed or damaged: %s: %s", where, f.Reason))
	case len(v.Contradict) > 0:
		c := v.Contradict[0]
		return cli.Exit(cli.ExitAltered, fmt.Errorf("the audit log was truncated or replaced: record %d, which another node witnessed at %s (%s), is missing", c.Seq, cli.Stamp(&c.Time), c.Log))
	case v.Removed != "":
		return cli.Exit(cli.ExitAltered, fmt.Errorf("the audit log lost a file while its node was writing to it: %s\nIf the file was moved, put it back", v.Removed))
	}
	return nil
}

// shownParts are as many as fit a screen.
const shownParts = 10

func showVerdict(a *cli.App, v *auditVerdict) {
	if a.Quiet { // the exit code says it
		return
	}
	pairs := []string{"Log", fmt.Sprintf("%s, %d file(s)", v.Path, v.Files), "Node", v.Node}
	for _, p := range v.Parts[:min(len(v.Parts), shownParts)] {
		pairs = append(pairs, "Sound", fmt.Sprintf("records %d to %d", p.First, p.Last))
	}
	for _, f := range v.Faults[:min(len(v.Faults), shownParts)] {
		where := filepath.Base(f.File)
		if f.Line > 0 {
			where = fmt.Sprintf("%s line %d", where, f.Line)
		}
		pairs = append(pairs, "Damaged", where+": "+f.Reason)
	}
	if n := max(len(v.Parts), len(v.Faults)); n > shownParts {
		pairs = append(pairs, "And", fmt.Sprintf("%d places in total; use --json to list them", n))
	}
	if n := len(v.Parts); n > 0 {
		pairs = append(pairs, "Time", cli.Stamp(v.From)+" to "+cli.Stamp(v.To), "Head", v.Parts[n-1].Hash)
		if first := v.Parts[0].First; first > 1 {
			pairs = append(pairs, "Not here", fmt.Sprintf("records 1 to %d", first-1))
		}
	}
	if v.Removed != "" {
		pairs = append(pairs, "Removed", v.Removed)
	}
	if v.Partial {
		pairs = append(pairs, "End", "partial record: still being written, or truncated by a crash")
	}
	if n := len(v.Witnessed); n > 0 {
		pairs = append(pairs, "Witnessed", fmt.Sprintf("up to record %d, by %s", v.Witnessed[n-1].Seq, v.Witnessed[n-1].Log))
	} else if v.asked > 0 {
		pairs = append(pairs, "Witnessed", "by none: the given logs do not mention this one, so truncation cannot be ruled out")
	}
	if n := len(v.Contradict); n > 0 {
		c := v.Contradict[0]
		pairs = append(pairs, "Missing", fmt.Sprintf("record %d, known to %s since %s", c.Seq, c.Log, cli.Stamp(&c.Time)))
		if n > 1 {
			pairs = append(pairs, "Missing", fmt.Sprintf("%d more known to witnesses", n-1))
		}
	}
	verdict := "sound"
	switch {
	case v.foreign != "":
		verdict = "the key fits no record"
	case !v.Sound:
		verdict = "changed or damaged"
	case len(v.Parts) > 0 && v.Parts[0].First > 1:
		verdict = fmt.Sprintf("sound from record %d; the earlier records are not here", v.Parts[0].First)
	}
	a.Fields(append(pairs, "Verdict", verdict)...)
}
