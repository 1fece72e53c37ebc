package events

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/lib/share"
)

// useUpShare leaves a namespace no memory for searches until the account is closed.
func useUpShare(t *testing.T, s *Service, namespace string) *share.Account {
	account := s.searches.NewAccount(namespace)
	for {
		if err := account.Take(t.Context(), share.FreeBytes, 0); err != nil {
			return account
		}
	}
}

// guards P10
func TestSearchesWaitForTheirNamespacesShare(t *testing.T) {
	r := newLifecycleRig(t)
	r.state.Must(fsm.CmdPutNamespace, fsm.PutNamespace{Name: "team"})
	r.createWorkspace("", "a")
	r.createWorkspace("team", "a")
	r.flush()
	for _, namespace := range []string{"team", "default"} {
		r.service.RecordCommand(client.Event{Namespace: namespace, Detail: "ls"})
	}
	searches := map[string]func(context.Context, client.EventQuery) (client.EventList, error){
		"commands": r.service.QueryCommands, "lifecycle": r.service.QueryLifecycle,
	}
	synctest.Test(t, func(t *testing.T) {
		for kind, search := range searches {
			expectOne := func(q client.EventQuery) {
				if list, err := search(t.Context(), q); err != nil || len(list.Events)+len(list.Summary) != 1 {
					t.Errorf("%s, %+v: %+v, %v", kind, q, list, err)
				}
			}
			running := useUpShare(t, r.service, "team")
			expectOne(client.EventQuery{Namespace: "default", Limit: MaxLimit})
			expectOne(client.EventQuery{Namespace: "team", Limit: freeEvents})
			expectOne(client.EventQuery{Namespace: "team", Summary: true})
			var refusal *pipeline.Error
			if _, err := search(t.Context(), client.EventQuery{Namespace: "team"}); !errors.As(err, &refusal) || refusal.Code != client.CodeOverloaded {
				t.Errorf("%s beyond the share: %v", kind, err)
			}

			go func() {
				synctest.Wait() // until the search waits
				running.Close()
			}()
			expectOne(client.EventQuery{Namespace: "team"})
			if used := r.service.searches.Used(); used != 0 {
				t.Errorf("%d bytes still count", used)
			}
		}
	})
}

func TestFollowerBeyondTheShareLosesNothing(t *testing.T) {
	r := newLifecycleRig(t)
	first, err := r.service.QueryCommands(t.Context(), client.EventQuery{Namespace: "default"})
	if err != nil {
		t.Fatal(err)
	}
	var want, got []string
	for i := range 3 * freeEvents {
		want = append(want, fmt.Sprint(i))
		r.service.RecordCommand(client.Event{Namespace: "default", Detail: want[i]})
	}
	synctest.Test(t, func(t *testing.T) {
		q := client.EventQuery{Namespace: "default", Limit: MaxLimit, Cursor: first.Cursor}
		next := func(events int, more bool) {
			list, err := r.service.QueryCommands(t.Context(), q)
			if err != nil || len(list.Events) != events || list.More != more {
				t.Fatalf("got %+v, %v", list, err)
			}
			for _, e := range list.Events {
				got = append(got, e.Detail)
			}
			q.Cursor = list.Cursor
		}
		running := useUpShare(t, r.service, "default")
		next(freeEvents, true)
		running.Close()
		next(2*freeEvents, false)
	})
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

// guards P10
func TestWhatASearchHoldsWhileItAsks(t *testing.T) {
	// The node "dead" never responds, "busy" has more than any limit, and "failing" responds only once.
	for name, c := range map[string]struct {
		nodes, cursor string
		held          []int64 // during each round
		events        int
		missing       int
	}{
		"a search":           {"idle busy dead", "", []int64{3 * MaxLimit * eventBytes}, MaxLimit, 1},
		"a large cluster":    {strings.Repeat("idle ", 100), "", []int64{searchBytes / 4}, 0, 0},
		"an idle follower":   {"idle dead", "c", []int64{0}, 0, 1},
		"a follower behind":  {"idle busy dead", "c", []int64{0, MaxLimit * eventBytes}, MaxLimit, 1},
		"a node fails later": {"failing", "c", []int64{0, MaxLimit * eventBytes}, freeEvents, 0},
	} {
		var nodes []fsm.NodeView
		for id := range strings.FieldsSeq(c.nodes) {
			var n fsm.NodeView
			n.ID = fsm.NodeID(id)
			nodes = append(nodes, n)
		}
		s := newLifecycleRig(t).service
		var held []int64
		ask := func(nodes []fsm.NodeView, q client.EventQuery) (pages map[string]page, missing []client.MissingNode, _ error) {
			held = append(held, s.searches.Used())
			pages = map[string]page{}
			for _, n := range nodes {
				switch id := string(n.ID); {
				case id == "dead" && len(held) > 1:
					t.Errorf("%s: it waits for the dead node again, and holds memory meanwhile", name)
				case id == "dead" || id == "failing" && len(held) > 1:
					missing = append(missing, client.MissingNode{Node: id})
				case id == "idle":
					pages[id] = page{}
				default:
					pages[id] = page{Events: make([]timedEvent, q.Limit), More: true}
				}
			}
			return pages, missing, nil
		}
		pages, missing, err := s.search(t.Context(), "team", nodes, client.EventQuery{Limit: MaxLimit, Cursor: c.cursor}, ask)
		events := 0
		for _, p := range pages {
			events += len(p.Events)
		}
		if err != nil || !slices.Equal(held, c.held) || events != c.events || len(missing) != c.missing || s.searches.Used() != 0 {
			t.Errorf("%s: held %v and then %d, for %d events and missing %v: %v", name, held, s.searches.Used(), events, missing, err)
		}
	}
}
