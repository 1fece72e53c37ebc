package mcpserver

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"holdfast/client"
	"holdfast/internal/download"
)

// This file finds the results of a sweep's items, in the sweep itself and in its retries.

// itemResult is one run of an item.
type itemResult struct {
	index            int64
	directory        string
	sweep, id, state string
	outcome          download.Outcome
	outputs          *client.Blob
}

func newItemResult(t client.JobTask, sweep string) itemResult {
	index := indexOf(t)
	return itemResult{
		index: index, directory: itemDirectory(index, cmp.Or(t.Line, t.Key)), sweep: sweep, id: t.ID, state: t.State,
		outcome: download.OutcomeOf(t), outputs: t.Outputs,
	}
}

// sweepResults is what a gather has to copy.
type sweepResults struct {
	items []itemResult   // the successes, by index
	gaps  []download.Gap // the other items
	// family has the first sweep, and all that retry it or one another.
	family      []string
	directories map[string]bool // of the family's items
	retrying    string          // an unfinished sweep of the family that has one of the gaps
}

// familyOf returns a sweep with those that it retries, and with their owner's other retries, oldest first.
func (c *call) familyOf(sweep, owner string) []string {
	family := []string{sweep}
	for job := c.findJob(sweep); ; {
		earlier := c.findJob(labelsOfSweep(&job)[retryLabel])
		if earlier.ID == 0 || earlier.ID >= job.ID || earlier.Plan.Namespace != job.Plan.Namespace { // anybody can set a label
			break
		}
		family = append(family, earlier.ID.String())
		job = earlier
	}
	for i := 0; i < len(family); i++ {
		for _, retry := range c.retriesOf(family[i], owner) {
			if !slices.Contains(family, retry) {
				family = append(family, retry)
			}
		}
	}
	slices.SortFunc(family, func(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) })
	return family
}

// findResults takes each item's success from the sweep, or else from the latest of its family that has one.
func (c *call) findResults(ctx context.Context, j *client.Job) (sweepResults, error) {
	r := sweepResults{family: c.familyOf(j.ID, j.Owner), directories: map[string]bool{}}
	own := map[int64]itemResult{}
	others := map[int64]itemResult{}
	for _, sweep := range r.family {
		if job := c.findJob(sweep); sweep != j.ID && !isRetryable(&job) {
			continue
		}
		for t, err := range c.JobOutputs(ctx, sweep, "") {
			if err != nil && sweep != j.ID && (client.IsNotFound(err) || client.IsForbidden(err)) {
				break // its items count as gaps
			}
			if err != nil {
				return r, err
			}
			item, index := newItemResult(t, sweep), indexOf(t)
			r.directories[item.directory] = true
			switch {
			case sweep == j.ID:
				own[index] = item
			case item.outcome == download.Stored:
				others[index] = item
			case t.State == "queued" || t.State == "running":
				r.retrying = sweep
			}
		}
	}
	job := c.findJob(j.ID)
	if len(job.Plan.Steps) != 1 {
		return r, fmt.Errorf("sweep %s has just been deleted", j.ID)
	}
	step := &job.Plan.Steps[0]
	for position := range step.Size() { // an item may never have got a task
		index := step.Index(position)
		item := own[index]
		if other, ok := others[index]; ok && item.outcome == download.Missing {
			item = other
		}
		if item.id == "" {
			item.directory = fmt.Sprintf("%04d", index)
		}
		if item.outcome == download.Missing {
			r.gaps = append(r.gaps, download.Gap{Name: item.directory, State: item.state})
		} else {
			r.items = append(r.items, item)
		}
	}
	return r, nil
}

func (r sweepResults) describeGaps(j *client.Job) string {
	advice := fmt.Sprintf("To run them again, call submit_task with retry_of %s, and copy that sweep into the same directory.", j.ID)
	switch {
	case !j.Terminal():
		advice = "Wait for the sweep with get_task, and repeat this call without a cursor."
	case r.retrying != "":
		advice = fmt.Sprintf("Wait for their retry %s with get_task, and repeat this call without a cursor.", r.retrying)
	}
	return fmt.Sprintf("%d of %d items did not succeed, and are missing: %s. %s", len(r.gaps), j.Tasks.Total, download.NameGaps(r.gaps, len(r.gaps)), advice)
}
