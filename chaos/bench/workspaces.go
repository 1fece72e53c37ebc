package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"holdfast/chaos/bench/figures"
	"holdfast/chaos/cluster"
	"holdfast/chaos/proc"
	"holdfast/client"
)

func runWorkspaces(ctx context.Context, b *bench) error {
	ms := func(id, what string) figures.Figure {
		return figures.Figure{ID: id, What: what, Unit: "ms", Stat: figures.Median}
	}
	atMost := func(id, what, unit string, target float64) figures.Figure {
		return figures.Figure{ID: id, What: what, Unit: unit, Stat: figures.Median, Bound: figures.AtMost, Target: target}
	}
	b.set.Define(
		figures.Figure{ID: "ws-idle", What: "idle workspaces on one node, with defaults", Stat: figures.Median, Bound: figures.AtLeast, Target: 200},
		atMost("ws-idle-memory", "- memory for each: PSS of the node and its sandboxes, and the kernel's", "MiB", 3),
		figures.Figure{ID: "ws-idle-kernel", What: "- of that, the kernel's", Unit: "MiB", Stat: figures.Median},
		atMost("ws-idle-cpu", "- CPU of the node and all of them, part of a core", "%", 5),
		atMost("ws-create/runc", "create a writable workspace and get a command's output, beside runc run", "x", 1),
		ms("ws-create", "- the workspace"), ms("ws-runc", "- runc"),
		atMost("ws-save/cp", "save after a one-line edit in Go's source tree, beside cp -a", "x", 0.1),
		atMost("ws-fork/cp", "fork of that save on a node that has unpacked an earlier one, beside cp -a", "x", 0.1),
		ms("ws-save", "- the save"), ms("ws-fork", "- the fork, until a command's output"), ms("ws-cp", "- cp -a"),
	)
	// Memory comes first: the kernel frees that of earlier sandboxes late.
	return errors.Join(b.withWorkspaces(ctx, 1, (*workspaceBench).idle), b.withWorkspaces(ctx, 1, (*workspaceBench).tree), b.withWorkspaces(ctx, 3, (*workspaceBench).create))
}

type workspaceBench struct {
	*bench
	cluster *cluster.Cluster
	client  *client.Client
}

func (b *bench) withWorkspaces(ctx context.Context, nodes int, measure func(*workspaceBench, context.Context) error) (err error) {
	c, err := b.start(ctx, true, func(o *cluster.Options) { o.Nodes = nodes })
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop(c, folder(c))) }()
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	cl, err := c.Client()
	if err != nil {
		return err
	}
	defer cl.Close()
	for _, name := range []string{"rate_limit.general", "rate_limit.files"} {
		if _, err := cl.SetSetting(ctx, name, 0); err != nil {
			return err
		}
	}
	return measure(&workspaceBench{b, c, cl}, ctx)
}

func (w *workspaceBench) exec(ctx context.Context, name string, command ...string) error {
	r, err := w.client.ExecWorkspace(ctx, name, client.ExecRequest{Command: command}, nil)
	if err == nil && r.ExitCode != 0 {
		err = fmt.Errorf("%q in %s: %+v", command, name, r)
	}
	return err
}

func (w *workspaceBench) launch(ctx context.Context, name string, spec *client.TaskSpec) error {
	if _, err := w.client.CreateWorkspace(ctx, client.WorkspaceRequest{Name: name, Spec: spec}); err != nil {
		return err
	}
	return w.exec(ctx, name, "/bin/echo", "ready")
}

// timed adds a sample, and returns it.
func (w *workspaceBench) timed(id string, run func() error) (float64, error) {
	begun := time.Now()
	if err := run(); err != nil {
		return 0, fmt.Errorf("%s: %w", id, err)
	}
	took := milliseconds(time.Since(begun))
	return took, w.set.Add(id, took)
}

func shellIn(ctx context.Context, dir, script string) error {
	_, err := program(ctx, "sh", "-ec", `cd "$0"; `+script, dir)
	return err
}

func (w *workspaceBench) create(ctx context.Context) error {
	dir := folder(w.cluster)
	err := shellIn(ctx, dir, `tar -chf image.tar /bin/echo $(ldd /bin/echo | grep -o '/[^ ]*'); mkdir rootfs; tar -xf image.tar -C rootfs
runc spec; sed -i 's/"terminal": true/"terminal": false/; s|"sh"|"/bin/echo"|; /"rlimits"/,/\]/d' config.json`)
	if err != nil {
		return err
	}
	image, err := os.Open(filepath.Join(dir, "image.tar"))
	if err != nil {
		return err
	}
	defer image.Close()
	if _, err := w.client.ImportImage(ctx, "echo:1", image, nil); err != nil {
		return err
	}
	for i := range 6 + 4*w.repeat {
		name := fmt.Sprint("w", i)
		launch := func() error { return w.launch(ctx, name, &client.TaskSpec{Image: "echo:1", Writable: true}) }
		if i < 6 { // every node caches the image
			if err := launch(); err != nil {
				return err
			}
			continue
		}
		ours, err := w.timed("ws-create", launch)
		theirs, runcErr := w.timed("ws-runc", func() error {
			_, err := program(ctx, "runc", "--root", filepath.Join(dir, "runc"), "run", "--bundle", dir, fmt.Sprintf("bench-%d-%d", os.Getpid(), i))
			return err
		})
		if err := errors.Join(err, runcErr); err != nil {
			return err
		}
		if err := w.set.Add("ws-create/runc", ours/theirs); err != nil {
			return err
		}
	}
	return nil
}

func (w *workspaceBench) tree(ctx context.Context) error {
	source, err := goSource(ctx)
	if err != nil {
		return err
	}
	save := func() error { _, err := w.client.SaveWorkspace(ctx, "tree"); return err }
	fork := func(name string) func() error {
		return func() error {
			if _, err := w.client.ForkWorkspace(ctx, "tree", client.WorkspaceFork{Name: name}); err != nil {
				return err
			}
			return w.exec(ctx, name, "test", "-s", "src/fmt/print.go")
		}
	}
	if err := errors.Join(w.launch(ctx, "tree", nil), w.client.CopyToWorkspace(ctx, "tree", "src", source, nil), save(), save()); err != nil {
		return err
	}
	if err := shellIn(ctx, folder(w.cluster), "sync -f ."); err != nil {
		return err
	}
	if err := fork("first")(); err != nil {
		return err
	}
	for i := range w.repeat {
		var err error
		step := func(id string, run func() error) (took float64) {
			if err == nil {
				took, err = w.timed(id, run)
			}
			return took
		}
		err = errors.Join(shellIn(ctx, folder(w.cluster), "sync -f ."), w.exec(ctx, "tree", "sh", "-c", "echo // edit >>src/fmt/print.go"))
		saved := step("ws-save", save)
		forked := step("ws-fork", fork(fmt.Sprint("fork", i)))
		copied := step("ws-cp", func() error {
			_, err := program(ctx, "cp", "-a", source+"/.", filepath.Join(folder(w.cluster), fmt.Sprint("copy", i)))
			return err
		})
		if err != nil {
			return err
		}
		if err := errors.Join(w.set.Add("ws-save/cp", saved/copied), w.set.Add("ws-fork/cp", forked/copied)); err != nil {
			return err
		}
	}
	return nil
}

// memory returns the bytes of the node's processes, and those of the kernel: all pages that
// are neither free, nor a process's, nor page cache. These are the whole machine's, since
// no cgroup is charged for all of a mount or a device.
func (w *workspaceBench) memory() (processes, kernel int64, err error) {
	u, treeErr := proc.Tree(w.cluster.Running()[0].PID())
	totals, totalsErr := os.ReadFile("/proc/meminfo")
	zones, zonesErr := os.ReadFile("/proc/zoneinfo")
	for line := range strings.Lines(string(totals) + string(zones)) {
		var name string
		var n int64
		_, _ = fmt.Sscan(line, &name, &n) // other lines do not count
		switch name {
		case "MemTotal:", "Shmem:":
			kernel += n << 10
		case "MemFree:", "Active:", "Inactive:", "Unevictable:":
			kernel -= n << 10
		case "count:": // free pages on a CPU's own list, which MemFree lacks
			kernel -= n * int64(os.Getpagesize())
		}
	}
	return u.PSSBytes, kernel, errors.Join(treeErr, totalsErr, zonesErr)
}

func (w *workspaceBench) idle(ctx context.Context) error {
	count, calm, span := 200, 15*time.Second, 10*time.Second // their first saves come after ten seconds
	if w.quick {
		count, calm, span = 10, time.Second, time.Second
	}
	processesBefore, kernelBefore, err := w.memory()
	for i := 0; err == nil && i < count; i++ {
		err = w.launch(ctx, fmt.Sprint("idle", i), nil)
	}
	if err := errors.Join(err, pause(ctx, calm)); err != nil {
		return err
	}
	cpuBefore, _, err := used(w.cluster)
	begun := time.Now()
	if err := errors.Join(err, pause(ctx, span)); err != nil {
		return err
	}
	cpuAfter, _, err := used(w.cluster)
	took := time.Since(begun)
	processes, kernel, memoryErr := w.memory()
	list, listErr := w.client.Workspaces(ctx)
	if err := errors.Join(err, memoryErr, listErr); err != nil {
		return err
	}
	running := 0
	for _, workspace := range list.Workspaces {
		if workspace.State == "running" {
			running++
		}
	}
	w.set.Note("ws-idle", "%d cores", runtime.NumCPU())
	each := func(bytes int64) float64 { return float64(bytes) / float64(count<<20) }
	return errors.Join(w.set.Add("ws-idle", float64(running)), w.set.Add("ws-idle-kernel", each(kernel-kernelBefore)),
		w.set.Add("ws-idle-memory", each(processes-processesBefore+kernel-kernelBefore)),
		w.set.Add("ws-idle-cpu", 100*(cpuAfter-cpuBefore).Seconds()/took.Seconds()))
}
