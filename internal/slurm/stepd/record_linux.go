package stepd

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"
)

const (
	// recordFile has the latest Record, for the job's commands.
	recordFile = Dir + "/record"
	// recordFileBytes is its fixed size, so that it can be overwritten even if Dir is full.
	recordFileBytes = 2048

	// leastSignalDelay leaves a short job some time to set up its handler for --signal, as Slurm does.
	leastSignalDelay = 10 * time.Second
)

// nodeLines are what the node writes after the payload.
type nodeLines struct {
	answers chan string // closed once the node has gone
	records chan Record // only the latest waits here
}

func readNodeLines(input *bufio.Reader) nodeLines {
	lines := nodeLines{answers: make(chan string), records: make(chan Record, 1)}
	go func() {
		defer close(lines.answers)
		for {
			line, err := input.ReadString('\n')
			if err != nil {
				return
			}
			text, isRecord := strings.CutPrefix(line, RecordPrefix)
			if !isRecord {
				lines.answers <- strings.TrimSpace(line)
				continue
			}
			var record Record
			if err := json.Unmarshal([]byte(text), &record); err == nil {
				lines.latest()
				lines.records <- record
			}
		}
	}()
	return lines
}

// latest takes the record that waits, if there is one.
func (l nodeLines) latest() (record Record, ok bool) {
	select {
	case record = <-l.records:
		return record, true
	default:
		return Record{}, false
	}
}

// awaitRecord precedes the script, which may show its job at once.
func (s *supervisor) awaitRecord() error {
	select {
	case record := <-s.node.records:
		s.warning.notBefore = time.Now().Add(leastSignalDelay)
		return s.adoptRecord(record)
	case <-s.node.answers:
		return errors.New("the node has not sent the job's record")
	}
}

// followRecord takes a record after the first.
func (s *supervisor) followRecord(record Record) {
	if err := s.adoptRecord(record); err != nil {
		s.report("scontrol may show an old time limit: %v", err)
	}
}

func (s *supervisor) adoptRecord(record Record) error {
	s.warning.deadline = record.Deadline
	s.armWarning()
	text, _ := json.Marshal(record) // it has only plain values
	file, err := os.OpenFile(recordFile, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	_, err = fmt.Fprintf(file, "%-*s", recordFileBytes, text)
	return err
}

// ReadRecord returns the record of the job that this process is in.
func ReadRecord() (record Record, err error) {
	text, err := os.ReadFile(recordFile)
	if err == nil {
		err = json.Unmarshal(text, &record)
	}
	return record, err
}

// warning is the signal of --signal before the time limit. As in Slurm, an attempt gets it once.
type warning struct {
	deadline  int64 // as in Record
	notBefore time.Time
	timer     *time.Timer
	sent      bool
}

// due returns when it is to be sent, given the seconds of --signal.
func (w *warning) due(seconds int64) (at time.Time, pending bool) {
	at = time.Unix(w.deadline-seconds, 0)
	if at.Before(w.notBefore) {
		at = w.notBefore
	}
	return at, w.deadline != 0 && !w.sent
}

// armWarning does nothing in a follower, whose steps get the signal from the first node.
func (s *supervisor) armWarning() {
	if s.member.Rank > 0 {
		return
	}
	if s.warning.timer != nil {
		s.warning.timer.Stop()
	}
	if at, pending := s.warning.due(s.SignalSeconds); pending && s.Signal != "" {
		s.warning.timer = time.AfterFunc(time.Until(at), func() { s.events <- s.warnIfDue })
	}
}

// warnIfDue asks the node first, because the timer also runs while the job is suspended.
func (s *supervisor) warnIfDue() {
	s.ask(AskRecord)
	if record, ok := s.node.latest(); ok {
		s.followRecord(record)
	}
	at, pending := s.warning.due(s.SignalSeconds)
	if !pending || time.Now().Before(at) {
		return
	}
	s.warning.sent = true
	s.armWarning()
	s.sendWarning()
}
