package bucketoutput

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/poll"
)

// This file lets tasks with the same directory publish one after the other. That holds within one
// cluster, and only if their secrets name the same endpoint.

// claimWait is how long one call waits for its turn. The worker then says why, and calls again.
const claimWait = 5 * time.Second

var claimPace = poll.Pace{Min: 10 * time.Millisecond, Max: 250 * time.Millisecond}

// collectsItself is Files.hasOwn for a spec. Such tasks are meant to fill one directory side by side.
func collectsItself(spec *fsm.Spec) bool { return slices.ContainsFunc(spec.Outputs, isOwnOutput) }

func claimOf(spec *fsm.Spec) *fsm.DirectoryClaim {
	claim := &fsm.DirectoryClaim{Shared: collectsItself(spec)}
	var entries []string
	for _, output := range spec.Outputs {
		entry, _, _ := strings.Cut(output, "/")
		mayBePattern := blob.IsPattern(entry) || strings.ContainsAny(entry, `[\`)
		fits := isText(entry) && len(entry) <= fsm.MaxObjectKeyBytes && len(entries) < fsm.MaxBatchUploads
		if entry == "." || mayBePattern || !fits {
			return claim
		}
		entries = append(entries, entry)
	}
	claim.Entries = entries
	return claim
}

func (d *destination) claimRow() *fsm.UploadBatch {
	row := d.newBatch(batchRef{fsm.ClaimLane, "claim"})
	row.Claim = claimOf(&d.task.Spec)
	return &row
}

// claim can be repeated. Once it has succeeded, no ended attempt of the namespace can still change the directory.
func (d *destination) claim(ctx context.Context, alone bool) error {
	row := d.claimRow()
	if alone {
		row.Claim.Shared = false
	}
	waiting, cancel := context.WithTimeout(ctx, claimWait)
	defer cancel()
	err := claimPace.Until(waiting, func() error {
		if rival, found := d.host.State.RivalClaim(row); found {
			return d.busy(rival)
		}
		err := d.propose(ctx, fsm.CmdRecordUploads, fsm.RecordUploads{Batch: *row})
		if errors.As(err, new(*fsm.RefusedError)) && !d.host.State.Abandoned(row) { // a rival was quicker
			return d.busy(fsm.UploadBatch{})
		}
		return poll.Final(err)
	})
	if err != nil {
		return err
	}
	for old := range fsm.UploadBatches.Scan(d.host.State, d.namespace+"/", "") {
		overlaps := strings.HasPrefix(old.Dir, d.url) || strings.HasPrefix(d.url, old.Dir)
		if !overlaps || !d.host.State.Abandoned(&old) {
			continue
		}
		if err := d.abort(ctx, old); err != nil {
			return err
		}
	}
	return nil
}

func (d *destination) busy(rival fsm.UploadBatch) error {
	who := "another task"
	if rival.Namespace == d.namespace {
		who = "task " + rival.Task.String()
	}
	return &Fault{faultBusy, fmt.Sprintf("%s is writing to %.200s, and this one will follow it", who, d.url)}
}

func (d *destination) release(ctx context.Context) error { return d.drop(ctx, d.claimRow()) }
