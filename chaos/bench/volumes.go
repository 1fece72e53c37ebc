package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"holdfast/chaos/bench/figures"
)

func runVolumes(ctx context.Context, b *bench) error {
	ms := func(id, what string) figures.Figure {
		return figures.Figure{ID: id, What: what, Unit: "ms", Stat: figures.Median}
	}
	ratio := func(id, what string, target float64) figures.Figure {
		return figures.Figure{ID: id, What: what, Unit: "x", Stat: figures.Median, Bound: figures.AtMost, Target: target}
	}
	b.set.Define(
		ratio("vol-run/none", "holdfast run with a volume of 2 GiB that its node has, beside none", 1.5),
		ms("vol-run", "- with it"), ms("vol-run-none", "- without"), ms("vol-upload", "- volume cp of that"), ms("vol-first", "- the node's first task with it"),
		ratio("vol-changed/first", "the first task after one byte was added to that volume, beside the node's first", 0.1), ms("vol-changed", "- that task"),
		ratio("vol-changed-disk/first", "the disk space that it takes, likewise", 0.1),
		ratio("vol-publish/cp", "publishing one changed file of 10,000, beside cp -a of all", 0.2),
		ms("vol-publish", "- a workspace's save"), ms("vol-publish-cp", "- cp -a"), ms("vol-cache", "- a whole task that changes it as a cache"),
	)
	return errors.Join(b.withWorkspaces(ctx, 1, (*workspaceBench).publishVolume), b.withWorkspaces(ctx, 1, (*workspaceBench).startWithVolume))
}

// cliStep times a command of the binary, whose arguments have no spaces.
func (w *workspaceBench) cliStep(ctx context.Context, id, command string) step {
	return step{id, func() error { return w.cli(ctx, strings.Fields(command)...) }}
}

func (w *workspaceBench) startWithVolume(ctx context.Context) error {
	const runsPerRepeat = 10
	const mounted = "run --volume data:/data -- test -s /data/model"
	dir := folder(w.cluster)
	if err := errors.Join(shellIn(ctx, dir, "head -c 2G /dev/urandom >model"), w.cli(ctx, "volume", "create", "data")); err != nil {
		return err
	}
	upload := func() error { return w.cli(ctx, "volume", "cp", filepath.Join(dir, "model"), "data:") }
	_, err := w.timeEach(step{"vol-upload", upload})
	if err := errors.Join(err, shellIn(ctx, dir, "rm model; echo >byte; sync -f .")); err != nil {
		return err
	}
	firstTime, firstBytes, err := w.timeAndSpace(dir, w.cliStep(ctx, "vol-first", mounted))
	if err := errors.Join(err, w.cli(ctx, "volume", "cp", filepath.Join(dir, "byte"), "data:"), shellIn(ctx, dir, "sync -f .")); err != nil {
		return err
	}
	nextTime, nextBytes, err := w.timeAndSpace(dir, w.cliStep(ctx, "vol-changed", mounted+" -a -s /data/byte"))
	if err != nil {
		return err
	}
	if err := errors.Join(w.set.Add("vol-changed/first", nextTime/firstTime), w.set.Add("vol-changed-disk/first", nextBytes/firstBytes)); err != nil {
		return err
	}
	for range runsPerRepeat * w.repeat {
		took, err := w.timeEach(w.cliStep(ctx, "vol-run", mounted), w.cliStep(ctx, "vol-run-none", "run -- test -d /tmp"))
		if err != nil {
			return err
		}
		if err := w.set.Add("vol-run/none", took[0]/took[1]); err != nil {
			return err
		}
	}
	return nil
}

// timeAndSpace also returns how much a step takes of the file system with dir.
func (w *workspaceBench) timeAndSpace(dir string, s step) (ms, bytes float64, err error) {
	var before, after syscall.Statfs_t
	if err := syscall.Statfs(dir, &before); err != nil {
		return 0, 0, err
	}
	took, err := w.timeEach(s)
	if err := errors.Join(err, syscall.Statfs(dir, &after)); err != nil {
		return 0, 0, err
	}
	return took[0], max(0, float64(before.Bfree)-float64(after.Bfree)) * float64(after.Bsize), nil
}

func (w *workspaceBench) publishVolume(ctx context.Context) error {
	dir := folder(w.cluster)
	change := func() error { return w.exec(ctx, "writer", "sh", "-c", "echo >>/data/50/xaa") }
	err := errors.Join(
		shellIn(ctx, dir, "for i in $(seq 100); do mkdir -p tree/$i; head -c 1000K /dev/urandom | split -b 10K - tree/$i/x; done"),
		w.cli(ctx, "volume", "create", "data"), w.cli(ctx, "volume", "cp", dir+"/tree/.", "data:"),
		w.cli(ctx, "workspace", "create", "writer", "--volume", "data:/data:rw"), change(), w.save(ctx, "writer"),
	)
	if err != nil {
		return err
	}
	for i := range w.repeat {
		if err := errors.Join(shellIn(ctx, dir, "sync -f ."), change()); err != nil {
			return err
		}
		took, err := w.timeEach(
			step{"vol-publish", func() error { return w.save(ctx, "writer") }},
			step{"vol-publish-cp", func() error { return shellIn(ctx, dir, fmt.Sprint("cp -a tree copy", i)) }},
		)
		if err != nil {
			return err
		}
		if err := w.set.Add("vol-publish/cp", took[0]/took[1]); err != nil {
			return err
		}
	}
	if err := errors.Join(w.client.DeleteWorkspace(ctx, "writer"), shellIn(ctx, dir, "sync -f .")); err != nil {
		return err
	}
	cached := w.cliStep(ctx, "vol-cache", "run --volume data:/data:cache -- touch /data/50/xaa")
	_, err = w.timeEach(slices.Repeat([]step{cached}, w.repeat)...)
	return err
}
