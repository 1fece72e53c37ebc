package formation

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// watched gives a series of surveys, and notes what the candidate does and says of itself meanwhile.
type watched struct {
	candidate *Candidate
	surveys   [][]Response // of the peers beside the candidate, which is at a
	refuses   []string     // addresses
	did       []string
}

func (w *watched) Survey(context.Context) []Response {
	peers := w.surveys[0]
	w.surveys = w.surveys[1:]
	return append([]Response{{Addr: "a", Status: w.candidate.Status()}}, peers...)
}

func (w *watched) act(what string) error {
	status := w.candidate.Status()
	w.did = append(w.did, fmt.Sprintf("%s (busy %v, attempt %d)", what, status.Busy, status.Attempts))
	if slices.Contains(w.refuses, what) {
		return errors.New("refused")
	}
	return nil
}

func (w *watched) Join(_ context.Context, addr string) error { return w.act(addr) }
func (w *watched) Found(context.Context) error               { return w.act("found") }

// guards P18
func TestWhatACandidateDoesAndShows(t *testing.T) {
	peers := []string{"a", "b", "c"}
	idle := func(addr string, process uint64) Response {
		return Response{Addr: addr, Status: NewCandidate(process, peers).Status()}
	}
	member := func(addr string) Response { return Response{Addr: addr, Status: Status{Cluster: "x"}} }
	b, c := idle("b", 6), idle("c", 7)
	busy, silent, silentMember := c, c, member("c")
	busy.Busy = true
	silent.Err, silentMember.Err = errFault, errFault
	for name, test := range map[string]struct {
		surveys  [][]Response
		refuses  []string
		did      string
		succeeds bool
	}{
		"all are idle":             {surveys: [][]Response{{b, c}, {b, c}}, did: "found (busy true, attempt 1)", succeeds: true},
		"founding fails":           {surveys: [][]Response{{b, c}, {b, c}}, refuses: []string{"found"}, did: "found (busy true, attempt 1)"},
		"a peer is busy":           {surveys: [][]Response{{b, busy}, {b, busy}}},
		"a peer becomes busy":      {surveys: [][]Response{{b, c}, {b, busy}}},
		"a peer falls silent":      {surveys: [][]Response{{b, c}, {b, silent}}},
		"a peer restarts":          {surveys: [][]Response{{b, c}, {b, idle("c", 8)}}},
		"an address changes":       {surveys: [][]Response{{b, c}, {b, idle("d", 7)}}},
		"a peer gets a cluster":    {surveys: [][]Response{{b, c}, {b, member("c")}}},
		"a failed response":        {surveys: [][]Response{{b, silentMember}}},
		"a member after idle ones": {surveys: [][]Response{{b, member("c")}}, did: "c (busy true, attempt 1)", succeeds: true},
		"the first member admits":  {surveys: [][]Response{{member("b"), member("c")}}, did: "b (busy true, attempt 1)", succeeds: true},
		"no member admits":         {surveys: [][]Response{{member("b"), c}}, refuses: []string{"b"}, did: "b (busy true, attempt 1)"},
		"the second member admits": {
			surveys: [][]Response{{member("b"), member("c")}}, refuses: []string{"b"}, did: "b (busy true, attempt 1), c (busy true, attempt 1)", succeeds: true,
		},
	} {
		w := &watched{candidate: NewCandidate(5, peers), surveys: test.surveys, refuses: test.refuses}
		err := w.candidate.Try(t.Context(), w)
		// After a success, it must stay busy until it responds as a member.
		if did := strings.Join(w.did, ", "); did != test.did || (err == nil) != test.succeeds || w.candidate.Status().Busy != test.succeeds {
			t.Errorf("%s: it did %q, returned %v, and is %+v", name, did, err, w.candidate.Status())
		}
	}
}

func TestWorkerSaysWhyEachPeerDidNotAdmitIt(t *testing.T) {
	w := &watched{candidate: NewCandidate(5, nil), refuses: []string{"c"}}
	got := fmt.Sprint(JoinAny(t.Context(), w, []Response{{Addr: "a"}, {Addr: "b", Err: errors.New("silent")}, {Addr: "c", Status: Status{Cluster: "x"}}}))
	for _, want := range []string{"a: it has no cluster yet", "b: silent", "c: refused"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}

func TestSecretMustBeAFileOfItsOwnerAlone(t *testing.T) {
	dir := t.TempDir()
	if _, err := ReadSecret(dir); !strings.Contains(fmt.Sprint(err), "not a regular file") {
		t.Errorf("a directory: %v", err)
	}
	path := filepath.Join(dir, "secret")
	for _, mode := range []os.FileMode{0o640, 0o604, 0o620} {
		if err := errors.Join(os.WriteFile(path, []byte(strings.Repeat("k", minSecretBytes)), mode), os.Chmod(path, mode)); err != nil {
			t.Fatal(err)
		}
		if _, err := ReadSecret(path); !strings.Contains(fmt.Sprint(err), "open to other users") {
			t.Errorf("mode %o: %v", mode, err)
		}
	}
}
