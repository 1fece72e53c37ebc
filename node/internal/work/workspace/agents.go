package workspace

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/outcome"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/work/workspace/agentstore"
	"holdfast/sandbox"
)

// This file moves the programs that memory images need as their agents between the nodes
// and the blob store: see fsm.AgentProgram.

// offerInterval is how often a server looks for programs that the cluster should store.
const offerInterval = 10 * time.Second

// storedAgent is a program as its chunks in fsm.ClusterBlobs.
type storedAgent struct {
	Digest string       `cbor:"1,keyasint"`
	Chunks []blob.Chunk `cbor:"2,keyasint,omitempty"` // none if the cluster lacks it
}

// defineAgentMethod declares a call that only a workspace on gVisor may make.
func defineAgentMethod[Req, Resp any](name string, handle func(context.Context, *feature.Host, Req) (Resp, error)) *attempt.Method[Req, Resp] {
	return attempt.DefineMethod("workspace.agent."+name, func(ctx context.Context, h *feature.Host, task *attempt.Task, req Req) (resp Resp, err error) {
		if !KeepsMemory(&task.Spec) {
			return resp, rpc.Errorf(rpc.CodeForbidden, "task %s is not a workspace on gVisor", task.ID)
		}
		resp, err = handle(ctx, h, req)
		return resp, blobs.AttemptError(err)
	}).Bulk(time.Minute)
}

var (
	findAgent = defineAgentMethod("find", func(_ context.Context, h *feature.Host, digest string) (storedAgent, error) {
		return lookUpAgent(h.State.View(), digest), nil
	})
	readAgentChunk = defineAgentMethod("read", func(ctx context.Context, h *feature.Host, digest string) ([]byte, error) {
		return blobs.Feature.Of(h).ReadChunk(ctx, fsm.ClusterBlobs, digest)
	})
	putAgentChunk = defineAgentMethod("put", func(ctx context.Context, h *feature.Host, data []byte) (struct{}, error) {
		return struct{}{}, blobs.Feature.Of(h).PutChunk(ctx, fsm.ClusterBlobs, blob.ChunkOf(data).Digest, data)
	})
	recordAgent = defineAgentMethod("record", func(ctx context.Context, h *feature.Host, agent storedAgent) (struct{}, error) {
		b, err := blobs.Feature.Of(h).Compose(ctx, fsm.ClusterBlobs, agent.Chunks)
		if err != nil {
			return struct{}{}, err
		}
		return struct{}{}, proposeAgent(ctx, h, fsm.AgentProgram{Digest: agent.Digest, Blob: b.Digest})
	})
)

func lookUpAgent(view fsm.View, digest string) storedAgent {
	agent := storedAgent{Digest: digest}
	program, stored := fsm.AgentPrograms.Get(view, digest)
	if !stored {
		return agent
	}
	list, _ := fsm.FindBlob(view, fsm.ClusterBlobs, program.Blob)
	for digest := range list.Chunks() {
		chunk, _ := fsm.FindBlob(view, fsm.ClusterBlobs, digest)
		agent.Chunks = append(agent.Chunks, blob.Chunk{Digest: digest, Size: chunk.Size})
	}
	return agent
}

// proposeAgent checks the content first, so that one node cannot replace a program for all.
func proposeAgent(ctx context.Context, h *feature.Host, program fsm.AgentProgram) error {
	content, err := blobs.Feature.Of(h).Open(ctx, fsm.ClusterBlobs, program.Blob, 0)
	if err != nil {
		return err
	}
	sum := sha256.New()
	if _, err := io.Copy(sum, content); err != nil {
		return err
	}
	if fmt.Sprintf("%x", sum.Sum(nil)) != program.Digest {
		return rpc.Errorf(rpc.CodeInvalid, "the program does not have the digest %.64q", program.Digest)
	}
	_, err = h.Propose(ctx, "node:"+h.NodeID, fsm.CmdPutAgentProgram, program)
	return err
}

func fileSource(path string) blob.Source {
	return func(w io.Writer) error {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = io.Copy(w, f)
		return err
	}
}

func newAgentStore(h *feature.Host) *agentstore.Store {
	program, _ := os.Executable() // without it, no previous binary is found
	if program != "" {
		program += ".previous"
	}
	return agentstore.New(h.DataDir, program, h.Disk)
}

// awaitAgentTransfer lets one workspace at a time send or fetch a program. Most need the same.
func (s *Service) awaitAgentTransfer(ctx context.Context) (done func(), err error) {
	select {
	case s.agentTransfer <- struct{}{}:
		return func() { <-s.agentTransfer }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// storeAgent makes sure that the cluster has a program.
func (in *instance) storeAgent(ctx context.Context, program sandbox.AgentProgram) error {
	done, err := in.service.awaitAgentTransfer(ctx)
	if err != nil {
		return err
	}
	defer done()
	agent, err := findAgent.Call(ctx, in.Attempt, program.Digest)
	if err != nil || len(agent.Chunks) > 0 {
		return err
	}
	err = blob.Split(fileSource(program.Path), func(data []byte) error {
		agent.Chunks = append(agent.Chunks, blob.ChunkOf(data))
		_, err := putAgentChunk.Move(ctx, in.Attempt, int64(len(data)), data)
		in.service.copies.Transfers.Add(1)
		return err
	})
	if err != nil {
		return err
	}
	_, err = recordAgent.Call(ctx, in.Attempt, agent)
	return err
}

// openAgent returns the program with a digest, which stays on this node until the attempt ends.
func (in *instance) openAgent(ctx context.Context, digest string) (sandbox.AgentProgram, error) {
	s := in.service
	if own := s.host.Agent(); own.Digest == digest {
		return own, nil
	}
	done, err := s.awaitAgentTransfer(ctx)
	if err != nil {
		return sandbox.AgentProgram{}, err
	}
	defer done()
	s.adoptAgents()
	program, release, found := s.agents.Open(digest)
	if !found {
		if err := in.fetchAgent(ctx, digest); err != nil {
			return program, fmt.Errorf("fetch the build of holdfast that saved its memory: %w", err)
		}
		program, release, found = s.agents.Open(digest)
	}
	if !found {
		return program, fmt.Errorf("its memory needs the earlier holdfast binary with SHA-256 %.12s..., which an admin can copy into %s/ in a server's data directory", digest, agentstore.Dir)
	}
	in.Defer(release)
	return program, nil
}

// fetchAgent adds a program to this node's store, if the cluster has it.
func (in *instance) fetchAgent(ctx context.Context, digest string) error {
	agent, err := findAgent.Call(ctx, in.Attempt, digest)
	if err != nil || len(agent.Chunks) == 0 {
		return err
	}
	_, size := blob.Sum(agent.Chunks)
	return in.service.agents.Add(size, func(w io.Writer) error {
		for _, chunk := range agent.Chunks {
			data, err := readAgentChunk.Move(ctx, in.Attempt, chunk.Size, chunk.Digest)
			if err != nil {
				return err
			}
			if _, err := w.Write(data); err != nil {
				return err
			}
			in.service.copies.Transfers.Add(1)
		}
		return nil
	})
}

func (s *Service) adoptAgents() (digests []string) {
	digests, err := s.agents.Adopt()
	if err != nil {
		s.host.Log.Warn("could not keep an earlier holdfast binary, which saved processes may need", "error", err)
	}
	return digests
}

// offerAgents stores this server's programs while there are images that may need any of them.
func (s *Service) offerAgents(ctx context.Context) {
	for {
		var err error
		if hasImageOfUnknownAgent(s.host.State.View()) {
			err = s.storeLocalAgents(ctx)
		}
		if err != nil && ctx.Err() == nil {
			s.host.Log.Warn("could not store a holdfast binary that saved processes may need", "error", err)
		}
		s.host.Outcomes.Report(outcome.Background, "store the binaries of saved processes", err)
		select {
		case <-ctx.Done():
			return
		case <-time.After(offerInterval):
		}
	}
}

func (s *Service) storeLocalAgents(ctx context.Context) error {
	digests := s.adoptAgents()
	var failures []error
	for _, digest := range digests {
		if program, release, found := s.agents.Open(digest); found {
			failures = append(failures, s.storeLocalAgent(ctx, program))
			release()
		}
	}
	if own := s.host.Agent(); own.Digest != "" { // it may have made images during the upgrade
		failures = append(failures, s.storeLocalAgent(ctx, own))
	}
	return errors.Join(failures...)
}

func (s *Service) storeLocalAgent(ctx context.Context, program sandbox.AgentProgram) error {
	if _, stored := fsm.AgentPrograms.Get(s.host.State, program.Digest); stored {
		return nil
	}
	b, err := blobs.Feature.Of(s.host).Put(ctx, fsm.ClusterBlobs, fileSource(program.Path))
	if err != nil {
		return err
	}
	return proposeAgent(ctx, s.host, fsm.AgentProgram{Digest: program.Digest, Blob: b.Digest})
}
