package agentcmd

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"sync"
	"time"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	"golang.org/x/sync/errgroup"

	"holdfast/client"
)

const (
	// maxMCPLineBytes is well above a server's limit, so that the server refuses
	// an oversized request and the relay carries on.
	maxMCPLineBytes = 64 << 20
	maxMCPInFlight  = 64
	// mcpProgressInterval is well below the timeouts that clients reset on progress.
	mcpProgressInterval = 5 * time.Second
)

// relayMCP forwards requests, one per line, until the input ends and all are answered.
func relayMCP(ctx context.Context, cl *client.Client, in io.Reader, out io.Writer) error {
	var writing sync.Mutex
	respond := func(response any) error {
		writing.Lock()
		defer writing.Unlock()
		return json.NewEncoder(out).Encode(response)
	}
	refuse := func(id json.RawMessage, code int64, err error) error {
		return respond(map[string]any{"jsonrpc": "2.0", "id": id, "error": &jsonrpc.Error{Code: code, Message: err.Error()}})
	}
	var cancels sync.Map // by request ID
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(maxMCPInFlight)
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, maxMCPLineBytes)
	for ctx.Err() == nil && lines.Scan() {
		var m struct {
			ID     json.RawMessage
			Method string
			Params struct {
				RequestID json.RawMessage
				Meta      struct{ ProgressToken json.RawMessage } `json:"_meta"`
			}
		}
		line := bytes.Clone(bytes.TrimSpace(bytes.TrimPrefix(lines.Bytes(), []byte("\ufeff"))))
		switch err := json.Unmarshal(line, &m); {
		case len(line) == 0:
		case err != nil:
			calls.Go(func() error { return refuse(m.ID, jsonrpc.CodeParseError, err) })
		case m.Method == "notifications/cancelled":
			if cancel, ok := cancels.Load(string(m.Params.RequestID)); ok {
				cancel.(context.CancelFunc)()
			}
		case m.ID != nil: // other notifications mean nothing to a stateless server
			ctx, cancel := context.WithCancel(ctx)
			cancels.Store(string(m.ID), cancel)
			calls.Go(func() error {
				defer cancel()
				stop := reportMCPProgress(m.Params.Meta.ProgressToken, respond)
				response, err := cl.MCP(ctx, line)
				stop()
				cancels.Delete(string(m.ID))
				switch {
				case ctx.Err() != nil:
					return nil
				case err != nil:
					return refuse(m.ID, jsonrpc.CodeInternalError, err)
				}
				return respond(response)
			})
		}
	}
	return cmp.Or(calls.Wait(), lines.Err())
}

// reportMCPProgress tells a client that sent a token that its call is alive, until stop.
// The server cannot: it answers the relay with a single message.
func reportMCPProgress(token json.RawMessage, send func(any) error) (stop func()) {
	if token == nil || string(token) == "null" {
		return func() {}
	}
	var running sync.WaitGroup
	done := make(chan struct{})
	running.Go(func() {
		for elapsed := mcpProgressInterval; ; elapsed += mcpProgressInterval {
			select {
			case <-time.After(mcpProgressInterval):
				params := map[string]any{"progressToken": token, "progress": elapsed.Seconds()}
				_ = send(map[string]any{"jsonrpc": "2.0", "method": "notifications/progress", "params": params}) // the response fails too
			case <-done:
				return
			}
		}
	})
	return func() {
		close(done)
		running.Wait()
	}
}
