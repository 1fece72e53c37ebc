package sessions

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/client"
	"holdfast/node/internal/lib/share"
)

// started adds a process that has no command behind it.
func started(t *testing.T, table *processTable, id string) *process {
	t.Helper()
	p, err := table.admit(t.Context(), Request{Command: []string{"true"}})
	if err != nil {
		t.Fatal(err)
	}
	p.info.ID = id
	p.output.release()
	table.add(p)
	return p
}

// guards P10
func TestProcessOutputHasAShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const capacity = 4 << 20
		memory := share.NewPool("bytes", capacity)
		flood, other := newProcessTable(memory, "flood"), newProcessTable(memory, "other")
		var retained int64
		for i := range 20 {
			p := started(t, flood, fmt.Sprint(i))
			_, _ = logWriter{log: p.output}.Write(make([]byte, 2*retainedBytes))
			retained += p.output.end - p.output.start
		}
		if retained > memory.Used() || memory.Used() > capacity*3/4 {
			t.Errorf("%d bytes are retained, and %d of %d charged", retained, memory.Used(), capacity)
		}
		p := started(t, other, "p")
		_, _ = logWriter{log: p.output}.Write(make([]byte, retainedBytes/2))
		if p.output.start != 0 {
			t.Error("another namespace's output was dropped")
		}
		other.finish(p, client.ExecResult{}, time.Now())
		other.close()
		flood.close()
		for len(flood.all) > 0 {
			flood.finish(flood.all[0], client.ExecResult{}, time.Now())
		}
		if memory.Used() != 0 {
			t.Errorf("%d bytes are charged after the end", memory.Used())
		}
	})
}

func TestBurstOfProcessesWaitsAndIsKeptUntilRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := newProcessTable(share.NewPool("bytes", minProcessMemoryBytes), "a")
		defer table.close()
		var burst []*process
		for i := range maxRunning {
			burst = append(burst, started(t, table, fmt.Sprint("p", i)))
		}
		if _, err := table.admit(t.Context(), Request{}); !isOverloaded(err) {
			t.Errorf("one more than the most: %v", err)
		}
		time.AfterFunc(time.Second, func() {
			for _, p := range burst {
				table.finish(p, client.ExecResult{}, time.Now())
			}
		})
		started(t, table, "late")
		synctest.Wait()
		if listed := len(table.list().Processes); listed != maxEnded+1 {
			t.Errorf("%d processes are listed", listed)
		}
		first, err := table.find("p0")
		if err != nil {
			t.Fatal(err)
		}
		_ = first.output.read(t.Context(), 0, true, nil)
		time.Sleep(2 * time.Second)
		if _, err := table.find("p0"); err == nil {
			t.Error("an old process was kept after it was read")
		}
		time.Sleep(unreadLife)
		if _, err := table.find("p1"); err == nil {
			t.Error("an old process was kept for ever")
		}
	})
}

func TestRetriesAreBounded(t *testing.T) {
	var r retries
	calls := 0
	do := func(key string, bytes int, err error) {
		_, _ = r.once(context.Background(), key, func() ([]byte, error) {
			calls++
			return make([]byte, bytes), err
		})
	}
	expect := func(want int, what string) {
		t.Helper()
		if calls != want {
			t.Errorf("%s: %d calls, want %d", what, calls, want)
		}
		calls = 0
	}
	do("failed", 0, errors.New("no"))
	do("failed", 0, nil)
	expect(1, "a retry of a failure")
	do("queued", 0, overloaded(errors.New("no turn")))
	do("queued", 0, nil)
	expect(2, "a retry of a request that had no turn")
	do("large", maxRememberedBytes+1, nil)
	do("large", 0, nil)
	expect(1, "a retry of the last request")
	do("small", 1, nil)
	do("large", 0, nil)
	expect(2, "a retry beyond the bytes that are kept")
	for i := range 2 * maxRemembered {
		do(fmt.Sprint(i), 1, nil)
	}
	if len(r.recent) != maxRemembered {
		t.Errorf("%d outcomes are kept", len(r.recent))
	}
}

func TestResultOutlastsItsProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := newProcessTable(share.NewPool("bytes", minProcessMemoryBytes), "a")
		defer table.close()
		for i := range maxEnded + maxResults + 1 {
			p := started(t, table, fmt.Sprint("p", i))
			p.keepsResult = true
			table.finish(p, client.ExecResult{ExitCode: 3}, time.Now())
			_ = p.output.read(t.Context(), 0, true, func(client.ProcessOutput) error { return nil })
		}
		if _, err := table.find("p0"); err == nil {
			t.Error("the results have no bound")
		}
		time.Sleep(resultLife)
		if p, err := table.find("p1"); err != nil || p.describe().Result.ExitCode != 3 {
			t.Errorf("got %+v, %v", p, err)
		}
		time.Sleep(time.Second)
		if _, err := table.find("p1"); err == nil {
			t.Error("the result does not expire")
		}
	})
}

func TestResultCountsUntilCollected(t *testing.T) {
	for _, promised := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			table := newProcessTable(share.NewPool("bytes", 4<<20), "lab")
			defer table.close()
			p := started(t, table, "p")
			p.keepsResult = promised
			read := func(when string, want bool) {
				if err := (&target{resources: &resources{processes: table}}).attach(t.Context(), Request{Process: "p"}, io.Discard); err != nil {
					t.Fatal(err)
				}
				if got := table.hasUncollected(); got != want {
					t.Errorf("read %s, with a promised result %v: uncollected is %v", when, promised, got)
				}
			}
			read("while it runs", true)
			table.finish(p, client.ExecResult{}, time.Now())
			read("after its end", promised)
			time.Sleep(resultLife)
			read("much later", false)
		})
	}
}
