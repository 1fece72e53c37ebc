package workspace

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/client"
	"holdfast/sandbox"
)

// exitCodes are those of holdfast run for a command that has none of its own.
var exitCodes = map[sandbox.EndReason]int{sandbox.EndTimeout: 124, sandbox.EndLost: 125, sandbox.EndStartFailed: 127}

func resultOf(res sandbox.Result) client.ExecResult {
	code := cmp.Or(exitCodes[res.Reason], res.ExitCode)
	if code < 0 {
		code = 128 + int(unix.SignalNum(res.Signal))
	}
	return client.ExecResult{Reason: string(res.Reason), ExitCode: code, Message: res.Message}
}

// Lost returns the result of a command whose session broke.
func Lost(err error) *client.ExecResult {
	result := resultOf(sandbox.Result{Reason: sandbox.EndLost, Message: err.Error()})
	return &result
}

// command adds what the attempt's hooks gave its sandbox, such as proxy variables.
func (in *instance) command(req Request) sandbox.Command {
	c := sandbox.Command{Command: req.Command, Env: slices.Clone(in.Sandbox.Env), WorkDir: path.Clean(req.Path), NoStdin: req.NoInput}
	if !path.IsAbs(c.WorkDir) {
		c.WorkDir = path.Join(cmp.Or(in.Sandbox.WorkDir, "/tmp"), c.WorkDir)
	}
	for _, entry := range req.Env {
		prefix := entry[:strings.IndexByte(entry, '=')+1]
		c.Env = append(slices.DeleteFunc(c.Env, func(old string) bool { return strings.HasPrefix(old, prefix) }), entry)
	}
	if size := req.Terminal; size != nil {
		c.Terminal, c.Rows, c.Columns = true, cmp.Or(size.Rows, 24), cmp.Or(size.Columns, 80)
	}
	return c
}

func (in *instance) exec(ctx context.Context, req Request, p *peer) client.ExecResult {
	in.executed.Store(true)
	if req.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, req.Timeout)
		defer cancel()
	}
	before := in.denials()
	process, err := in.sandbox.Exec(ctx, in.command(req))
	if err != nil {
		return resultOf(sandbox.Result{Reason: sandbox.EndStartFailed, Message: err.Error()})
	}
	if !req.NoInput {
		p.work.Go(func() { p.feed(process) })
	}
	result := resultOf(process.Wait(output{peer: p}, output{peer: p, stderr: true}))
	for _, t := range in.denials() {
		if !slices.Contains(before, t) {
			result.Message += "\nthe sandbox was denied " + t.Host + ": " + t.Advice()
			if t.Reason == client.DeniedHost {
				result.Message += " when you create the task or workspace"
			}
		}
	}
	result.Message = strings.TrimSpace(result.Message)
	return result
}

// feed passes the session's input on to a command.
func (p *peer) feed(process *sandbox.Process) {
	for input, ok := p.next(); ok; input, ok = p.next() {
		if input.Resize != nil {
			process.Resize(input.Resize.Rows, input.Resize.Columns)
		}
		if len(input.Stdin) > 0 {
			_, _ = process.Write(input.Stdin) // a command need not read its input
		}
		if input.EOF {
			process.CloseStdin()
		}
	}
}

// denials returns what the egress proxy has refused so far, to any process in the sandbox.
func (in *instance) denials() (denied []client.HostTraffic) {
	if in.Traffic == nil {
		return nil
	}
	for _, t := range in.Traffic() {
		if t.Denied > 0 {
			denied = append(denied, client.HostTraffic{Host: t.Host, Denied: t.Denied, Reason: t.Reason})
		}
	}
	return denied
}
