package blobs

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/framework/statetest"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/lib/transfer"
)

const (
	content   = "the content of a chunk"
	slowDelay = 10 * time.Second // of each call to a slow server
)

// servers are the stores of several voters that share one state, and call each other
// through pipes. The embedded one is the first. They need a synctest bubble.
type servers struct {
	*soleVoter
	all     []*soleVoter
	voters  []string
	network map[string]string // by node: "down" or "slow"
}

func newServers(t *testing.T, count int) *servers {
	c := &servers{soleVoter: newSoleVoter(t), network: map[string]string{}}
	c.all = []*soleVoter{c.soleVoter}
	token := fsm.CreateToken{ID: "join", Role: fsm.RoleNode, Hash: [32]byte{1}}
	for i := 1; i < count; i++ {
		id := fmt.Sprint("voter", i)
		token.ID = "join-" + id
		c.state.Must(fsm.CmdCreateToken, token)
		c.state.Must(fsm.CmdAdmitNode, fsm.AdmitNode{TokenID: token.ID, Hash: token.Hash, Node: fsm.NodeID(id)})
		c.all = append(c.all, newServer(t, c.state, id))
	}
	for _, s := range c.all {
		s.register()
		c.voters = append(c.voters, s.host.NodeID)
		s.Voters = func() []string { return c.voters }
		s.host.Bulk = &rpc.Client{Open: c.open}
	}
	t.Cleanup(synctest.Wait) // so that nothing writes to a directory that is being removed
	return c
}

func (s *soleVoter) register() {
	node := fsm.Node{ID: fsm.NodeID(s.host.NodeID), Addr: "node:1", CPUMillis: 1000, Incarnation: 1, FeatureLevel: fsm.FeatureLevel}
	s.state.Must(fsm.CmdRegisterNode, fsm.RegisterNode{Node: node})
}

func (c *servers) open(ctx context.Context, node string) (net.Conn, error) {
	switch c.network[node] {
	case "down":
		return nil, errors.New("no route to the node")
	case "slow":
		select {
		case <-time.After(slowDelay):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	ours, theirs := net.Pipe()
	for _, s := range c.all {
		if s.host.NodeID == node {
			go s.host.RPC.ServeStream(c.t.Context(), statetest.NodeID, theirs)
		}
	}
	return ours, nil
}

// inject gives each server the fault that a word names: down, slow, full (its disk),
// lacks or damaged (its copy of content), or ok for none.
func (c *servers) inject(faults string) {
	synctest.Wait() // for the writes that outlive their request
	object := c.objectOf(blob.ChunkOf([]byte(content)).Digest)
	for i, fault := range strings.Fields(faults) {
		s := c.all[i]
		switch fault {
		case "down", "slow":
			c.network[s.host.NodeID] = fault
		case "full":
			s.host.Disk.SetUnwritten(1 << 60)
		case "lacks":
			c.ok(os.Remove(s.objects.path(object)))
		case "damaged":
			c.ok(os.Truncate(s.objects.path(object), 20))
		}
	}
}

// copies says for each server whether its copy of content is ok, damaged or one that it lacks.
func (c *servers) copies() string {
	synctest.Wait()
	row := c.contentRow()
	part, err := c.part(row)
	c.ok(err)
	var words []string
	for _, s := range c.all {
		f, err := os.Open(s.objects.path(row.Object))
		if err != nil {
			words = append(words, "lacks")
			continue
		}
		_, err = part.open(nil, f)
		f.Close()
		if err != nil {
			words = append(words, "damaged")
			continue
		}
		words = append(words, "ok")
	}
	return strings.Join(words, " ")
}

func (c *servers) contentRow() fsm.Blob {
	c.t.Helper()
	row, err := c.Stat(c.t.Context(), team, blob.ChunkOf([]byte(content)).Digest)
	c.ok(err)
	return row
}

// inBubble runs a subtest on synctest's clock.
func inBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

func TestChunkIsAcknowledgedOnAMajority(t *testing.T) {
	for faults, want := range map[string]struct {
		code  string
		waits time.Duration
	}{
		"ok ok down":      {},
		"ok ok slow":      {},
		"full ok ok":      {},
		"ok slow down":    {waits: slowDelay},
		"ok down down":    {code: client.CodeUnavailable},
		"ok ok down down": {code: client.CodeUnavailable},
		"ok full full":    {code: client.CodeStorageFull},
		"ok full down":    {code: client.CodeStorageFull},
	} {
		inBubble(t, faults, func(t *testing.T) {
			c := newServers(t, len(strings.Fields(faults)))
			c.inject(faults)
			digest := blob.ChunkOf([]byte(content)).Digest
			began := time.Now()
			err := c.PutChunk(t.Context(), team, digest, []byte(content))
			stored := want.code == ""
			if codeOf(err) != want.code || (err == nil) != stored || time.Since(began) != want.waits {
				t.Errorf("got %v after %v, want %+v", err, time.Since(began), want)
			}
			if c.has(team, digest) != stored {
				t.Errorf("the chunk has a row: %v", !stored)
			}
			files, _ := os.ReadDir(string(c.objects))
			if !stored && len(files) > 0 {
				t.Errorf("the refused upload left %v", files)
			}
		})
	}
}

func TestFewWritesOutliveTheirRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServers(t, 3)
		c.inject("ok ok slow")
		const maxStragglers = 4 // a namespace's share of transfer.ToVoter
		for i := range maxStragglers + 3 {
			c.upload(team, string(noise(i, 2*transfer.SmallBytes)))
			synctest.Wait()
		}
		time.Sleep(2 * slowDelay)
		files, _ := os.ReadDir(string(c.all[2].objects))
		if len(files) != maxStragglers {
			t.Errorf("the slow voter got %d chunks, want %d", len(files), maxStragglers)
		}
	})
}

func TestUploadEndsWhenItsCallerHangsUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServers(t, 3)
		c.inject("ok slow slow")
		ctx, hangUp := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, hangUp)
		digest := blob.ChunkOf([]byte(content)).Digest
		err := c.PutChunk(ctx, team, digest, []byte(content))
		if !errors.Is(err, context.Canceled) || c.has(team, digest) {
			t.Errorf("got %v; the chunk has a row: %v", err, c.has(team, digest))
		}
	})
}

// guards P13: a removal checks only the rows that precede it.
func TestUploadFollowsAChangeOfVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServers(t, 3)
		old, successors := c.voters[:1], c.voters[1:]
		c.voters = old
		c.host.Propose = func(ctx context.Context, principal string, kind fsm.CommandType, body any) (fsm.Result, error) {
			if kind == fsm.CmdPutBlob {
				c.voters = successors
			}
			return c.state.Propose(ctx, principal, kind, body)
		}
		c.upload(team, content)
		if got := c.copies(); got != "ok ok ok" {
			t.Errorf("the copies are: %s", got)
		}
	})
}

func TestReadFindsAnIntactCopy(t *testing.T) {
	for faults, want := range map[string]struct {
		code, copies string
		waits        time.Duration
	}{
		"ok down down":          {copies: "ok ok ok"},
		"lacks down ok":         {copies: "ok ok ok"},
		"damaged damaged ok":    {copies: "ok damaged ok"},
		"lacks slow ok":         {copies: "ok ok ok", waits: transfer.SwitchAfter},
		"damaged damaged lacks": {copies: "lacks damaged lacks", code: client.CodeNotFound},
		"lacks down lacks":      {copies: "lacks ok lacks", code: client.CodeUnavailable}, // not lost: it may return
	} {
		inBubble(t, faults, func(t *testing.T) {
			c := newServers(t, 3)
			digest := c.upload(team, content).Digest
			c.inject(faults)
			began := time.Now()
			got, err := c.text(team, digest, 0)
			if codeOf(err) != want.code || (got == content) != (want.code == "") || time.Since(began) != want.waits {
				t.Errorf("read %q, %v after %v, want %+v", got, err, time.Since(began), want)
			}
			if got := c.copies(); got != want.copies {
				t.Errorf("the copies are %q, want %q", got, want.copies)
			}
		})
	}
}

func TestChunkOnAMinorityMustBeSentAgain(t *testing.T) {
	for faults, want := range map[string]int{"lacks ok ok": 0, "ok lacks lacks": 1, "ok lacks down": 1} {
		inBubble(t, faults, func(t *testing.T) {
			c := newServers(t, 3)
			chunk := c.upload(team, content)
			c.inject(faults)
			missing, err := c.Missing(t.Context(), team, []blob.Chunk{chunk})
			if err != nil || len(missing) != want {
				t.Errorf("must send %v: %v", missing, err)
			}
		})
	}
}

// guards P13
func TestScrubReplacesOrDropsADamagedCopy(t *testing.T) {
	type outcome struct {
		damaged, replaced bool
		copies            string
	}
	for faults, want := range map[string]outcome{
		"ok damaged ok":        {false, false, "ok damaged ok"},
		"lacks ok ok":          {false, false, "lacks ok ok"}, // repair copies it
		"damaged damaged ok":   {true, true, "ok damaged ok"},
		"damaged damaged down": {true, false, "lacks damaged ok"}, // it must not count as a copy
	} {
		inBubble(t, faults, func(t *testing.T) {
			c := newServers(t, 3)
			c.upload(team, content)
			c.inject(faults)
			damaged, replaced := c.scrubChunk(t.Context(), c.contentRow())
			if got := (outcome{damaged, replaced, c.copies()}); got != want {
				t.Errorf("got %+v, want %+v", got, want)
			}
		})
	}
}

func TestSeveralChunksAreConfirmedOnlyByAMajority(t *testing.T) {
	for faults, want := range map[string]bool{
		"ok ok slow":     true,
		"lacks ok ok":    true,
		"ok lacks lacks": false,
		"ok lacks down":  false,
	} {
		inBubble(t, faults, func(t *testing.T) {
			c := newServers(t, 3)
			var rows []fsm.Blob
			for _, text := range []string{"another chunk", content} {
				row, err := c.Put(t.Context(), team, blob.Bytes([]byte(text)))
				c.ok(err)
				rows = append(rows, row)
			}
			c.inject(faults)
			began := time.Now()
			if got := c.confirmStored(t.Context(), rows); got != want || time.Since(began) > 0 {
				t.Errorf("got %t after %s, want %t at once", got, time.Since(began), want)
			}
		})
	}
}

// guards P13
func TestWorkerGetsAnIntactCopyInPlaceOfADamagedOne(t *testing.T) {
	for faults, want := range map[string]string{
		"ok damaged ok":      "ok damaged ok",
		"ok damaged damaged": "lacks damaged damaged",
	} {
		inBubble(t, faults, func(t *testing.T) {
			c := newServers(t, 3)
			chunk := c.upload(team, content)
			c.inject(faults)
			file := c.objects.path(c.contentRow().Object)
			intact, err := os.ReadFile(file)
			c.ok(err)
			flipped := slices.Clone(intact)
			flipped[len(flipped)-20] ^= 1
			c.ok(os.WriteFile(file, flipped, 0o600))

			sealed, err := c.SealedChunk(t.Context(), team, chunk.Digest)
			if repairable := strings.HasSuffix(faults, "ok"); repairable != (err == nil) || repairable != slices.Equal(sealed, intact) {
				t.Errorf("got %d bytes: %v", len(sealed), err)
			}
			if got := c.copies(); got != want {
				t.Errorf("the copies are %s, want %s", got, want)
			}
		})
	}
}

func TestWriteThatOutlivesItsRequestKeepsItsBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServers(t, 3)
		c.inject("ok ok slow")
		c.upload(team, content)
		for i := range 20 { // these would take its buffer
			synctest.Wait()
			c.upload(team, fmt.Sprint(content, i))
		}
		time.Sleep(100 * slowDelay)
		if got := c.copies(); got != "ok ok ok" {
			t.Errorf("the copies are %s", got)
		}
	})
}
