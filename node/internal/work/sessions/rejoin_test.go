package sessions

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/client"
)

// restored returns another attempt with the same agent and commands. Ending it leaves those alive,
// as a checkpoint does.
func (w *testWorkspace) restored() *testWorkspace { return w.nodes.start("team", "dev", w) }

func TestCommandOutlastsSleeps(t *testing.T) {
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			want := make([]byte, 100_000)
			for i := range want {
				want[i] = byte(random.Int())
			}
			origin := newTwoNodes(t).startWorkspace("team")
			w := origin.restored()
			session := w.mustOpen(KindCommand)
			var sleeps, heartbeats int
			session.Reopen = func(context.Context, Op) (*Session, error) {
				sleeps++
				time.Sleep(2 * silenceTimeout)
				w = origin.restored()
				return w.open(KindCommand)
			}
			input, buf := bytes.NewReader(want), make([]byte, 1000)
			var got []byte
			result, err := session.Run(t.Context(), Request{Op: OpExec, Command: []string{"cat"}}, Streams{
				Input: func() (client.ExecInput, error) {
					n, err := input.Read(buf)
					if err == io.EOF {
						// The clock moves only once the node has noticed each end. The command could finish first.
						time.Sleep(time.Millisecond)
					}
					return client.ExecInput{Stdin: buf[:n]}, err
				},
				Output: func(out client.ExecOutput) error {
					got = append(got, out.Stdout...)
					if len(out.Stdout) == 0 {
						heartbeats++
					} else if len(got) < len(want)/2 && random.IntN(4) == 0 { // a pipe ends cleanly, which after the result means that it has arrived
						w.end()
					}
					return nil
				},
			})
			if err != nil || result.ExitCode != 3 || !bytes.Equal(got, want) || origin.started.Load() != 1 {
				t.Errorf("seed %d: %+v, %v; %d of %d bytes from %d commands", seed, result, err, len(got), len(want), origin.started.Load())
			}
			if sleeps == 0 || heartbeats < sleeps {
				t.Errorf("seed %d: %d heartbeats in %d sleeps", seed, heartbeats, sleeps)
			}
		})
	}
}

func TestCommandThatNobodyRejoinsEnds(t *testing.T) {
	for _, cause := range []string{"its caller leaves", "its user stops it", "its processes are lost", "it stays stopped", "it is forked"} {
		synctest.Test(t, func(t *testing.T) {
			nodes := newTwoNodes(t)
			origin := nodes.startWorkspace("team")
			w := origin.restored()
			session := w.mustOpen(KindCommand)
			session.Reopen = func(context.Context, Op) (*Session, error) {
				switch cause {
				case "its user stops it":
					return origin.restored().open(KindCommand)
				case "its processes are lost":
					return nodes.startWorkspace("team").open(KindCommand)
				}
				return nil, io.EOF
			}
			ctx, leave := context.WithCancel(t.Context())
			defer leave()
			go func() {
				result, err := session.Run(ctx, Request{Op: OpExec, Command: []string{"sleep"}}, Streams{})
				if !errors.Is(err, context.Canceled) && (err != nil || !strings.Contains(result.Message, errAgentLost.Error())) {
					t.Errorf("%s: %+v, %v", cause, result, err)
				}
			}()
			synctest.Wait()
			switch cause {
			case "its caller leaves":
				leave()
			case "its user stops it":
				nodes.worker.running(w.attempt.Ref()).releaseLinks()
				w.end()
			case "it is forked":
				w.end()
				nodes.start("team", "fork", origin)
			default:
				w.end()
				time.Sleep(rejoinWait)
			}
			time.Sleep(time.Second)
			if origin.started.Load() != 1 || origin.commands.Load() != 0 {
				t.Errorf("%s: %d of %d commands still run", cause, origin.commands.Load(), origin.started.Load())
			}
		})
	}
}

// A checkpoint that comes before the agent has a command would lose it.
func TestSessionIsACallUntilItCanBeRejoined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		origin := newTwoNodes(t).startWorkspace("team")
		first, second := origin.restored(), origin.restored()
		synctest.Wait()
		first.agentDelay, second.agentDelay = time.Second, time.Second
		expect := func(w *testWorkspace, when string, want int32) {
			t.Helper()
			synctest.Wait()
			if got := w.calls.Load(); got != want || w.sessions.Load() != 1 {
				t.Errorf("%s: %d calls in %d sessions, want %d in one", when, got, w.sessions.Load(), want)
			}
		}
		session := first.mustOpen(KindCommand)
		session.Reopen = func(context.Context, Op) (*Session, error) { return second.open(KindCommand) }
		expect(first, "before its request", 1)
		ctx, leave := context.WithCancel(t.Context())
		go session.Run(ctx, Request{Op: OpExec, Command: []string{"sleep"}}, Streams{})
		expect(first, "on its way to the agent", 1)
		time.Sleep(time.Second)
		expect(first, "at the agent", 0)
		first.end()
		expect(second, "while it rejoins", 1)
		time.Sleep(time.Second)
		expect(second, "once it has rejoined", 0)
		leave()
		time.Sleep(tellTimeout) // the clock stops with the test, and the agent has yet to hear of this
	})
}
