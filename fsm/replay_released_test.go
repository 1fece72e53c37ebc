package fsm

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"os"
	"testing"

	"holdfast/chaos/suite"
)

// releasedLog is what one of a release's own tests applied, with the start of the state's hash after each entry.
type releasedLog struct {
	Test    string
	Limits  Limits
	Batches [][]byte
	Hashes  [][]byte
}

// A changed decision must wait for the next feature level, or the nodes of a cluster that
// is being upgraded would diverge.
// guards P9, P11
func TestReleasedLogsReplayToTheSameHash(t *testing.T) {
	suite.Mark(t, suite.RaceIfFull)
	file, err := os.Open("testdata/v10/logs.json.gz")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	text, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	var logs []releasedLog
	if err := json.NewDecoder(text).Decode(&logs); err != nil || len(logs) == 0 {
		t.Fatalf("read %d logs: %v", len(logs), err)
	}
	for _, log := range logs {
		s := New(log.Limits)
		for i, batch := range log.Batches {
			_, err := s.Apply(uint64(i+1), batch)
			if hash := s.Hash(); err != nil || !bytes.HasPrefix(hash[:], log.Hashes[i]) {
				t.Errorf("the log of %s gives another state from entry %d of %d (error: %v)", log.Test, i+1, len(log.Batches), err)
				break
			}
		}
	}
}
