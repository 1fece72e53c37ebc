package e2b

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"holdfast/client"
)

// maxUnread is how long a process waits for a program that does not read its output.
const maxUnread = 10 * time.Minute

var errUnread = refuse(http.StatusConflict, fmt.Sprintf("the command's output was not read for %v, and some of it is lost. "+
	"The command was not ended: use commands.connect, or redirect its output to a file", maxUnread))

// output sends what is written to it as one kind of data.
type output struct {
	kind string
	send func(object) error
}

func (o output) Write(p []byte) (int, error) {
	return len(p), o.send(processEvent("data", object{o.kind: p}))
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// attach passes on a process's output from an offset, and returns its result. A process waits for
// its readers, so attach leaves it while a write has been blocked for maxUnread, and then comes back.
func (c *call) attach(ctx context.Context, process string, offset int64, stdout, stderr output) (*client.ExecResult, error) {
	for cameBack := false; ; cameBack = true {
		attached, detach := context.WithCancel(ctx)
		missed := false
		passTo := func(o output) writerFunc {
			return func(p []byte) (int, error) {
				if missed {
					return 0, errUnread
				}
				defer time.AfterFunc(maxUnread, detach).Stop()
				offset += int64(len(p))
				return o.Write(p)
			}
		}
		dropped := func(n int64) {
			missed = cameBack
			offset += n
			fmt.Fprintf(stderr, "holdfast: %d bytes of output were dropped\n", n)
		}
		r, err := c.API.AttachProcess(attached, c.Sandbox, process, client.AttachOptions{Offset: offset, Stdout: passTo(stdout), Stderr: passTo(stderr), Dropped: dropped})
		detached := errors.Is(err, context.Canceled) && attached.Err() != nil && ctx.Err() == nil
		detach()
		switch {
		case missed, cameBack && client.IsNotFound(err):
			return nil, errUnread
		case !detached:
			return r, err
		}
	}
}
