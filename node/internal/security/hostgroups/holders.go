package hostgroups

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"holdfast/internal/atomicfile"
)

// holdersFile is in the data directory.
const holdersFile = "uid-holders.json"

// maxEndedHoldings bounds the records of bindings that have ended. Each takes about 200 bytes.
const maxEndedHoldings = 10_000

// holder is the person to whom a host gives a user ID.
type holder struct {
	Name string `json:"name"`
	Home string `json:"home"`
}

// holding is what this node's host has said about the user ID of one Binding.
type holding struct {
	First holder `json:"first"`
	// Successor differs from First in both name and home. It stays, whatever the host says later.
	Successor holder `json:"successor,omitzero"`
	// Given are the groups that the host has ever given the account, and Withheld those that it has known without giving them.
	Given    []uint32 `json:"given,omitempty"`
	Withheld []uint32 `json:"withheld,omitempty"`
	// EndedAt is when the binding was first missing from the cluster's list. It is zero while the binding is listed.
	EndedAt time.Time `json:"ended_at,omitzero"`
}

// finding says why the user ID seems to have been reused, or is "".
func (h holding) finding(uid uint32) string {
	if h.Successor == (holder{}) {
		return ""
	}
	return fmt.Sprintf("user ID %d has passed from %.64q (home %.80q) to %.64q (home %.80q)", uid, h.First.Name, h.First.Home, h.Successor.Name, h.Successor.Home)
}

// holders is a node's record, by Binding.key.
type holders struct {
	path string

	mu      sync.Mutex
	records map[string]holding // nil until the file has been read
	unsaved bool
}

// load fails for as long as the file is damaged, since a new record would accept every reused ID. The caller holds mu.
func (hs *holders) load() error {
	if hs.records != nil {
		return nil
	}
	records := map[string]holding{}
	text, err := os.ReadFile(hs.path)
	if err == nil {
		err = json.Unmarshal(text, &records)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read %s: %w; check that no bound user ID has been reused, and delete that file", hs.path, err)
	}
	hs.records = map[string]holding{}
	maps.Copy(hs.records, records)
	return nil
}

// observe records what the host says now, and returns the finding about the binding.
func (hs *holders) observe(b Binding, current holder) (string, error) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if err := hs.load(); err != nil {
		return "", err
	}
	record, known := hs.records[b.key()]
	isAnother := current.Name != record.First.Name && current.Home != record.First.Home
	switch {
	case !known:
		record = holding{First: current}
	case isAnother && record.finding(b.UID) == "":
		record.Successor = current
	default:
		return record.finding(b.UID), nil
	}
	hs.records[b.key()] = record
	hs.unsaved = true
	return record.finding(b.UID), nil
}

// noteGroups adds to a record that observe has made.
func (hs *holders) noteGroups(b Binding, given, withheld []uint32) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	record, known := hs.records[b.key()]
	before := len(record.Given) + len(record.Withheld)
	record.Given, record.Withheld = union(record.Given, given), union(record.Withheld, withheld)
	if known && len(record.Given)+len(record.Withheld) > before {
		hs.records[b.key()] = record
		hs.unsaved = true
	}
}

func union(a, b []uint32) []uint32 {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// get returns the record of a binding. It is zero if the host has never known the user ID.
func (hs *holders) get(b Binding) (holding, error) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	err := hs.load()
	return hs.records[b.key()], err
}

// retain notes which bindings have ended, and forgets the earliest beyond maxEndedHoldings. The others stay, because a restore
// can bring a binding back after its user ID has been reused. No new binding gets the key of an ended one.
func (hs *holders) retain(bindings []Binding, listedAt time.Time) error {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if err := hs.load(); err != nil {
		return err
	}
	listed := map[string]bool{}
	for _, b := range bindings {
		listed[b.key()] = true
	}
	var ended []string
	for key, record := range hs.records {
		before := record.EndedAt
		if listed[key] {
			record.EndedAt = time.Time{}
		} else {
			record.EndedAt = cmp.Or(before, listedAt)
			ended = append(ended, key)
		}
		if !record.EndedAt.Equal(before) {
			hs.records[key] = record
			hs.unsaved = true
		}
	}
	slices.SortFunc(ended, func(a, b string) int { return hs.records[a].EndedAt.Compare(hs.records[b].EndedAt) })
	for _, key := range ended[:max(0, len(ended)-maxEndedHoldings)] {
		delete(hs.records, key)
		hs.unsaved = true
	}
	return nil
}

// save writes the changes. After a failure they count in memory, and the next call tries again.
func (hs *holders) save() error {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if !hs.unsaved {
		return nil
	}
	text, err := json.Marshal(hs.records)
	if err == nil {
		err = atomicfile.WriteFile(hs.path, text)
	}
	hs.unsaved = err != nil
	return err
}
