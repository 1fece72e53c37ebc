package lateoutput

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"holdfast/sandbox/internal/linux"
)

// awaitSparing is for a command whose processes live on. Only its output can be cut, so only the filters
// that write to that get their time.
func (w *Watcher) awaitSparing(ctx context.Context, r Remains) Outcome {
	if open, _ := pollPipes(r.Pipes); !open {
		return Outcome{}
	}
	s, outputs := newSorter(r), pipeNames(r.Pipes)
	s.sort(s.read(r.Processes())) // a filter may close its input during the wait
	message := w.awaitAll(ctx, r)
	filter := s.writingFilter(r.Processes(), outputs)
	if filter == nil {
		return Outcome{Message: message}
	}
	for ; filter != nil && ctx.Err() == nil; filter = s.writingFilter(r.Processes(), outputs) {
		if time.Since(s.exitedAt) >= filterLimit {
			return Outcome{Failed: true, Message: fmt.Sprintf("the filter %q had not finished %.0f seconds after the command exited, and its further output is discarded: "+
				"let the command wait for it, or send its output to a file", filter.name, filterLimit.Seconds())}
		}
		time.Sleep(maxPause)
	}
	return Outcome{Message: w.await(ctx, r, commandLimit, func([]int) bool { return false })}
}

// writingFilter returns a filter that holds one of some pipes, or nil.
func (s *sorter) writingFilter(pids []int, pipes []string) *process {
	all := s.read(pids)
	s.sort(all)
	for _, server := range s.idleServers(all) {
		s.killed[server.pid] = server // it lives on, but counts no more
		delete(all, server.pid)
	}
	for _, p := range inOrderOfIDs(all) {
		if s.filters[p.pid] && slices.ContainsFunc(p.writes, func(pipe string) bool { return slices.Contains(pipes, pipe) }) {
			return &p
		}
	}
	return nil
}

func pipeNames(pipes []*os.File) (names []string) {
	for _, pipe := range pipes {
		_ = linux.WithFD(pipe, func(fd int) error { // it fails once the reader has closed the pipe
			names = append(names, PipeName(fd))
			return nil
		})
	}
	return names
}
