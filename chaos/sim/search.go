package sim

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"time"
)

// firstSeeds is the range that a search draws its first seed from: wide enough that
// two searches do not meet, and still exact where JSON is read into floats.
const firstSeeds = 1 << 40

// outcome is how the process of one seed ended.
type outcome struct {
	Result
	said []byte
	err  error
}

// search runs seed after seed on every core, until the options have enough, one
// cannot run, or ctx ends. The sum counts the seeds that came to their end, also
// beside an error.
//
// Each seed has a process of its own, which costs no time that could be measured. With
// many in one, a panic or Ctrl-C in the last would take with it what hours of them
// had found, and nobody would know which seed it was.
func (b Binary) search(ctx context.Context, o Options) (sum Result, err error) {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	first := cmp.Or(o.From, 1+rand.Uint64N(firstSeeds))
	began, ended := time.Now(), make(chan outcome)
	for begun, running := 0, 0; ; running-- {
		for running < runtime.GOMAXPROCS(0) && ctx.Err() == nil && !o.enough(begun, sum.Simulated, time.Since(began)) {
			seed := first + uint64(begun)
			go func() { ended <- b.try(ctx, o, seed) }()
			begun++
			running++
		}
		if running == 0 {
			return sum, context.Cause(ctx)
		}
		one := <-ended
		if one.err != nil {
			stop(one.err)
			continue
		}
		sum.add(one.Result)
		if o.Each != nil {
			o.Each(one.Result, sum)
		}
		if o.Trace || len(one.Problems) > 0 {
			if _, err := o.Out.Write(one.said); err != nil {
				stop(fmt.Errorf("tell what a seed has found: %w", err))
			}
		}
	}
}

// enough says that a search begins no further seed.
func (o *Options) enough(begun int, simulated, passed time.Duration) bool {
	switch {
	case o.Seeds > 0:
		return begun >= o.Seeds
	case o.Simulated > 0:
		return simulated >= o.Simulated
	}
	return begun > 0 && passed >= o.For
}

// try runs one seed of a search, and holds back what it says: others run beside it.
func (b Binary) try(ctx context.Context, o Options, seed uint64) outcome {
	var said bytes.Buffer
	o.Seed, o.Out = seed, &said
	r, err := b.Run(ctx, o)
	return outcome{r, said.Bytes(), err}
}
