package fsm

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"hash/fnv"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/klauspost/compress/zstd"

	"holdfast/chaos/suite"
)

// A node that replays its log after an upgrade must come to the same state as before. The
// recorded logs hold every release to that. They began as the logs of this repository's tests,
// and were varied at random to reach the rules in which several features meet. Each level has
// a golden file with digests of what they lead to, and that of level 10 was written by 0.10.0.

const (
	recordedLevel = 10
	// entriesPerDigest is how closely a failure is located.
	entriesPerDigest = 8
)

type recordedLog struct {
	Limits  Limits   `cbor:"1,keyasint"`
	Entries [][]byte `cbor:"2,keyasint"`
}

func readRecordedLogs(t *testing.T) (logs []recordedLog) {
	file, err := os.Open("testdata/recorded-logs.cbor.zst")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	r, err := zstd.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if err := cbor.NewDecoder(r).Decode(&logs); err != nil {
		t.Fatal(err)
	}
	return logs
}

// withLevel returns a log whose cluster and nodes have another level in place of one.
func (l recordedLog) withLevel(from, to uint32) recordedLog {
	if l.Limits.FeatureLevel == from {
		l.Limits.FeatureLevel = to
	}
	l.Entries = slices.Clone(l.Entries)
	for i, entry := range l.Entries {
		now, cmds, _ := splitBatch(entry, nil)
		for j := range cmds {
			cmds[j] = commandWithLevel(cmds[j], from, to)
		}
		l.Entries[i] = EncodeBatch(now, cmds)
	}
	return l
}

func commandWithLevel(encoded []byte, from, to uint32) []byte {
	e, err := decodeEnvelope(encoded)
	if err != nil {
		return encoded
	}
	var body any
	var level *uint32
	switch e.kind {
	case CmdSetFeatureLevel:
		c := new(SetFeatureLevel)
		body, level = c, &c.Level
	case CmdRegisterNode:
		c := new(RegisterNode)
		body, level = c, &c.Node.FeatureLevel
	default:
		return encoded
	}
	if Unmarshal(e.body, body) != nil || *level != from {
		return encoded
	}
	*level = to
	changed, _ := NewCommand(e.kind, e.requestID, string(e.principal), body) // it has just been decoded
	return changed
}

// digests returns, after every few entries, a digest of the results, the changes and the state.
// With restarts, the state is replaced by its snapshot each time. An error ends the list.
func (l recordedLog) digests(restarts bool) (digests []uint32, _ error) {
	s, sum := New(l.Limits), fnv.New32a()
	for i, entry := range l.Entries {
		applied, err := s.Apply(uint64(i+1), entry)
		if err != nil {
			return digests, err
		}
		for _, r := range applied.Results {
			fmt.Fprintf(sum, "%d %d %d;", r.Code, r.First, r.Count) // a refusal's wording may change
		}
		for _, c := range applied.Changes {
			fmt.Fprintf(sum, "%d %d %d %s;", c.Kind, c.Task, c.Attempt, c.Node)
		}
		if (i+1)%entriesPerDigest != 0 && i+1 < len(l.Entries) {
			continue
		}
		hash := s.Hash()
		sum.Write(hash[:])
		digests = append(digests, sum.Sum32())
		if restarts {
			if s, err = restarted(s); err != nil {
				return digests, err
			}
		}
	}
	return digests, nil
}

func restarted(s *State) (*State, error) {
	snap := s.Snapshot()
	defer snap.Release()
	var stored bytes.Buffer
	if _, err := snap.WriteTo(&stored); err != nil {
		return nil, err
	}
	next := New(s.limits)
	return next, next.Restore(&stored)
}

// describe lists the commands up to the first digest that differs.
func (l recordedLog) describe(got, want []uint32) string {
	same := 0
	for same < min(len(got), len(want)) && got[same] == want[same] {
		same++
	}
	var b strings.Builder
	for i, entry := range l.Entries[:min((same+1)*entriesPerDigest, len(l.Entries))] {
		if i == same*entriesPerDigest {
			b.WriteString("  it differs from here on:\n")
		}
		now, cmds, _ := splitBatch(entry, nil)
		for _, encoded := range cmds {
			e, _ := decodeEnvelope(encoded)
			body, _ := cbor.Diagnose(e.body)
			fmt.Fprintf(&b, "  %d at %d: %s by %q %.300s\n", i+1, now, e.kind, e.principal, body)
		}
	}
	return b.String()
}

func decisionsPath(level uint32) string { return fmt.Sprintf("testdata/v%d/decisions.golden", level) }

// formatDigests gives the line of one log.
func formatDigests(digests []uint32) string {
	var line []byte
	for _, d := range digests {
		line = hex.AppendEncode(line, []byte{byte(d >> 24), byte(d >> 16), byte(d >> 8), byte(d)})
	}
	return string(line) + "\n"
}

func parseDigests(line string) (digests []uint32) {
	for ; len(line) >= 8; line = line[8:] {
		var d uint32
		_, _ = fmt.Sscanf(line[:8], "%x", &d) // otherwise it differs
		digests = append(digests, d)
	}
	return digests
}

// guards P9, P11
func TestRecordedLogsKeepTheirOutcome(t *testing.T) {
	suite.Mark(t, suite.NoRace)
	logs := readRecordedLogs(t)
	for level := uint32(recordedLevel); level <= FeatureLevel; level++ {
		t.Run(fmt.Sprint("level", level), func(t *testing.T) {
			if *update && level > releasedLevel {
				writeDecisions(t, logs, level)
			}
			checkDecisions(t, logs, level)
		})
	}
}

func writeDecisions(t *testing.T, logs []recordedLog, level uint32) {
	var lines strings.Builder
	for _, log := range logs {
		digests, _ := log.withLevel(recordedLevel, level).digests(false) // checkDecisions reports an error
		lines.WriteString(formatDigests(digests))
	}
	if err := os.WriteFile(decisionsPath(level), []byte(lines.String()), 0o644); err != nil {
		t.Fatal(err)
	}
}

func checkDecisions(t *testing.T, logs []recordedLog, level uint32) {
	advice := "a released level must decide as it did: make the change depend on the newest level"
	if level > releasedLevel {
		advice = "if that is intended, run: go test ./fsm -run TestRecordedLogs -update"
	}
	golden, err := os.ReadFile(decisionsPath(level))
	lines := slices.Collect(strings.Lines(string(golden)))
	if err != nil || len(lines) != len(logs) {
		t.Fatalf("%d digests for %d logs (%v); %s", len(lines), len(logs), err, advice)
	}
	for i, log := range logs {
		log = log.withLevel(recordedLevel, level)
		want := parseDigests(lines[i])
		for _, restarts := range []bool{false, true} {
			if got, err := log.digests(restarts); err != nil || !slices.Equal(got, want) {
				t.Fatalf("log %d (restarts: %v, error: %v) has another outcome; %s\n%s", i+1, restarts, err, advice, log.describe(got, want))
			}
		}
	}
}
