package taskapi

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/frames"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/work/taskspec"
)

// fastRequest is one request on its way to a command. Its texts are parts of
// the frame's one copy.
type fastRequest struct {
	number uint64
	method frames.Method
	specs  []string // encoded
	key    string
	size   int // of the frame
	op     *fastOp
	cmd    []byte
}

// grow adds a request with what a used one has in room.
func grow(group []fastRequest) []fastRequest {
	if len(group) < cap(group) {
		return group[:len(group)+1]
	}
	return append(group, fastRequest{})
}

// decode reads a frame.
func (q *fastRequest) decode(frame []byte) error {
	*q = fastRequest{specs: q.specs[:0], size: len(frame)}
	c := scan{s: string(frame[fastHeader:])}
	if c.request(q) {
		return nil
	}
	var r frames.Request
	if err := decodeFrame(frame, &r); err != nil {
		return err
	}
	q.number, q.method, q.key, q.specs = r.Number, r.Method, r.Key, q.specs[:0]
	for _, raw := range r.Specs {
		q.specs = append(q.specs, string(raw))
	}
	return nil
}

// run brings a group of requests under way. All of them have been claimed, and
// each is answered once. An error ends the session.
func (f *fastSession) run(ctx context.Context, group []fastRequest) error {
	s, now := f.s, f.s.now()
	caller, p := f.authenticate(ctx)
	ends := p // a session whose token is no longer good
	if p == nil {
		f.caller, p = caller, problem.From(s.pipe.Begin(ctx))
	}
	if p != nil {
		for i := range group {
			f.refuse(s.fastOps[0], group[i].number, group[i].size, p, 0)
		}
		if ends != nil {
			return ends
		}
		return nil
	}
	fl := &fastFlush{f: f, caller: caller, started: now, left: len(group)}
	whole := false
	defer func() {
		if !whole { // a panic: not every request will have an outcome, so that the flush does not end by itself
			s.pipe.End(caller, s.fastOps[0].id, manyOf(len(group), "request"), client.CodeInternal)
		}
	}()
	s.CountUse(caller, len(group))
	fl.newest = s.newest()
	good := f.admit(ctx, group, fl)
	deadline := now.Add(s.limits.ProposeTimeout)
	calls := make([]fastCall, len(good))
	for i, q := range good {
		c := &calls[i]
		*c = fastCall{flush: fl, op: q.op, number: q.number, size: q.size, cmd: q.cmd, keyed: q.key != ""}
		s.backend.ProposeAsync(deadline, q.cmd, c.done)
	}
	whole = true
	return nil
}

// newest is the last task that this node has.
func (s *Routes) newest() fsm.TaskID {
	if list := s.state.List(fsm.Filter{Limit: 1, Newest: true, Followers: true}); len(list) > 0 {
		return list[0].ID
	}
	return 0
}

// admit finds the requests that may be proposed, with their commands, and
// refuses the others.
func (f *fastSession) admit(ctx context.Context, group []fastRequest, fl *fastFlush) []*fastRequest {
	good := make([]*fastRequest, 0, len(group))
	tasks := 0
	for i := range group {
		q := &group[i]
		p := f.prepare(q)
		if p == nil {
			_, err := f.s.pipe.Admit(ctx, f.caller, pipeline.RateGeneral)
			p = problem.From(err)
		}
		if p != nil {
			fl.refuse(q.op, q.number, q.size, p)
			continue
		}
		good = append(good, q)
		tasks += len(q.specs)
	}
	if f.s.pipe.Charge(f.caller, tasks) == nil {
		return good
	}
	paid := good[:0]
	for _, q := range good {
		if err := f.s.pipe.Charge(f.caller, len(q.specs)); err == nil {
			paid = append(paid, q)
		} else {
			fl.refuse(q.op, q.number, q.size, problem.From(err))
		}
	}
	return paid
}

// prepare checks what HTTP's operations check, and makes the command.
func (f *fastSession) prepare(q *fastRequest) *problem.Error {
	q.op = f.s.fastOps[0]
	if len(q.specs) != 1 {
		q.op = f.s.fastOps[1]
	}
	switch {
	case q.method != frames.Submit:
		return problem.New(client.CodeInvalid, "the method %d is unknown to this node", q.method)
	case len(q.specs) == 0 || len(q.specs) > core.MaxBatch:
		return problem.New(client.CodeInvalid, "the request has %d specs, want 1 to %d", len(q.specs), core.MaxBatch)
	case len(q.key) > frames.MaxKey:
		return problem.New(client.CodeInvalid, "the key has %d bytes, at most %d", len(q.key), frames.MaxKey)
	}
	if err := f.s.pipe.Authorize(f.caller, q.op.id, rpcRoute); err != nil {
		return problem.From(err)
	}
	id, err := f.s.CommandID(core.KeySpace(f.caller), q.op.id, q.key, 0)
	if err != nil {
		return problem.From(err)
	}
	const headRoom, specRoom = 96, 96 // of usual principals, and of a shape, twice
	b := make([]byte, 0, headRoom+q.size+specRoom*len(q.specs))
	b = appendSubmit(b, f.s.submit, &id, f.caller.Principal, len(q.specs))
	for i, raw := range q.specs {
		var p *problem.Error
		if b, p = f.appendSubmission(b, raw); p != nil {
			p.Detail = fmt.Sprintf("specs[%d]: %s", i, detailOf(p))
			p.Errors = nil
			return p
		}
	}
	if len(b) > fsm.MaxCommandBytes {
		return problem.New(client.CodeTooLarge, "the request takes %d bytes, at most %d fit: split it", len(b), fsm.MaxCommandBytes)
	}
	q.cmd = b
	return nil
}

// appendSubmission checks an encoded spec and appends its task.
func (f *fastSession) appendSubmission(b []byte, raw string) ([]byte, *problem.Error) {
	var t client.TaskSpec
	if !scanSpec(raw, &t) {
		var err error
		if t, err = client.DecodeSpec([]byte(raw)); err != nil {
			return b, problem.New(client.CodeInvalid, "%s", err)
		}
	}
	if t.FilesFrom != "" {
		return f.appendFromSave(b, t)
	}
	var found problem.Faults
	spec := &f.spec
	*spec = taskspec.Convert(&t, &found)
	defer func() { *spec = fsm.Spec{} }() // it may have secrets
	spec.Shape.Namespace = fsm.ShapeNamespace(f.caller.Namespace)
	taskspec.CheckSandbox(spec, &found)
	if p := found.Problem(); p != nil {
		return b, p
	}
	if p := f.s.specs.Admit(f.caller, spec, ""); p != nil {
		return b, p
	}
	if p := f.s.specs.LimitTimeout(spec, ""); p != nil {
		return b, p
	}
	f.s.specs.CompleteDefaults(t.Resources, spec)
	return appendTask(b, spec)
}

func (f *fastSession) appendFromSave(b []byte, t client.TaskSpec) ([]byte, *problem.Error) {
	spec, p := f.s.specs.SpecFromSave(f.caller, t, "", nil)
	if p != nil {
		return b, p
	}
	if p := f.s.specs.LimitTimeout(&spec, ""); p != nil {
		return b, p
	}
	return appendTask(b, &spec)
}

// refuse answers a request that did not take effect.
func (f *fastSession) refuse(op *fastOp, number uint64, size int, p *problem.Error, took time.Duration) {
	op.metrics.Observe(p.Status, took)
	switch {
	case p.Code() == client.CodeInternal:
		f.s.log.Error("a request failed", "operation", op.id, "source", f.credential.Source, "error", p.Cause)
	case p.Cause != nil && f.s.log.IsDebug():
		f.s.log.Debug("a request was refused", "operation", op.id, "source", f.credential.Source, "error", p.Cause)
	}
	f.answer(&frames.Answer{Number: number, Code: frames.CodeOf(p.Code()), Detail: detailOf(p), RetryAfterMS: retryMillis(p)}, size)
}

// fastCall is a request whose command is under way.
type fastCall struct {
	flush  *fastFlush
	op     *fastOp
	number uint64
	size   int
	cmd    []byte
	keyed  bool
}

// done is the Backend's callback.
func (c *fastCall) done(r fsm.Result, index uint64, err error) {
	l := c.flush
	var p *problem.Error
	if err != nil {
		p = problem.From(fmt.Errorf("propose a submission: %w", err))
	} else if p = problem.FromResult(r); p == nil && c.keyed && r.First <= l.newest {
		p = c.again(r)
	}
	if p != nil {
		l.refuse(c.op, c.number, c.size, p)
		return
	}
	c.op.metrics.Observe(200, l.f.s.now().Sub(l.started))
	l.f.answer(&frames.Answer{Number: c.number, First: uint64(r.First), Count: r.Count, Index: index}, c.size)
	l.ended(c.op, r.First, r.Count, "")
}

// again compares the tasks that a key made before with those it comes with
// now. Tasks that this node did not have when the request came are not looked
// up: under a load of new tasks that would be a wait for the state's lock for
// each.
func (c *fastCall) again(r fsm.Result) *problem.Error {
	var cmd fsm.Command
	var body fsm.Submit
	if err := fsm.Unmarshal(c.cmd, &cmd); err != nil {
		return problem.From(fmt.Errorf("read a command of our own: %w", err))
	}
	if err := fsm.Unmarshal(cmd.Body, &body); err != nil {
		return problem.From(fmt.Errorf("read a command of our own: %w", err))
	}
	return c.flush.f.s.sameTasks(r, body.Tasks)
}

// appendAnswer appends an answer's frame, as frames.Append would.
func appendAnswer(b []byte, a *frames.Answer) []byte {
	at := len(b)
	r := newRecord(append(b, 0, 0, 0, 0))
	r.key(1)
	r.b = appendHead(r.b, cborUint, a.Number)
	r.uint(2, uint64(a.Code))
	r.uint(3, a.First)
	r.uint(4, uint64(a.Count))
	r.uint(5, a.Index)
	r.text(6, a.Detail)
	r.uint(7, uint64(a.RetryAfterMS))
	binary.BigEndian.PutUint32(r.b[at:], uint32(len(r.b)-at-fastHeader))
	return r.b
}
