package agent

import (
	"context"
	"errors"
	"net"
	"time"
)

// firstPatience is far longer than a handshake within one machine takes.
const firstPatience = 500 * time.Millisecond

// Redial calls dial until that does not time out, or ctx ends. Each call must use a new source port.
//
// After a restore, both ends choose sequence numbers with new secrets. gVisor drops a SYN that
// then looks old to a restored connection in TIME-WAIT with the same ports, for up to a minute.
func Redial(ctx context.Context, dial func(context.Context) (*net.TCPConn, error)) (*net.TCPConn, error) {
	for patience := firstPatience; ; patience += patience / 2 { // a sandbox can be short of CPU time
		attempt, cancel := context.WithTimeout(ctx, patience)
		conn, err := dial(attempt)
		cancel()
		if !isTimeout(err) || ctx.Err() != nil {
			return conn, err
		}
	}
}

func isTimeout(err error) bool {
	failure, ok := errors.AsType[net.Error](err)
	return ok && failure.Timeout()
}
