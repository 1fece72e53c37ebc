package chaoscmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"holdfast/chaos/sim"
	"holdfast/cmd/holdfast/internal/cli"
)

// However a search ends, what it has found is told, and a finding decides the code.
func TestSimulateTellsWhatItHas(t *testing.T) {
	held := sim.Result{Seeds: 1, Simulated: time.Minute}
	lost := sim.Result{Seeds: 1, Simulated: time.Minute, Problems: []string{"lost at 1s: t1"}, Failed: []uint64{7}}
	const (
		saysHeld = "1 seeds, 1m0s simulated, 0 broken promises\n"
		saysLost = "holdfast: found by lost; repeat it: again 7\n1 seeds, 1m0s simulated, 1 broken promises\n"
	)
	for _, c := range []struct {
		found sim.Result
		end   error
		code  int
		says  string
	}{
		{held, nil, 0, saysHeld},
		{held, context.Canceled, 5, saysHeld},
		{held, errors.New("no room"), 3, saysHeld},
		{lost, nil, 1, saysLost},
		{lost, context.Canceled, 1, saysLost},
	} {
		var say strings.Builder
		a := &cli.App{Out: &say, Err: &say}
		ctx, halt := context.WithCancel(t.Context())
		search := func(_ context.Context, o sim.Options) (sim.Result, error) {
			o.Each(c.found, c.found)
			if errors.Is(c.end, context.Canceled) {
				halt()
			}
			return c.found, c.end
		}
		code := 0
		if err := simulate(ctx, a, sim.Options{}, search, func(seed uint64) string { return fmt.Sprint("again ", seed) }); err != nil {
			code = cli.ExitCode(ctx, err)
		}
		halt()
		if code != c.code || say.String() != c.says {
			t.Errorf("%+v, %v: code %d, want %d; it said %q", c.found, c.end, code, c.code, &say)
		}
	}
}
