package transfer

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"holdfast/internal/stall"
	"holdfast/node/internal/lib/rpc"
)

// server serves one chunk at a time, as a full link would.
type server struct {
	perChunk     time.Duration
	refusal      rpc.Code
	down, silent bool
}

// cluster needs a synctest bubble.
type cluster struct {
	node  Node
	peers rpc.Client
	names []string

	mu     sync.Mutex
	served map[string]int
}

func newCluster(t *testing.T, servers map[string]server) *cluster {
	c := &cluster{names: slices.Sorted(maps.Keys(servers)), served: map[string]int{}}
	listening := map[string]*rpc.Server{}
	for name, s := range servers {
		link := make(chan struct{}, 1)
		listening[name] = rpc.NewServer(hclog.NewNullLogger())
		listening[name].Handle("read", func(ctx context.Context, _ string, _ []byte) (any, error) {
			if s.refusal != 0 {
				return nil, rpc.Errorf(s.refusal, "refused")
			}
			defer stall.Pause(ctx)()
			link <- struct{}{}
			defer func() { <-link }()
			select {
			case <-time.After(s.perChunk):
			case <-ctx.Done():
				return nil, ctx.Err()
			}
			c.mu.Lock()
			defer c.mu.Unlock()
			c.served[name]++
			return make([]byte, chunkBytes), nil
		})
	}
	c.peers.Open = func(_ context.Context, name string) (net.Conn, error) {
		if servers[name].down {
			return nil, errors.New("no route")
		}
		ours, theirs := net.Pipe()
		if !servers[name].silent {
			go listening[name].ServeStream(t.Context(), "worker", theirs)
		}
		return ours, nil
	}
	return c
}

func (c *cluster) read(ctx context.Context) error {
	load := rpc.Load{Bytes: chunkBytes}
	release, err := c.node.Turn(ctx, Fetching, load)
	if err != nil {
		return err
	}
	defer release()
	return c.node.Call(ctx, &c.peers, Call{Transfer: rpc.Transfer{Method: "read", Load: load}, Servers: c.names})
}

func TestEveryServerCarriesItsPart(t *testing.T) {
	const chunks = 36
	fast := server{perChunk: time.Second}
	for name, want := range map[string]struct {
		third       server
		least, most int // chunks that it serves
		within      time.Duration
	}{
		"as fast":   {fast, 11, 13, 14 * time.Second},
		"slower":    {server{perChunk: 3 * time.Second}, 2, 7, 21 * time.Second},
		"very slow": {server{perChunk: time.Hour}, 0, 0, 22 * time.Second},
		"down":      {server{down: true}, 0, 0, 20 * time.Second},
		"silent":    {server{silent: true}, 0, 0, 22 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, map[string]server{"a": fast, "b": fast, "c": want.third})
				progress := Progress{Total: chunks * chunkBytes}
				began := time.Now()
				var reading sync.WaitGroup
				for range chunks {
					ctx, _ := progress.Track(t.Context(), chunkBytes)
					reading.Go(func() {
						if err := c.read(ctx); err != nil {
							t.Error(err)
						}
					})
				}
				reading.Wait()
				if third := c.served["c"]; third < want.least || third > want.most || time.Since(began) > want.within {
					t.Errorf("served %v in %v", c.served, time.Since(began))
				}
				if got := progress.String(); got != "36.0 of 36.0 MiB" {
					t.Errorf("the progress is %s", got)
				}
			})
		})
	}
}

func TestSlowServerHasItsTimeIfTheOthersFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, map[string]server{"a": {perChunk: 10 * time.Minute}, "b": {down: true}, "c": {silent: true}})
		if err := c.read(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestWhichFailureIsReported(t *testing.T) {
	lacks, down := server{refusal: rpc.CodeNotFound}, server{down: true}
	for name, want := range map[string]struct {
		a, b server
		code rpc.Code
	}{
		"nobody has it":       {lacks, lacks, rpc.CodeNotFound},
		"one may have it":     {lacks, down, 0},
		"one knows the cause": {down, server{refusal: rpc.CodeUnavailable}, rpc.CodeUnavailable},
		"a final refusal":     {server{refusal: rpc.CodeInternal}, server{refusal: rpc.CodeInvalid}, rpc.CodeInvalid},
		"full servers":        {server{refusal: rpc.CodeInternal}, server{refusal: rpc.CodeNoSpace}, rpc.CodeNoSpace},
	} {
		synctest.Test(t, func(t *testing.T) {
			err := newCluster(t, map[string]server{"a": want.a, "b": want.b}).read(t.Context())
			if err == nil || codeOf(err) != want.code {
				t.Errorf("%s: got %v with code %d", name, err, codeOf(err))
			}
		})
	}
}
