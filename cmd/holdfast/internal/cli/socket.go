package cli

import (
	"context"

	"holdfast/internal/unixsock"
)

// answers tells whether someone listens on a unix socket: a node that was
// killed leaves its file behind.
func answers(path string) bool {
	c, err := unixsock.Dial(context.Background(), path)
	if err != nil {
		return false
	}
	c.Close()
	return true
}
