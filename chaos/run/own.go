package run

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"holdfast/chaos/fault"
	"holdfast/chaos/history"
	"holdfast/chaos/scenario"
	"holdfast/chaos/workload"
)

// own is a throw-away cluster of this machine.
type own struct {
	r   *runner
	lab *fault.Lab
	// canary is a secret of the run's tasks; no disk may have it in clear.
	canary string
	ledger *workload.Ledger
}

// startOwn makes the cluster.
func (r *runner) startOwn(ctx context.Context) (err error) {
	if r.meta.Binary, err = hashOf(r.opt.Binary); err != nil {
		return err
	}
	if r.opt.Previous != "" {
		hash, err := hashOf(r.opt.Previous)
		if err != nil {
			return err
		}
		if hash == r.meta.Binary {
			return fmt.Errorf("%s is the build that runs: an upgrade from it to itself shows nothing", r.opt.Previous)
		}
		r.meta.Machine["previous build"] = hash
	}
	r.tell("phase", "", "start %d nodes", r.scn.Cluster.Nodes)
	first := ""
	for _, step := range r.scn.Steps() {
		if step.Fault == "rolling-upgrade" {
			first = r.opt.Previous
		}
	}
	devices, err := r.makeStandIns()
	if err != nil {
		return err
	}
	lab, err := fault.Start(ctx, fault.Options{
		Binary: r.opt.Binary, Previous: r.opt.Previous, First: first, Nodes: r.scn.Cluster.Nodes, Workers: r.scn.Cluster.Workers,
		Config: r.scn.Cluster.Config, Env: r.scn.Cluster.Env, DiskMiB: r.scn.Cluster.DiskMiB, Devices: devices,
		Needs: r.scn.Needs(), Rootless: r.rootless, Seed: r.opt.Seed, Log: r.opt.Log, History: r.hist,
		Note: func(format string, args ...any) { r.note(format, args...) },
	})
	r.field = &own{r: r, lab: lab, canary: "canary-" + rand.Text()}
	return err
}

func (o *own) reach(cfg *workload.Config) (err error) {
	if cfg.Ledger, err = workload.NewLedger(o.r.opt.Out); err != nil {
		return err
	}
	o.ledger = cfg.Ledger
	_, cfg.Token, cfg.CAPin = o.lab.Access()
	cfg.Canary, cfg.Host = o.canary, o.host
	for _, n := range o.lab.Nodes() {
		cfg.Nodes = append(cfg.Nodes, workload.Target{Name: n.Name, ID: n.ID, Addr: n.Addr})
	}
	return nil
}

func (o *own) prepare(ctx context.Context, step scenario.Step, seed uint64) (strike, error) {
	s, err := o.lab.Prepare(ctx, step, seed)
	if err != nil {
		return nil, err
	}
	return ownStrike{s}, nil
}

type ownStrike struct{ *fault.Strike }

func (ownStrike) Last(ctx context.Context, d time.Duration) { pass(ctx, d) }

// tend starts nodes that have ended without a fault that owns them.
func (o *own) tend() {
	for _, n := range o.lab.Nodes() {
		if n.Alive() || o.lab.Owned(n) {
			continue
		}
		o.r.note("%s ended by itself with status %d and is started again; its last words: %s", n.Name, n.ExitCode(), lastLine(n.Log()))
		if err := o.lab.Restart(n); err != nil {
			o.r.note("start %s: %v", n.Name, err)
		}
	}
}

func (o *own) close(ctx context.Context) error { return o.lab.Close(ctx) }

// host is what a node, by the name of its address, holds of the host; nil if it
// does not run.
func (o *own) host(place string) *history.Counts {
	for _, n := range o.lab.Nodes() {
		if n.Place() != place || !n.Alive() {
			continue
		}
		const idLength = 12 // of an ID in the name of a node's cgroup
		c := workload.Look(n.PID(), "holdfast-"+n.ID[:min(idLength, len(n.ID))], n.Dir)
		return &c
	}
	return nil
}

// settled reads what the nodes' folders tell.
func (o *own) settled() {
	o.journals()
	o.scan()
}

// journals has the history tell which attempts the nodes' own folders know.
func (o *own) journals() {
	ran, err := o.lab.Ran()
	if err != nil {
		o.r.note("read which attempts the nodes ran: %v", err)
	}
	for _, a := range ran {
		o.r.hist.Add(history.Event{
			Kind: history.Journal, Node: o.r.load.NodeName(a.Node.ID), Task: a.Task, Attempt: a.Attempt,
			Text: fmt.Sprintf("wrote its last output at %.1fs", a.Last.Sub(o.r.start).Seconds()),
		})
	}
}

// scan searches the nodes' folders for the run's secrets in clear.
func (o *own) scan() {
	const control = "the control of the search for secrets"
	path := filepath.Join(o.lab.Dir(), "control")
	err := os.WriteFile(path, []byte(control), 0o600)
	if err == nil {
		_, token, _ := o.lab.Access()
		var found history.Scan
		found, err = workload.Search(o.lab.Dir(), map[string]string{"task's secret": o.canary, "admin's token": token}, control)
		if err = errors.Join(err, os.Remove(path)); err == nil {
			o.r.hist.Add(history.Event{Kind: history.Scanned, Scan: &found})
		}
	}
	if err != nil {
		o.r.note("search for secrets: %v", err)
	}
}

func lastLine(text string) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return lines[len(lines)-1]
}
