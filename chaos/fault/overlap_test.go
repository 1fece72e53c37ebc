package fault

import (
	"context"
	"errors"
	"testing"
	"time"

	"holdfast/chaos/scenario"
	"holdfast/client"
)

// Two faults at a time do not take each other's proof: one that cannot bite makes a
// soak of hours inconclusive, as it did with seed 11431822569905141919.
func TestOverlappingStrikes(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	l, err := Start(ctx, Options{Binary: program, Nodes: 3, Seed: 1, Note: t.Logf, Needs: []scenario.Need{scenario.NeedSwitch}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := l.Close(context.WithoutCancel(ctx)); err != nil {
			t.Errorf("end the cluster: %v", err)
		}
	}()
	step := func(fault, role string) scenario.Step {
		return scenario.Step{Fault: fault, On: scenario.Target{Role: role}}
	}
	prepared := func(fault, role string) (s *Strike) {
		t.Helper()
		if err := until(ctx, role, func() (err error) {
			s, err = l.Prepare(ctx, step(fault, role), 1)
			return err
		}); err != nil {
			t.Fatal(err)
		}
		return s
	}

	report := prepared("report-twice", scenario.Follower)
	all, err := l.Prepare(ctx, step("kill", scenario.All), 1)
	if !errors.Is(err, ErrBusy) {
		t.Errorf("a kill of the process that is to show that a report was struck: %v", err)
	}
	if err == nil {
		all.Release()
	}
	report.Release()

	if err := l.admin(ctx, "a task", func(ctx context.Context, cl *client.Client) error {
		_, err := cl.Submit(ctx, client.TaskSpec{Command: []string{"/bin/sleep", "600"}})
		return err
	}); err != nil {
		t.Fatal(err)
	}
	kill := prepared("kill", scenario.Holder)
	if err := kill.Inject(ctx); err != nil {
		t.Fatal(err)
	}
	if _, err := kill.Bit(ctx); err != nil {
		t.Fatal(err)
	}
	if next := prepared("isolate", scenario.Holder).Targets[0]; next == kill.Targets[0] {
		t.Errorf("%s is dead, and was taken for the holder of a task", next.Name)
	}
	if err := kill.Heal(ctx); err != nil { // its start removes what its task has left
		t.Fatal(err)
	}
	if _, err := kill.Healed(ctx); err != nil {
		t.Fatal(err)
	}
}
