package fsm

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
)

// TaskID numbers tasks in the order in which the state machine accepted them,
// from 1. Its text form is "t" and the decimal number, as in t1042.
type TaskID uint64

// String returns the text form.
func (id TaskID) String() string { return "t" + strconv.FormatUint(uint64(id), 10) }

// ParseTaskID reads the text form. Zero is no task.
func ParseTaskID(s string) (TaskID, error) {
	digits, ok := strings.CutPrefix(s, "t")
	n, err := strconv.ParseUint(digits, 10, 64)
	if !ok || err != nil || n == 0 || digits[0] == '0' || digits[0] == '+' {
		return 0, fmt.Errorf("task id %q: want t and a number, as in t1042", s)
	}
	return TaskID(n), nil
}

// NodeID is the fingerprint of a node's public key (see transport/pki).
type NodeID string

// RequestID makes a retried command take effect once. The zero value asks for
// no such protection.
type RequestID [16]byte

// JobID numbers jobs from 1. Its text form is "j" and the number.
type JobID uint64

func (id JobID) String() string { return "j" + strconv.FormatUint(uint64(id), 10) }

// Key returns the job's key in Jobs, which sorts the newest first.
func (id JobID) Key() string { return strconv.FormatUint(^uint64(id), 16) }

// ParseJobID reads the text form.
func ParseJobID(s string) (JobID, error) {
	n, _ := strconv.ParseUint(strings.TrimPrefix(s, "j"), 10, 60)
	if n == 0 || JobID(n).String() != s {
		return 0, fmt.Errorf("%.64q is not a job ID such as j12", s)
	}
	return JobID(n), nil
}

// sortableKey returns a table key that sorts as the numbers do.
func sortableKey(numbers ...uint64) string {
	key := make([]byte, 0, 24)
	for _, n := range numbers {
		key = binary.BigEndian.AppendUint64(key, n)
	}
	return string(key)
}
