package stepd

import (
	"bufio"
	"encoding/json"
	"strings"
	"testing"
	"time"
)

// The supervisor waits for an answer without taking records, so these must not hold it up.
func TestAnswerPassesRecords(t *testing.T) {
	text := RecordPrefix + `{"deadline":1}` + "\n" + RecordPrefix + `{"deadline":2}` + "\ntimeout\n"
	lines := readNodeLines(bufio.NewReader(strings.NewReader(text)))
	if answer := <-lines.answers; answer != "timeout" {
		t.Errorf("the answer is %q", answer)
	}
	if record, _ := lines.latest(); record.Deadline != 2 {
		t.Errorf("the latest record is %+v", record)
	}
	if _, open := <-lines.answers; open {
		t.Error("a question would wait for a node that has gone")
	}
}

func TestWarningFollowsTheDeadline(t *testing.T) {
	for name, c := range map[string]struct {
		warning warning
		want    int64 // 0 is never
	}{
		"before the limit":  {warning{deadline: 1000}, 955},
		"just after start":  {warning{deadline: 1000, notBefore: time.Unix(970, 0)}, 970},
		"without a limit":   {warning{notBefore: time.Unix(970, 0)}, 0},
		"after it was sent": {warning{deadline: 5000, sent: true}, 0},
	} {
		at, pending := c.warning.due(45)
		if pending != (c.want != 0) || pending && at.Unix() != c.want {
			t.Errorf("%s: at %d, pending %t", name, at.Unix(), pending)
		}
	}
}

func TestLargestRecordFitsItsFile(t *testing.T) {
	const most = 1<<63 - 1
	text, err := json.Marshal(Record{time.Now(), time.Now(), strings.Repeat("\x01", 128), 1 << 30, most, 1 << 30, 100, most, most})
	if err != nil || len(text) > recordFileBytes {
		t.Errorf("it has %d bytes: %v", len(text), err)
	}
}
