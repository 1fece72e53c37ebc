package workspace

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/framework/scheduler"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/work/workspace/control"
	"holdfast/node/internal/work/workspace/lifecycle"
	"holdfast/node/internal/work/workspace/pressure"
)

// This file gives the cluster workspaces on gVisor. Their processes are one string too,
// which is empty in a sandbox that has started from its files.

type simImage struct {
	files, processes string
	agent            string // a digest
}

// flaw is a deliberate mistake, for a negative control.
type flaw string

const (
	flawOldImages     flaw = "an image is restored although a sandbox has run on from it"
	flawOldFiles      flaw = "an image is restored onto a dirty copy"
	flawLostAgents    flaw = "programs are collected while images need them"
	flawSingleTry     flaw = "the first failed restore gives the image up"
	flawRereadsRecord flaw = "a fork reads its image from the state"
	flawObserversWake flaw = "an observer starts a stopped workspace"
)

func agentOf(build int) string { return blob.ChunkOf(fmt.Append(nil, "build ", build)).Digest }

func (c *cluster) level() uint32 {
	if c.state.RequireLevel(fsm.MemoryLevel, "").Code == fsm.OK {
		return fsm.MemoryLevel
	}
	return fsm.RuntimeLevel
}

func (n *simNode) sortedAttempts() (attempts []*simAttempt) {
	for _, task := range slices.Sorted(maps.Keys(n.attempts)) {
		attempts = append(attempts, n.attempts[task])
	}
	return attempts
}

// Saving.

// addImage stores a sandbox's memory, and adds it to the record of its files.
func (c *cluster) addImage(a *simAttempt, cmd *fsm.RecordWorkspaceSave) {
	digest, err := c.put(fmt.Sprint("image ", len(c.images)))
	if err != nil && cmd.Final {
		cmd.MemoryError = err.Error()
	}
	if err != nil {
		return
	}
	c.images[digest] = simImage{files: a.copy.files, processes: a.processes, agent: a.agent}
	cmd.Memory = digest
	if c.level() >= fsm.MemoryLevel {
		c.putAgent(a.agent)
		cmd.Agent = a.agent
	}
}

func (c *cluster) putAgent(digest string) {
	c.state.Must(fsm.CmdPutBlob, fsm.PutBlob{Blob: fsm.Blob{Namespace: fsm.ClusterBlobs, Digest: digest, Object: digest}})
	c.state.Must(fsm.CmdPutAgentProgram, fsm.AgentProgram{Digest: digest, Blob: digest})
}

// saveForFork saves a running workspace with its processes. With race, an automatic save
// is recorded before the server looks at the result.
func (c *cluster) saveForFork(a *simAttempt, race bool) (w fsm.WorkspaceRecord, notice string, err error) {
	record, err := c.saveWith(a, fsm.RecordWorkspaceSave{}, true)
	if err != nil {
		return w, "", err
	}
	if record.Memory == "" {
		notice = "it has the files but not the running processes"
	}
	if race {
		err = c.save(a, fsm.RecordWorkspaceSave{Automatic: true})
	}
	w, _ = c.record(a.name)
	if c.flaw != flawRereadsRecord {
		w = AtSave(w, new(withInstant(client.ExecResult{}, record.Blob, record.Memory)))
	}
	return w, notice, err
}

// Restoring.

// fetchImage prepares an attempt to restore its image, if it has one.
func (c *cluster) fetchImage(n *simNode, a *simAttempt, w fsm.WorkspaceRecord) {
	a.origin = originOf(w, n.id)
	a.agent = agentOf(n.build)
	a.image = restorableMemory(a.origin, false)
	if c.flaw == flawOldFiles || c.flaw == flawOldImages && a.origin.Copy == "" {
		a.image = w.State.Memory.Image()
	}
	if a.image == "" {
		return
	}
	agent := c.images[a.image].agent
	_, imageStored := fsm.Blobs.Get(c.state, "default/"+a.image)
	hasAgent := agent == a.agent || agent == n.previous || len(lookUpAgent(c.state.View(), agent).Chunks) > 0
	switch {
	case n.full:
		c.onFailedRestore(a.name)
		c.fallBack(n, a, faultUnavailable, "the node's disk is full")
	case !imageStored || !hasAgent:
		c.fallBack(n, a, faultUnavailable, "the image or its agent is missing")
	}
}

// restoreImage starts the sandbox of an attempt whose copy has been recorded.
func (c *cluster) restoreImage(n *simNode, a *simAttempt) {
	if a.image == "" {
		return
	}
	if n.broken {
		c.onFailedRestore(a.name)
		c.fallBack(n, a, faultRuntime, "gVisor has failed")
		return
	}
	image := c.images[a.image]
	c.onRestore(a.name, image, a.copy.files)
	a.processes = image.processes
	a.agent = image.agent
}

func (c *cluster) fallBack(n *simNode, a *simAttempt, fault restoreFault, why string) {
	a.image = ""
	next := chooseFallback(a.origin, fault)
	if c.flaw == flawSingleTry {
		next = fallbackFiles
	}
	failure := fsm.FailWorkspaceRestore{By: a.WorkspaceAttempt, Error: why}
	switch next {
	case fallbackRetry:
		if a.recorded {
			a.copy.files += "(written by half a restore)"
		}
		if keepsImageAfterFailedStart(a.origin) {
			failure.Retry = true
			c.failRestore(failure)
		}
		c.report(n, a.Task, a.Attempt, fsm.EndLost)
		return
	case fallbackSetAside:
		w, _ := c.record(a.name)
		var save fsm.WorkspaceSave
		save, failure = setAsideCommands(w, a.WorkspaceAttempt, why)
		_ = c.propose(fsm.CmdPutWorkspaceSave, save) // it exists if a backup has brought the image back
	}
	c.failRestore(failure)
}

// failRestore lets the state refuse a node with a planted flaw, which may try an image that it should not have.
func (c *cluster) failRestore(failure fsm.FailWorkspaceRestore) {
	if c.flaw != "" {
		_ = c.propose(fsm.CmdFailWorkspaceRestore, failure)
		return
	}
	c.state.Must(fsm.CmdFailWorkspaceRestore, failure)
}

// What happens to nodes.

// shutDown ends a node gracefully. Its workspaces that are starting finish that first.
func (c *cluster) shutDown(n *simNode) error {
	if !n.up {
		return errors.New("it is down")
	}
	c.endSuperseded()
	c.recordCopies()
	for _, a := range n.sortedAttempts() {
		if w, _ := c.record(a.name); c.running(w) == a {
			_ = c.endWith(a, shutdownEnding(0, c.state.Time)) // such an ending cannot fail
		}
	}
	c.crash(n)
	return nil
}

// upgrade restarts a node on the next build. It keeps the binary that it replaces.
func (c *cluster) upgrade(n *simNode) error {
	if err := c.shutDown(n); err != nil {
		return err
	}
	n.previous = agentOf(n.build)
	n.build++
	c.boot(n)
	oldNodes := slices.ContainsFunc(c.sortedNodes(), func(n *simNode) bool { return n.build == 0 })
	if !oldNodes && c.level() < fsm.MemoryLevel {
		c.state.Must(fsm.CmdSetFeatureLevel, fsm.SetFeatureLevel{Level: fsm.FeatureLevel})
	}
	return nil
}

// squeeze leaves a node memory for one workspace.
func (c *cluster) squeeze(n *simNode) {
	const each = 100 << 20
	node := pressure.Node{Available: each}
	for i, a := range n.sortedAttempts() {
		if w, _ := c.record(a.name); c.running(w) == a {
			node.Workspaces = append(node.Workspaces, pressure.Workspace{Life: a.life, Task: a.Task, Namespace: w.Namespace, Bytes: each, UsedAt: time.Unix(int64(i), 0)})
		}
	}
	for _, w := range node.ToEvict() {
		_ = c.endWith(n.attempts[w.Task], evictionEnding(c.state.Time)) // one in memory may refuse
	}
}

// doze puts a workspace to sleep, as its node does before it runs short of memory.
func (c *cluster) doze(w fsm.WorkspaceRecord, e lifecycle.End) error {
	if c.running(w) == nil || !c.gvisor {
		return errors.New("it cannot sleep")
	}
	return c.endWith(c.running(w), e)
}

// What servers do in the background.

// residents returns the running workspaces, which are all idle, and the others on crowded nodes.
func (c *cluster) residents() []scheduler.Resident {
	records := c.state.Workspaces("")
	uses := map[fsm.TaskID]control.Use{}
	for _, w := range records {
		if c.gvisor && c.running(w) != nil {
			uses[w.Task] = control.Use{MemoryBytes: 100 << 20, IdleFor: time.Minute}
		}
	}
	residents := control.ResidentsOf(records, uses, c.state.Time.UnixNano())
	for i, n := range c.sortedNodes() {
		if n.crowded {
			others := &fsm.TaskView{ID: fsm.TaskID(1<<40 + i), Node: n.id, Shape: new(fsm.Shape)}
			residents = append(residents, scheduler.Resident{Task: others, Measured: scheduler.Use{MemoryBytes: 7 << 30}})
		}
	}
	return residents
}

func (c *cluster) shed() {
	if c.level() < fsm.SleepLevel {
		return
	}
	for _, r := range c.shedder.Shed(c.state.PlanView(0, 0), c.residents()) {
		for _, w := range c.state.Workspaces("") {
			if w.Task == r.Task.ID {
				_ = c.doze(w, shedEnding(c.state.Time)) // it then runs on
			}
		}
	}
}

func (c *cluster) offerAgents() {
	if !hasImageOfUnknownAgent(c.state.View()) || c.level() < fsm.MemoryLevel {
		return
	}
	for _, n := range c.sortedNodes() {
		if !n.up {
			continue
		}
		c.putAgent(agentOf(n.build))
		if n.previous != "" {
			c.putAgent(n.previous)
		}
	}
}

// collectImages deletes the images that have expired and the programs, unless they are held.
func (c *cluster) collectImages() {
	if len(c.images) == 0 {
		return
	}
	refs := blobs.NewRefs()
	c.state.View().AddRefs(refs, c.state.Time.UnixNano())
	held := slices.Collect(refs.Keys())
	sweep := fsm.SweepBlobs{Before: c.state.Time.UnixNano() + 1}
	for b := range fsm.Blobs.Scan(c.state, "", "") {
		_, isImage := c.images[b.Digest]
		isAgent := b.Namespace == fsm.ClusterBlobs
		unneeded := !slices.Contains(held, b.Key()) || isAgent && c.flaw == flawLostAgents
		if unneeded && (isAgent || isImage && b.UsedAt == 0) {
			sweep.Delete = append(sweep.Delete, b.Key())
		}
	}
	if len(sweep.Delete) > 0 {
		c.state.Must(fsm.CmdSweepBlobs, sweep)
	}
}
