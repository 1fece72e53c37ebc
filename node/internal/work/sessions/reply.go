package sessions

import (
	"bytes"
	"context"
	"encoding/json"
	"time"

	"holdfast/client"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/lib/jsoncost"
	"holdfast/node/internal/lib/share"
)

// Root in a sandbox can make its agent say anything. This file bounds what a server
// holds of that, and what it passes on to those who decode it.

const (
	// ListingBytes is what the caller of Call charges for OpList and OpProcesses before it
	// opens the session, so that listings wait for their turn without holding one.
	ListingBytes = 8 << 20
	// freeReplyBytes of a reply's cost are not charged: the number of sessions is bounded.
	freeReplyBytes = 128 << 10
	// replyWait is short, because a reply that waits for more memory already holds some.
	replyWait = 5 * time.Second

	// maxLineBytes is for a piece of a process's output, its result, or a changed path.
	maxLineBytes = 64 << 10
)

// replyLimit returns the most that the reply to an operation may cost, as package jsoncost counts.
func replyLimit(op Op) int64 {
	switch op {
	case OpList, OpProcesses:
		return 48 << 20
	case OpStart, OpProcess, OpSignal, OpInput: // the request of 1 MiB that started the process
		return 20 << 20
	case OpUncollected:
		return 2 << 20
	}
	return 512 << 10 // four paths
}

func invalidReply(why error) error {
	return pipeline.Errorf(client.CodeConflict, "the workspace's reply was refused: %.200s", why)
}

// replyBuffer collects a reply, and charges its cost to a request.
type replyBuffer struct {
	account *share.Account // nil for no charge
	limit   int64
	charged int64
	text    []byte
}

func newReplyBuffer(ctx context.Context, op Op) *replyBuffer {
	b := &replyBuffer{account: share.AccountOf(ctx), limit: replyLimit(op), charged: freeReplyBytes}
	if op == OpList || op == OpProcesses {
		b.charged = ListingBytes
	}
	return b
}

func (b *replyBuffer) charge(ctx context.Context, cost int64) error {
	if cost > b.limit {
		return invalidReply(jsoncost.ErrTooLarge)
	}
	if cost <= b.charged || b.account == nil {
		return nil
	}
	if err := b.account.Take(ctx, cost-b.charged, replyWait); err != nil {
		return pipeline.Errorf(client.CodeOverloaded, "%s", err)
	}
	b.charged = cost
	return nil
}

func (b *replyBuffer) add(ctx context.Context, piece []byte) error {
	if err := b.charge(ctx, jsoncost.TextCopies*int64(len(b.text)+len(piece))); err != nil {
		return err
	}
	b.text = append(b.text, piece...)
	return nil
}

func (b *replyBuffer) decode(ctx context.Context, reply any) error {
	cost, err := jsoncost.Of(b.text, b.limit)
	if err != nil {
		return invalidReply(err)
	}
	if err := b.charge(ctx, cost); err != nil {
		return err
	}
	if err := json.Unmarshal(b.text, reply); err != nil {
		return invalidReply(err)
	}
	return nil
}

// Call performs a request that has a single reply, and decodes that. The reply is
// charged to the share.Account of ctx.
func (s *Session) Call(ctx context.Context, req Request, reply any) error {
	buffer := newReplyBuffer(ctx, req.Op)
	_, err := s.Run(ctx, req, Streams{Output: func(out client.ExecOutput) error { return buffer.add(ctx, out.Stdout) }})
	if err != nil {
		return err
	}
	return buffer.decode(ctx, reply)
}

var errInvalidLine = pipeline.Errorf(client.CodeConflict, "the workspace sent a line that is too long, or is not JSON")

// wholeLines passes on heartbeats, and lines that each hold one short JSON value.
// Their readers buffer a value until it is complete.
func wholeLines(output func(client.ExecOutput) error) func(client.ExecOutput) error {
	var line []byte
	return func(out client.ExecOutput) error {
		if len(out.Stdout) == 0 {
			return output(client.ExecOutput{})
		}
		for piece := range bytes.Lines(out.Stdout) {
			line = append(line, piece...)
			if len(line) > maxLineBytes {
				return errInvalidLine
			}
			if !bytes.HasSuffix(line, []byte("\n")) {
				break
			}
			if !json.Valid(line) {
				return errInvalidLine
			}
			if err := output(client.ExecOutput{Stdout: line}); err != nil {
				return err
			}
			line = nil
		}
		return nil
	}
}
