package workdir

import (
	"errors"
	"fmt"
	"os"
	"syscall"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/worker"
	"holdfast/sandbox"
)

// This file tells whether and why a working directory is full.

// spareInodes are free again after a failure, because the files that were being written are removed.
const spareInodes = 16

// fileLimitReached returns how many files and directories a directory's file system holds, if it has that many.
func fileLimitReached(root *os.Root) (limit uint64, reached bool) {
	dir, err := root.Open(".")
	if err != nil {
		return 0, false
	}
	defer dir.Close()
	var st syscall.Statfs_t
	err = syscall.Fstatfs(int(dir.Fd()), &st)
	return st.Files, err == nil && st.Files > 0 && st.Ffree <= spareInodes
}

func fileCountAdvice(limit uint64) string {
	return fmt.Sprintf("the working directory holds about %d files and directories, however small; request more with a larger --disk (disk_bytes), or pack them into one archive", limit)
}

// blameFileCount replaces an input's error if that is a lack of inodes in the working directory.
func blameFileCount(root *os.Root, err error) error {
	if !errors.Is(err, syscall.ENOSPC) || errors.As(err, new(noSpaceError)) {
		return err
	}
	limit, reached := fileLimitReached(root)
	if !reached {
		return err
	}
	return fmt.Errorf("the inputs have too many files: %s", fileCountAdvice(limit))
}

// spareBytes covers the rounding of a memory limit from which inputs were subtracted.
const spareBytes = sandbox.MinMemoryBytes + 1<<20

// watchSpace has an attempt's end tell how full its volume has been. It follows the placing of the inputs.
//
// The kernel does not count refused writes, but it counts kills for memory. So a volume in memory
// grows until the memory limit comes first, and its own size is checked only at the end.
func watchSpace(a *attempt.Attempt, volume *sandbox.Volume) error {
	inMemory := a.Spec.DiskBytes == 0
	if inMemory && a.FailsAtLimits() {
		if err := volume.Resize(2*Bytes(a.Spec) + spareBytes + savedBytes(a, volume)); err != nil {
			return err
		}
	}
	gauge := volume.WatchSpace()
	a.Defer(func() { gauge.Stop() })
	a.OnExit(func(exit *worker.Exit) {
		peak, filled := gauge.Stop()
		used, full := volume.Used()
		if inMemory {
			exit.FilesInMemory = uint64(peak)
			oversized := used > Bytes(a.Spec)+int64(os.Getpagesize())-1 // tmpfs rounds its size up
			filled, full = filled || oversized, full || oversized
		}
		succeeded := exit.Reason == fsm.EndExit && exit.Code == 0
		// More memory is more space too, so a task that is retried with more keeps that reason.
		tookMemory := exit.Reason == fsm.EndOutOfMemory && inMemory && a.Spec.Shape.RetryMemoryBytes == 0
		if filled || full && !succeeded {
			noteFull(a.Spec, volume, exit)
		}
		switch {
		case succeeded && filled && a.FailsAtLimits():
			exit.Reason = fsm.EndDiskLimit
			exit.Message = a.WithTolerateAdvice(exit.Message)
		case !succeeded && full && (exit.Reason == fsm.EndExit || tookMemory):
			exit.Reason = fsm.EndDiskLimit
		}
	})
	return nil
}

// savedBytes is what a volume holds without that being subtracted from the memory limit.
func savedBytes(a *attempt.Attempt, volume *sandbox.Volume) int64 {
	if a.Spec.Save == nil {
		return 0
	}
	return volume.Space().UsedBytes
}

// noteFull says how to get a larger volume.
func noteFull(spec *fsm.Spec, volume *sandbox.Volume, exit *worker.Exit) {
	exit.Reached |= fsm.ReachedSpace
	advice := SizeAdvice(spec)
	if limit, reached := fileLimitReached(volume.Root()); reached {
		advice = fileCountAdvice(limit)
	} else if len(spec.Inputs) > 0 {
		advice += "; changing a large input copies all of it into /work"
	}
	addNote(exit, "it ran out of space: "+advice)
}
