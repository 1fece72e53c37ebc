package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"holdfast/chaos/bench/figures"
	"holdfast/chaos/cluster"
	"holdfast/client"
)

// sbatchInside is the value of -netns for the process that compares Slurm's commands.
const sbatchInside = "sbatch"

// sbatchSlots are the CPUs that each node claims to have. Slurm is fastest with many.
var sbatchSlots = []int{16, 100}

func runSbatch(ctx context.Context, b *bench) error {
	return b.inChild(ctx, sbatchInside, sbatchInside, func(cmd *exec.Cmd) error {
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
		return nil
	})
}

func (b *bench) measureSbatch(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Minute)
	defer cancel()
	if err := raiseLoopback(ctx); err != nil {
		return err
	}
	for _, slots := range sbatchSlots {
		if err := b.compareSbatch(ctx, slots); err != nil {
			return fmt.Errorf("with %d slots: %w", slots, err)
		}
	}
	return nil
}

// compareSbatch runs the same shell commands as a user of Slurm and of holdfast, in turns.
func (b *bench) compareSbatch(ctx context.Context, slots int) (err error) {
	jobs, elements, listings := 200, 10_000, 15
	if b.quick {
		jobs, listings = 20, 3
	}
	original, err := startSlurm(ctx, slots)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, original.close()) }()
	ours, err := newPeerNode()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, ours.close()) }()
	c, err := b.startForSbatch(ctx, ours, slots)
	if c != nil {
		defer func() { err = errors.Join(err, stop(c, folder(c))) }()
	}
	if err != nil {
		return err
	}
	users := [2]*peerNode{ours, original.(slurm).peerNode}

	loop := fmt.Sprintf(`: >out; for i in $(seq %d); do sbatch --quiet --output=out --open-mode=append --wrap='/bin/echo x'; done
		until [ "$(wc -l <out)" = %[1]d ] && [ -z "$(squeue --noheader)" ]; do sleep 0.05; done`, jobs)
	what := fmt.Sprintf("a loop of %d sbatch calls until its jobs have ended, with %d slots", jobs, slots)
	if err := b.takeTurns(ctx, users, fmt.Sprint("sbatch-loop/", slots), what, loop, b.repeat, 0.8); err != nil {
		return err
	}
	if slots != sbatchSlots[0] {
		array := fmt.Sprintf(`: >out; sbatch --quiet --array=1-%d --output=out --open-mode=append --wrap='/bin/echo x'
			until [ "$(wc -l <out)" = %[1]d ] && [ -z "$(squeue --noheader)" ]; do sleep 0.05; done`, jobs)
		return errors.Join(
			b.takeTurns(ctx, users, "sbatch-array", fmt.Sprintf("an array of %d elements, with %d slots", jobs, slots), array, b.repeat, 0.66),
			b.takeTurns(ctx, users, "srun", "a lone srun", "srun --quiet /bin/true </dev/null", listings, 1))
	}

	// The first element takes the whole node, and the others wait for it.
	fill := fmt.Sprintf(`sbatch --array=0-%d --cpus-per-task=%d --output=/dev/null --wrap='sleep 600'
		until [ "$(squeue --noheader --array --states=PENDING | wc -l)" = %[1]d ]; do sleep 0.1; done`, elements, slots)
	for _, user := range users {
		defer func() {
			_, failed := user.run(context.WithoutCancel(ctx), "sh", "-c", "scancel --me")
			err = errors.Join(err, failed)
		}()
		if _, err := user.run(ctx, "sh", "-ec", fill); err != nil {
			return err
		}
	}
	what = fmt.Sprintf(" with %d waiting elements", elements)
	if err := b.takeTurns(ctx, users, "squeue", "squeue"+what, "squeue >/dev/null", listings, 2); err != nil {
		return err
	}
	return b.takeTurns(ctx, users, "squeue-array", "squeue --array"+what, "squeue --array >/dev/null", listings, 2)
}

// takeTurns times a script for holdfast's user and for Slurm's. target bounds the ratio of the two.
func (b *bench) takeTurns(ctx context.Context, users [2]*peerNode, id, what, script string, rounds int, target float64) error {
	ids := [2]string{id + "/holdfast", id + "/slurm"}
	b.set.Define(
		figures.Figure{ID: ids[0], What: what + ": holdfast", Unit: "ms", Stat: figures.Median},
		figures.Figure{ID: ids[1], What: what + ": Slurm", Unit: "ms", Stat: figures.Median},
		figures.Figure{ID: id, What: "- holdfast's time over Slurm's", Unit: "x", Stat: figures.Median, Bound: figures.AtMost, Target: target},
	)
	for range rounds {
		var took [2]float64
		for i, user := range users {
			begun := time.Now()
			if _, err := user.run(ctx, "sh", "-ec", script); err != nil {
				return fmt.Errorf("%s: %w", ids[i], err)
			}
			took[i] = time.Since(begun).Seconds() * 1000
		}
		if err := errors.Join(b.set.Add(ids[0], took[0]), b.set.Add(ids[1], took[1]), b.set.Add(id, took[0]/took[1])); err != nil {
			return err
		}
	}
	return nil
}

// startForSbatch starts a node, and sets up a user without admin rights as "Coming from Slurm" recommends.
func (b *bench) startForSbatch(ctx context.Context, user *peerNode, slots int) (*cluster.Cluster, error) {
	c, err := b.start(ctx, true, func(o *cluster.Options) {
		o.Nodes = 1
		o.Env = append(o.Env, fmt.Sprint("HOLDFAST_CPU_MILLIS=", slots*1000), fmt.Sprint("HOLDFAST_MEMORY_BYTES=", slots*128<<20),
			fmt.Sprint("HOLDFAST_SANDBOX_ACCOUNT_UIDS=", peerUser), fmt.Sprint("HOLDFAST_SANDBOX_ACCOUNT_GIDS=", peerUser),
			"HOLDFAST_SANDBOX_ACCOUNT_HOMES="+user.dir+":rw")
	})
	if err != nil {
		return nil, err
	}
	token, err := c.AddSubmitter(ctx, "ada", client.HostAccount{Name: "nobody", UID: peerUser, GID: peerUser, Home: user.dir})
	if err != nil {
		return c, err
	}
	admin, err := c.Client()
	if err != nil {
		return c, err
	}
	defer admin.Close()
	if _, err := admin.SetSetting(ctx, "rate_limit.overrides", map[string]any{"role:submitter": map[string]int{"general": 6000}}); err != nil {
		return c, err
	}
	path := strings.Join([]string{user.dir, "/usr/bin", "/bin"}, ":")
	user.env = []string{"PATH=" + path, "HOLDFAST_ADDR=" + c.Nodes[0].Addr, "HOLDFAST_CA_PIN=" + c.CAPin, "HOLDFAST_TOKEN=" + token}
	return c, b.linkSlurmCommands(ctx, user)
}

// linkSlurmCommands uses holdfast-client if the build has it. It copies the programs, because the user may not be able to reach them.
func (b *bench) linkSlurmCommands(ctx context.Context, user *peerNode) error {
	whole := filepath.Join(user.dir, "holdfast")
	copies := map[string]string{b.binary: whole}
	link := []string{"slurm", "link", user.dir}
	small := filepath.Join(filepath.Dir(b.binary), "holdfast-client")
	if _, err := os.Stat(small); err == nil {
		copies[small] = whole + "-client"
		link = append(link, "--client")
	}
	for from, to := range copies {
		if _, err := program(ctx, "install", from, to); err != nil {
			return err
		}
	}
	_, err := user.run(ctx, whole, link...)
	return err
}
