package e2b

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"time"

	"connectrpc.com/connect"
)

// keepAliveInterval is below the idle timeouts of the SDKs and of common proxies.
const keepAliveInterval = 25 * time.Second

// jsonCodec lets plain structs stand for Protobuf messages: the SDKs send only JSON.
type jsonCodec string

func (c jsonCodec) Name() string                  { return string(c) }
func (jsonCodec) Marshal(v any) ([]byte, error)   { return json.Marshal(v) }
func (jsonCodec) Unmarshal(b []byte, v any) error { return decodeBounded(b, v) }

var rpcOptions = connect.WithHandlerOptions(
	connect.WithCodec(jsonCodec("json")), connect.WithCodec(jsonCodec("json; charset=utf-8")),
	connect.WithReadMaxBytes(maxInputBytes), connect.WithCompressMinBytes(math.MaxInt),
)

// maxInputBytes bounds a message, which may hold input for a process.
const maxInputBytes = 16 << 20

type (
	empty  struct{}
	object = map[string]any
)

var rpcCodes = map[int]connect.Code{
	http.StatusBadRequest: connect.CodeInvalidArgument, http.StatusUnauthorized: connect.CodeUnauthenticated,
	http.StatusForbidden: connect.CodePermissionDenied, http.StatusNotFound: connect.CodeNotFound,
	http.StatusConflict: connect.CodeFailedPrecondition, http.StatusTooManyRequests: connect.CodeResourceExhausted,
	http.StatusBadGateway: connect.CodeUnavailable, http.StatusServiceUnavailable: connect.CodeUnavailable,
}

// inSandbox runs a method once its request has entered the sandbox.
func inSandbox(ctx context.Context, method func(*call, context.Context) error) error {
	c := callOf(ctx)
	err := c.enter(ctx)
	if err == nil {
		err = c.explain(ctx, method(c, c.watchLosses(c.asUser(ctx))))
	}
	if _, translated := errors.AsType[*connect.Error](err); translated || err == nil {
		return err
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	status, message := describe(err)
	return connect.NewError(cmp.Or(rpcCodes[status], connect.CodeInternal), errors.New(message))
}

func unary[In any](mux *router, path string, method func(*call, context.Context, *In) (object, error)) {
	serve := func(ctx context.Context, in *In) (*json.RawMessage, error) {
		out := json.RawMessage("{}")
		err := inSandbox(ctx, func(c *call, ctx context.Context) error {
			result, err := method(c, ctx, in)
			if err == nil && result != nil {
				out, err = encodeCharged(ctx, result)
			}
			return err
		})
		return &out, err
	}
	handleRPC(mux, path, func(o connect.HandlerOption) http.Handler { return connect.NewUnaryHandlerSimple(path, serve, o) })
}

// streaming adds a method with a stream of responses, which gets keepAlive while it is silent.
func streaming[In any](mux *router, path string, keepAlive object, method func(*call, context.Context, *In, func(object) error) error) {
	serve := func(ctx context.Context, in *In, stream *connect.ServerStream[object]) error {
		defer callOf(ctx).AllowPauses()() // the synchronous Python SDK reads only when its program waits
		// The first message must be the method's, and starts the timer.
		out := &keptAlive[object]{filler: keepAlive, interval: keepAliveInterval, write: func(message object) error { return stream.Send(&message) }}
		defer out.close()
		return inSandbox(ctx, func(c *call, ctx context.Context) error { return method(c, ctx, in, out.send) })
	}
	handleRPC(mux, path, func(o connect.HandlerOption) http.Handler {
		return connect.NewServerStreamHandlerSimple(path, serve, o)
	})
}
