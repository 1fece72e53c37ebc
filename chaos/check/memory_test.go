package check

import (
	"encoding/json"
	"fmt"
	"iter"
	"runtime"
	"testing"
	"time"

	"holdfast/chaos/history"
)

// soak is a long run: tasks come page after page, and strong lists read each page back
// some times. Like a history from a file, each event has memory of its own.
type soak struct {
	pages, lists int
	bytes        int64  // of its lines
	held         uint64 // by the judge once it has read all
}

const soakPage = 500

func (s *soak) events() iter.Seq2[*history.Event, error] {
	return func(yield func(*history.Event, error) bool) {
		now, id := int64(0), int64(0)
		add := func(e history.Event) {
			now += int64(time.Millisecond)
			e.At = now
			line, err := json.Marshal(e)
			s.bytes += int64(len(line)) + 1
			read := new(history.Event)
			if err == nil {
				err = json.Unmarshal(line, read)
			}
			yield(read, err)
		}
		call := func(asked, told history.Event) {
			id++
			asked.ID, asked.Kind, asked.Process, asked.Node = id, history.Invoke, 1+int(id%8), "node1"
			add(asked)
			told.ID, told.Kind, told.Op, told.Process, told.Node, told.Key, told.Stale = id, history.OK, asked.Op, asked.Process, "node1", asked.Key, asked.Stale
			add(told)
		}
		for page := range s.pages {
			first := page*soakPage + 1
			show := func(n, age int) history.View {
				v := history.View{Task: fmt.Sprint("t", n), Key: fmt.Sprint("key-of-client-", n), State: "queued", Index: uint64(10 * n), Submitted: 1767225600000000000}
				if age > 0 {
					v.State, v.Attempt, v.Node, v.Index, v.Started = "running", 1, "node2", v.Index+1, 1767225600000000001
				}
				if age > 1 {
					v.State, v.Index, v.Reason, v.Token, v.Finished = "succeeded", v.Index+1, "exit", fmt.Sprint("token-", n), 1767225600000000002
				}
				return v
			}
			for n := first; n < first+soakPage; n++ {
				call(history.Event{Op: history.Submit, Key: fmt.Sprint("key-of-client-", n), Rules: &history.Rules{RetryLimit: 3, QueueTimeout: 1e9}},
					history.Event{Task: fmt.Sprint("t", n), Index: uint64(10 * n)})
				call(history.Event{Op: history.Get, Task: fmt.Sprint("t", n), Stale: n%2 == 0}, history.Event{Index: uint64(10 * n), Tasks: []history.View{show(n, 0)}})
			}
			for age := range s.lists {
				list := history.Event{Index: uint64(10*(first+soakPage) - 1), Cover: &history.Cover{From: uint64(first), To: uint64(first + soakPage - 1)}}
				for n := first; n < first+soakPage; n++ {
					list.Tasks = append(list.Tasks, show(n, age))
				}
				call(history.Event{Op: history.List}, list)
			}
		}
		s.held = heap()
	}
}

// heap is the memory in use. The buffers in package json's pools survive one collection.
func heap() uint64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

func (s *soak) judge(t testing.TB) {
	before := heap()
	got, err := Judge(&history.Run{}, s.events(), Options{})
	if err != nil {
		t.Fatal(err)
	}
	s.held -= before
	for _, v := range got.Verdicts {
		if v.Outcome == Violated && v.Kind == Safety {
			t.Fatalf("%s: %+v", v.Check, v.Violations)
		}
	}
}

// What an answer shows again costs no more than the note that it did.
func TestJudgeKeepsNoAnswers(t *testing.T) {
	few, many := soak{pages: 1, lists: 5}, soak{pages: 1, lists: 45}
	few.judge(t)
	many.judge(t)
	const most = 64 // bytes; a task in an answer has hundreds
	if each := (int64(many.held) - int64(few.held)) / (40 * soakPage); each > most {
		t.Errorf("each time that a list shows a task again keeps %d bytes, at most %d are allowed", each, most)
	}
}

// BenchmarkMemory tells what the judge holds at the end of a history of 100 MB.
func BenchmarkMemory(b *testing.B) {
	for b.Loop() {
		s := soak{pages: 120, lists: 5}
		s.judge(b)
		b.ReportMetric(float64(s.bytes)/1e6, "MB-of-history")
		b.ReportMetric(float64(s.held)/1e6, "MB-held")
	}
}
