package client

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
)

// NewWithTransport is New with a transport that makes and secures its own
// connections. The trust and proxy fields of cfg are ignored.
func NewWithTransport(cfg Config, transport http.RoundTripper) (*Client, error) {
	cfg.transport = transport
	return New(cfg)
}

// unrepeatableTools have no idempotency key.
var unrepeatableTools = []string{"workspace_exec", "workspace_edit_file", "workspace_run_code"}

// MCP sends one JSON-RPC request of the Model Context Protocol and returns the
// response. It fails over between nodes, without running a command twice. Only ctx
// bounds it.
func (c *Client) MCP(ctx context.Context, message json.RawMessage, opts ...CallOption) (response json.RawMessage, err error) {
	header, err := writeHeader(opts)
	if err != nil {
		return nil, err
	}
	header.Set("Content-Type", "application/json")
	var call struct{ Params struct{ Name string } }
	_ = json.Unmarshal(message, &call) // the server reports a malformed message
	keep := keepNever
	if slices.Contains(unrepeatableTools, call.Params.Name) {
		keep = keepAlways
	}
	err = c.try(ctx, "send an MCP request", func(ctx context.Context, addr string) error {
		err := c.exchange(ctx, addr, request{method: http.MethodPost, path: "/v1/mcp", header: header, body: bytes.NewReader(message), keep: keep}, &response)
		switch {
		case HasCode(err, CodeRateLimited): // waiting would outlast the MCP client's timeout
			return &permanentError{err}
		case err != nil && !harmless(err) && slices.Contains(unrepeatableTools, call.Params.Name):
			return &permanentError{fmt.Errorf("%w; the command may have run", err)}
		}
		return err
	})
	return response, err
}
