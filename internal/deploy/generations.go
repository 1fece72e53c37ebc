package deploy

import (
	"context"
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"holdfast/client"
)

// This file finds the workers that have replaced a host's first node. Each has a generation from 2 up, and its own
// binary, gVisor, data directory and unit. To the rest of the package each is a machine.

//go:embed holdfast-worker@.service
var generationUnitFile string

func generationUnit() string {
	return strings.ReplaceAll(generationUnitFile, "/usr/local/bin/holdfast ", "/usr/local/lib/holdfast-worker-%i/holdfast ")
}

// binaryPath is the one in remote.sh.
func (m *machine) binaryPath() string {
	if m.generation > 0 {
		return "/usr/local/lib/" + m.instance() + "/holdfast"
	}
	return "/usr/local/bin/" + m.instance()
}

// firstOnHost returns the node in /var/lib/holdfast.
func (m *machine) firstOnHost() *machine {
	if m.server != nil {
		return m.server
	}
	return m
}

// isFinishing reports whether a worker only finishes its work beside its successor. It keeps its binary.
func (m *machine) isFinishing() bool { return m.successor != nil && !m.isServer() }

// newGeneration has the name of the host's workers.
func (f *Fleet) newGeneration(first *machine, generation int) *machine {
	spec := first.spec
	spec.Role = Worker
	if first.isServer() {
		spec.Name += "-worker"
	}
	progress := func(s string) { f.opt.Progress(spec.Name, s) }
	return &machine{spec: spec, ssh: first.ssh, root: first.root, server: first, generation: generation, progress: progress}
}

// onHostOf returns the machines of a host in the order of their creation.
func (f *Fleet) onHostOf(first *machine) []*machine {
	return f.where(func(m *machine) bool { return m.firstOnHost() == first })
}

// addToHost lists a machine after the others of its host.
func (f *Fleet) addToHost(m *machine) {
	others := f.onHostOf(m.server)
	f.machines = slices.Insert(f.machines, slices.Index(f.machines, others[len(others)-1])+1, m)
}

func (f *Fleet) addGenerations(ctx context.Context) error {
	var added []*machine
	for _, first := range f.where(func(m *machine) bool { return len(m.Generations) > 0 }) {
		slices.Sort(first.Generations)
		for _, generation := range first.Generations {
			m := f.newGeneration(first, generation)
			f.addToHost(m)
			added = append(added, m)
		}
	}
	return f.each(added, func(m *machine) error { return f.inspect(ctx, m) })
}

// linkGenerations sets aside the workers that have left, and links the others of each host.
func (f *Fleet) linkGenerations(ctx context.Context) error {
	hosts := f.where(func(m *machine) bool { return len(m.Generations) > 0 })
	if len(hosts) == 0 {
		return nil
	}
	nodes, err := f.nodesIfLed(ctx)
	if err != nil {
		return err
	}
	for _, first := range hosts {
		chain := f.onHostOf(first)
		if first.HasWorker {
			chain = chain[1:] // a separate worker does not replace its server
		}
		f.link(chain, nodes)
	}
	return nil
}

// nodesIfLed returns nil without a leader.
func (f *Fleet) nodesIfLed(ctx context.Context) ([]client.Node, error) {
	if f.control == nil {
		return nil, nil
	}
	if status, err := f.control.cluster(ctx); err != nil || status.Leader == "" {
		return nil, nil
	}
	nodes, err := f.control.nodes(ctx)
	return nodes, f.control.failed(err)
}

// link takes the nodes that have run a host's tasks, oldest first. nodes is nil if the cluster could not be asked.
func (f *Fleet) link(chain []*machine, nodes []client.Node) {
	isGone := func(m *machine) bool {
		isMember := func(n client.Node) bool { return n.ID == m.nodeID && n.State != "removed" }
		return !m.isServer() && (m.Removed || nodes != nil && !slices.ContainsFunc(nodes, isMember))
	}
	hasLiveWorker := slices.ContainsFunc(chain, func(m *machine) bool { return m.generation > 0 && !isGone(m) })
	var previous *machine
	for _, m := range chain {
		if isGone(m) && (m.generation > 0 || hasLiveWorker) {
			f.setAside(m)
			continue
		}
		if previous != nil {
			previous.successor, m.predecessor = m, previous
		}
		previous = m
	}
}

func (f *Fleet) setAside(m *machine) {
	f.machines = slices.DeleteFunc(f.machines, func(other *machine) bool { return other == m })
	f.departed = append(f.departed, m)
}

// tidyDeparted disables the workers that have left. It deletes the files of those that were replaced, and so hold nothing.
func (f *Fleet) tidyDeparted(ctx context.Context) error {
	return f.each(f.departed, func(m *machine) error {
		others := f.onHostOf(m.firstOnHost())
		if err := m.do(ctx, "down"); err != nil || len(others) == 0 {
			return err
		}
		if m.Replaced {
			return m.do(ctx, "clean", others[len(others)-1].binaryPath())
		}
		return nil
	})
}

// noteDeparted names the directories that tidyDeparted leaves.
func (f *Fleet) noteDeparted() {
	for _, m := range f.departed {
		if others := f.onHostOf(m.firstOnHost()); !m.Replaced && len(others) > 0 {
			last := others[len(others)-1]
			last.notes = append(last.notes, fmt.Sprintf("%s has the files of a worker that was removed", m.dataDir()))
		}
	}
}
