package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// ProcessRequest is a command to run in the background of a workspace.
type ProcessRequest struct {
	Command   []string          `json:"command" minItems:"1" maxItems:"1024" doc:"Program and arguments; no shell is involved"`
	Env       map[string]string `json:"env,omitempty" doc:"Added to the workspace's environment"`
	WorkDir   string            `json:"work_dir,omitempty" doc:"Absolute, or relative to the workspace's working directory"`
	Timeout   Duration          `json:"timeout,omitempty" doc:"End the command and all that it started after this long; default no limit"`
	Terminal  *TerminalSize     `json:"terminal,omitempty" doc:"Run in a pseudoterminal; all output goes to stdout"`
	OpenStdin bool              `json:"open_stdin,omitempty" doc:"Keep standard input open for later input; implied by terminal"`
	Tag       string            `json:"tag,omitempty" doc:"A name of up to 128 bytes, unique among the running processes"`

	SpareChildren bool `json:"spare_children,omitempty" doc:"At the timeout, kill only the command's own process"`
}

// Process is a command that was started in the background of a workspace. Methods
// that take a process accept its ID, its tag or its PID.
type Process struct {
	ID          string            `json:"id"`
	PID         int               `json:"pid" doc:"As seen inside the workspace"`
	Tag         string            `json:"tag,omitempty"`
	Command     []string          `json:"command"`
	Env         map[string]string `json:"env,omitempty" doc:"What the request added"`
	WorkDir     string            `json:"work_dir"`
	Terminal    bool              `json:"terminal,omitempty"`
	StartedAt   time.Time         `json:"started_at"`
	EndedAt     *time.Time        `json:"ended_at,omitempty"`
	OutputBytes int64             `json:"output_bytes" doc:"Written so far to both outputs: the offset of the next byte"`
	Result      *ExecResult       `json:"result,omitempty" doc:"Absent while it runs"`
}

// ProcessList holds a workspace's running and recently ended processes, oldest first.
type ProcessList struct {
	Processes []Process `json:"processes"`
}

// SignalRequest names a signal for a process.
type SignalRequest struct {
	Signal string `json:"signal,omitempty" doc:"Such as SIGINT, for the process group. Without it the command and all that it started get SIGTERM and, 5 seconds later, SIGKILL"`
}

func processPath(name, process string) string {
	return workspacePath(name) + "/processes/" + url.PathEscape(process)
}

// workspaceCall is a request that may have to wait for the workspace to start. It
// is retried with one idempotency key. in may be nil.
func workspaceCall[T any](ctx context.Context, c *Client, op string, r request, in any, opts ...CallOption) (out *T, err error) {
	var body []byte
	if in != nil {
		if r.header, err = writeHeader(opts); err == nil {
			body, err = json.Marshal(in)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", op, err)
		}
		r.header.Set("Content-Type", "application/json")
	}
	err = c.unary(ctx, op, r, body, &out, noTimeout)
	return out, err
}

// StartProcess starts a command that outlives the call. If it cannot be executed,
// the process has a Result at once.
func (c *Client) StartProcess(ctx context.Context, name string, req ProcessRequest, opts ...CallOption) (*Process, error) {
	req.Command = append([]string{}, req.Command...)
	return workspaceCall[Process](ctx, c, "start process", request{method: http.MethodPost, path: workspacePath(name) + "/processes"}, req, opts...)
}

// Processes lists a workspace's background processes.
func (c *Client) Processes(ctx context.Context, name string) (*ProcessList, error) {
	return workspaceCall[ProcessList](ctx, c, "list processes", request{method: http.MethodGet, path: workspacePath(name) + "/processes"}, nil)
}

// Process returns one background process.
func (c *Client) Process(ctx context.Context, name, process string) (*Process, error) {
	return workspaceCall[Process](ctx, c, "get process", request{method: http.MethodGet, path: processPath(name, process)}, nil)
}

// SignalProcess sends a signal, such as "SIGINT", to a process's group. With an
// empty signal it ends the process and all that it started, and waits for that.
func (c *Client) SignalProcess(ctx context.Context, name, process, signal string) (*Process, error) {
	return workspaceCall[Process](ctx, c, "signal process", request{method: http.MethodPost, path: processPath(name, process) + "/signal"}, SignalRequest{signal})
}

// SendProcessInput writes up to 512 KiB to a process's standard input, closes it,
// or resizes its terminal. It blocks while the process does not read.
func (c *Client) SendProcessInput(ctx context.Context, name, process string, in ExecInput) error {
	_, err := workspaceCall[Process](ctx, c, "send input", request{method: http.MethodPost, path: processPath(name, process) + "/input"}, in)
	return err
}

// AttachOptions say which output AttachProcess delivers, and where to.
type AttachOptions struct {
	Offset         int64 // of the first byte; Process.OutputBytes skips what was written so far
	NoFollow       bool  // return after the output so far
	Stdout, Stderr io.Writer
	Attached       func()            // called once, before any output
	Dropped        func(bytes int64) // called for output that is no longer retained
}

// AttachProcess copies a process's output until it ends, and returns its result;
// with NoFollow that is nil if it still runs. After a lost connection it tries for five
// minutes to continue, through any node, at the next byte. Cancelling ctx leaves the
// process running.
func (c *Client) AttachProcess(ctx context.Context, name, process string, o AttachOptions) (*ExecResult, error) {
	for giveUp := (time.Time{}); ; {
		body, err := c.openStream(ctx, "attach to process", request{method: http.MethodGet, path: processPath(name, process) + "/output", query: url.Values{
			"offset": {strconv.FormatInt(o.Offset, 10)}, "follow": {strconv.FormatBool(!o.NoFollow)},
		}})
		if p, refused := errors.AsType[*Problem](err); refused && !p.Retryable() || err != nil && c.cfg.now().After(giveUp) {
			return nil, err
		}
		if err == nil {
			result, err := o.copy(json.NewDecoder(body), &process)
			if body.Close(); !errors.Is(err, errStreamBroke) {
				return result, err
			}
			giveUp = c.cfg.now().Add(reattachTimeout)
		}
		select {
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-time.After(c.cfg.Retry.MinBackoff):
		}
	}
}

// reattachTimeout is how long a process's reader waits for the cluster to return.
const reattachTimeout = 5 * time.Minute

var errStreamBroke = errors.New("the stream broke")

// copy replaces *process with its ID, since a tag may later name another.
func (o *AttachOptions) copy(lines *json.Decoder, process *string) (*ExecResult, error) {
	for {
		var out ProcessOutput
		err := lines.Decode(&out)
		if _, garbled := errors.AsType[*json.SyntaxError](err); garbled {
			return nil, fmt.Errorf("read the process's output: %w", err)
		} else if err != nil {
			return nil, errStreamBroke
		}
		if *process = cmp.Or(out.Process, *process); o.Attached != nil {
			o.Attached()
			o.Attached = nil
		}
		if out.Dropped > 0 && o.Dropped != nil {
			o.Dropped(out.Dropped)
		}
		if len(out.Stdout) > 0 && o.Stdout != nil {
			_, err = o.Stdout.Write(out.Stdout)
		} else if len(out.Stderr) > 0 && o.Stderr != nil {
			_, err = o.Stderr.Write(out.Stderr)
		}
		if o.Offset = max(o.Offset, out.Offset); err != nil || out.End {
			return out.Result, err
		}
	}
}

// ProcessOutput is a line of a process's output stream. An empty one is a heartbeat.
type ProcessOutput struct {
	Process string      `json:"process,omitempty"` // its ID, in the first line
	Stdout  []byte      `json:"stdout,omitempty"`
	Stderr  []byte      `json:"stderr,omitempty"`
	Dropped int64       `json:"dropped,omitempty"` // bytes before this line that are no longer retained
	Offset  int64       `json:"offset,omitempty"`  // where to continue after this line
	End     bool        `json:"end,omitempty"`     // the last line
	Result  *ExecResult `json:"result,omitempty"`  // in the last line, if the process has ended
}

// openStream returns the body of the response to a request that has none itself.
func (c *Client) openStream(ctx context.Context, op string, r request) (body io.ReadCloser, err error) {
	r.keep = keepOnceHeard
	err = c.tryWithStepUp(ctx, op, func(ctx context.Context, addr string) error {
		resp, err := c.open(ctx, addr, r)
		if err == nil {
			body = resp.Body
		}
		return err
	})
	return body, err
}
