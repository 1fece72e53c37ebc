package run

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"holdfast/chaos/fault"
	"holdfast/chaos/internal/fileload"
	"holdfast/chaos/scenario"
)

func (r *runner) prepareFiles(ctx context.Context) (err error) {
	o, isOwn := r.field.(*own)
	if !isOwn || r.scn.Workload.Files == (scenario.Files{}) {
		return nil
	}
	r.tell("phase", "", "upload the inputs and start the workspaces")
	r.files, err = fileload.Prepare(ctx, o.lab, r.scn.Workload.Files)
	return err
}

// faultsAndFiles is the fault phase. The links are limited until both are over.
func (r *runner) faultsAndFiles(ctx context.Context) {
	if o, isOwn := r.field.(*own); isOwn {
		lift := o.lab.Shape(r.scn.Cluster.ServerLink, r.scn.Cluster.WorkerLink)
		defer lift()
	}
	var wg sync.WaitGroup
	if r.files != nil {
		wg.Go(func() { r.moveFiles(ctx) })
	}
	r.faults(ctx)
	wg.Wait()
}

func (r *runner) moveFiles(ctx context.Context) {
	bounded, cancel := context.WithTimeout(ctx, cmp.Or(r.scn.Bounds.Finish, r.scn.Workload.For).D())
	defer cancel()
	res := r.files.Run(bounded)
	if ctx.Err() != nil {
		return
	}
	needed := r.files.Needed()
	r.tap.Count(func(t *scenario.Tally) {
		t.Missed = append(t.Missed, missedByFiles(res, needed, r.scn.Bounds)...)
		t.Why = append(t.Why, fmt.Sprintf("files: in %s the nodes sent %d MiB for %d needed, of which to and from workers %d for %d",
			res.Took.Round(time.Second), res.Sent.All>>20, needed.All>>20, res.Sent.Workers>>20, needed.Workers>>20))
	})
}

// missedByFiles names the bounds that the files broke.
func missedByFiles(res fileload.Result, needed fault.Traffic, bounds scenario.Bounds) (missed []string) {
	if n := len(res.Unfinished); n > 0 {
		missed = append(missed, fmt.Sprintf("files: %d tasks and saves did not succeed within bounds.finish, such as: %s", n, res.Unfinished[0]))
	}
	if most := bounds.Lost; most != nil && max(res.Lost, res.Repeated) > *most {
		missed = append(missed, fmt.Sprintf("files: %d attempts were lost and %d commands ran again; bounds.lost is %d", res.Lost, res.Repeated, *most))
	}
	// Workers count separately, because copies that the servers have yet to make would hide their waste.
	ratio := max(float64(res.Sent.All)/float64(needed.All), float64(res.Sent.Workers)/float64(needed.Workers))
	if bounds.SentRatio > 0 && ratio > bounds.SentRatio {
		missed = append(missed, fmt.Sprintf("files: %.2f times the needed bytes were sent; bounds.sent_ratio is %g", ratio, bounds.SentRatio))
	}
	return missed
}

func (r *runner) verifyFiles(ctx context.Context) {
	r.tell("phase", "", "read back the outputs and saves")
	intact, wrong := r.files.Verify(ctx)
	if ctx.Err() != nil {
		return
	}
	r.tap.Count(func(t *scenario.Tally) {
		t.Violations = append(t.Violations, wrong...)
		t.Why = append(t.Why, fmt.Sprintf("files: %d tasks and saves intact, %d lost or wrong", intact, len(wrong)))
	})
}
