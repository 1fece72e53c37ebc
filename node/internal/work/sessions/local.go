package sessions

import (
	"context"
	"encoding/json"
	"net"
	"sync"

	"holdfast/client"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/rpc"
)

// This file lets a node look at the processes of its own workspaces. That is no use of a
// workspace, so it does not keep one from being idle.

// OneCommandTag is the tag of the process for which a workspace with fsm.Spec.OneCommand exists.
const OneCommandTag = "holdfast-command"

// observe passes use a session with an attempt on this node.
func (s *Service) observe(ctx context.Context, ref attempt.Ref, use func(*Session) error) error {
	in := s.running(ref)
	if in == nil {
		return errNotRunning
	}
	ours, theirs := net.Pipe()
	var serving sync.WaitGroup
	defer serving.Wait()
	defer ours.Close()
	serving.Go(func() {
		p := newPeer(theirs)
		defer p.work.Wait()
		defer theirs.Close()
		var req Request
		if rpc.ReadFrame(theirs, &req) == nil {
			in.answer(ctx, req, p, in.operate)
		}
	})
	return use(&Session{conn: ours})
}

// Processes lists the background processes of a workspace on this node.
func (s *Service) Processes(ctx context.Context, ref attempt.Ref) ([]client.Process, error) {
	var list client.ProcessList
	err := s.observe(ctx, ref, func(session *Session) error { return session.Call(ctx, Request{Op: OpProcesses}, &list) })
	return list.Processes, err
}

// LastOutput returns up to limit bytes from the end of the output of a process that has ended.
func (s *Service) LastOutput(ctx context.Context, ref attempt.Ref, p client.Process, limit int) (output []byte, _ error) {
	collect := func(line client.ExecOutput) error {
		if len(line.Stdout) == 0 { // a heartbeat
			return nil
		}
		var piece client.ProcessOutput
		if err := json.Unmarshal(line.Stdout, &piece); err != nil {
			return err
		}
		output = append(append(output, piece.Stdout...), piece.Stderr...)
		output = output[max(0, len(output)-limit):]
		return nil
	}
	err := s.observe(ctx, ref, func(session *Session) error {
		_, err := session.Run(ctx, Request{Op: OpAttach, Process: p.ID, Offset: max(0, p.OutputBytes-int64(limit))}, Streams{Output: collect})
		return err
	})
	return output, err
}
