package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"holdfast/chaos/bench/figures"
	"holdfast/chaos/cluster"
	faultlab "holdfast/chaos/fault"
	"holdfast/chaos/fault/wire"
	"holdfast/chaos/internal/fileload"
	"holdfast/chaos/scenario"
)

// transfersInside is the value of -netns for a process that measures a transferRow.
const transfersInside = "transfers"

// transferRow is one situation, on a new cluster of three servers and some workers.
// Without limited links, the nodes are on loopback.
type transferRow struct {
	id, what               string
	target                 float64 // 0: none
	workers                int
	bucket                 bool
	serverLink, workerLink scenario.HostLink
	files                  scenario.Files
	measure                func(*transferBench, context.Context) error
}

func transferRows() []transferRow {
	link := func(mbit int, delay time.Duration) scenario.HostLink {
		return scenario.HostLink{Mbit: mbit, Delay: scenario.Duration(delay)}
	}
	return append([]transferRow{{
		id: "transfers/outputs", what: "16 outputs of 12 MiB at 100 Mbit/s, beside what the link needs", target: 1.5,
		workers: 1, workerLink: link(100, 0),
		files: scenario.Files{Tasks: 16, OutputMiB: 12}, measure: (*transferBench).move,
	}, {
		id: "transfers/crowd", what: "128 outputs of 12 MiB from one worker on loopback",
		workers: 1,
		files:   scenario.Files{Tasks: 128, OutputMiB: 12, Together: true}, measure: (*transferBench).move,
	}, {
		id: "transfers/slow-link", what: "one output of 24 MiB at 10 Mbit/s, beside what the link needs", target: 1.5,
		workers: 1, workerLink: link(10, 0),
		files: scenario.Files{Tasks: 1, OutputMiB: 24}, measure: (*transferBench).move,
	}, {
		id: "transfers/mixed", what: "4 saves of 20 MiB and 6 inputs of 12 MiB at 5 Mbit/s, beside what the link needs", target: 1.5,
		workers: 1, workerLink: link(5, 0),
		files: scenario.Files{Tasks: 6, InputMiB: 12, Workspaces: 4, SaveMiB: 20}, measure: (*transferBench).move,
	}, {
		id: "transfers/fan-out", what: "8 workers fetch one input of 48 MiB, all hosts at 50 Mbit/s, beside one transfer", target: 3.5,
		workers: 8, serverLink: link(50, 0), workerLink: link(50, 0),
		files: scenario.Files{Tasks: 8, InputMiB: 48, SharedInput: true}, measure: (*transferBench).move,
	}, {
		id: "transfers/far-copy", what: "workspace cp of 40 MiB from a worker 80 ms away at 100 Mbit/s, beside TCP", target: 2,
		workers: 1, workerLink: link(100, 80*time.Millisecond), measure: (*transferBench).farCopy,
	}, mainJob}, roundTripRows()...)
}

var mainJobLink = scenario.HostLink{Mbit: 100, Delay: scenario.Duration(10 * time.Millisecond)}

var mainJob = transferRow{
	id: "transfers/main-job", what: "64 tasks with 12 MiB in and out while the leader is killed, beside what a worker's link needs",
	workers: 4, serverLink: mainJobLink, workerLink: mainJobLink,
	files: scenario.Files{Tasks: 64, InputMiB: 12, OutputMiB: 12}, measure: (*transferBench).moveAndKillLeader,
}

// transferSuites has a suite for each row, so that -run can select one.
func transferSuites() (list []suite) {
	for _, row := range transferRows() {
		list = append(list, suite{row.id, row.what, row.run})
	}
	return append(list, suite{"transfers/small", "500 tasks with an image, a small input and an output, beside xargs", runSmallFiles})
}

// run measures the row once, in a process with a network namespace of its own.
func (row transferRow) run(ctx context.Context, b *bench) error {
	return b.inChild(ctx, transfersInside, row.id, func(cmd *exec.Cmd) error {
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
		return nil
	})
}

type transferBench struct {
	*bench
	row  transferRow
	lab  *faultlab.Lab
	load *fileload.Load
}

// measureTransfers is the process that transferRow.run starts.
func (b *bench) measureTransfers(ctx context.Context, id string) (err error) {
	rows := transferRows()
	i := slices.IndexFunc(rows, func(r transferRow) bool { return r.id == id })
	if i < 0 {
		return fmt.Errorf("there is no suite %q", id)
	}
	t := &transferBench{bench: b, row: rows[i]}
	if b.quick {
		t.row.what += " (-quick: a quarter of each size)"
		t.row.files.InputMiB /= 4
		t.row.files.OutputMiB /= 4
		t.row.files.SaveMiB /= 4
	}
	if err := wire.LoopbackUp(); err != nil {
		return err
	}
	log, err := b.keepLogs(strings.ReplaceAll(id, "/", "-"))
	if err != nil {
		return err
	}
	defer log.Close()
	ctx, cancel := context.WithTimeout(ctx, 20*time.Minute)
	defer cancel()
	opt := faultlab.Options{Binary: b.binary, Nodes: 3, Workers: t.row.workers, Dir: b.work, Log: log}
	if t.row.workerLink != (scenario.HostLink{}) {
		opt.Needs = []scenario.Need{scenario.NeedSwitch}
	}
	if t.row.bucket {
		opt.Needs = append(opt.Needs, scenario.NeedBucket)
	}
	if t.lab, err = faultlab.Start(ctx, opt); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.lab.Close(context.WithoutCancel(ctx))) }()
	if t.load, err = fileload.Prepare(ctx, t.lab, t.row.files); err != nil {
		return err
	}
	defer t.load.Close()
	b.say("the cluster is ready in %s; its log is %s", b.work, log.Name())
	return t.row.measure(t, ctx)
}

// report adds a figure of the row. A target of 0 is none.
func (t *transferBench) report(id, what, unit string, value, atMost float64) {
	f := figures.Figure{ID: t.row.id + "/" + id, What: what, Unit: unit, Stat: figures.Median, Samples: []float64{value}}
	if atMost > 0 {
		f.Bound = figures.AtMost
		f.Target = atMost
	}
	t.set.Define(f)
}

// linkTime is what the busier direction of one worker's link needs for the content alone.
func (t *transferBench) linkTime() time.Duration {
	if t.row.workerLink.Mbit == 0 {
		return 0
	}
	fetched, stored := fileload.Content(t.row.files, t.row.workers)
	bits := 8 * max(fetched, stored)
	return time.Duration(bits/int64(t.row.workers*t.row.workerLink.Mbit)) * time.Microsecond
}

// move fails unless all work succeeds on its first attempt, with the right content.
func (t *transferBench) move(ctx context.Context) error {
	term := t.lab.Look(ctx).Term
	lift := t.lab.Shape(t.row.serverLink, t.row.workerLink)
	limit := 5 * time.Minute
	if t.row.target > 0 {
		limit = time.Duration(3*t.row.target*float64(t.linkTime())) + 10*time.Second
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	res := t.load.Run(limited)
	lift()
	if n := len(res.Unfinished); n > 0 {
		return fmt.Errorf("after %v, %d MiB sent and %d lost attempts, %d tasks and saves have not succeeded, such as: %s",
			res.Took.Round(time.Second), res.Sent.All>>20, res.Lost, n, res.Unfinished[0])
	}
	t.reportSpeed(res)
	t.report("elections", "- elections", "", float64(t.lab.Look(ctx).Term)-float64(term), 0)
	if err := t.reportMemory(); err != nil {
		return err
	}
	intact, wrong := t.load.Verify(ctx)
	t.report("intact", "- tasks and saves with the right content", "", float64(intact), 0)
	if len(wrong) > 0 {
		return fmt.Errorf("%d are lost or wrong, such as %s", len(wrong), wrong[0])
	}
	if res.Lost > 0 || res.Repeated > 0 {
		return fmt.Errorf("%d attempts were lost, and %d commands ran again", res.Lost, res.Repeated)
	}
	return nil
}

func (t *transferBench) reportSpeed(res fileload.Result) {
	if t.linkTime() == 0 {
		t.report("time", t.row.what, "s", res.Took.Seconds(), 0)
		return
	}
	needed := t.load.Needed()
	t.report("ratio", t.row.what, "x", res.Took.Seconds()/t.linkTime().Seconds(), t.row.target)
	t.report("time", "- time", "s", res.Took.Seconds(), 0)
	t.report("sent", "- bytes between nodes, beside those needed", "x", float64(res.Sent.All)/float64(needed.All), 0)
	t.report("sent-workers", "- bytes to and from workers, beside those needed", "x", float64(res.Sent.Workers)/float64(needed.Workers), 0)
}

func (t *transferBench) reportMemory() error {
	var largestKiB int64
	for _, n := range slices.Concat(t.lab.Nodes(), t.lab.Workers()) {
		if !n.Alive() {
			continue
		}
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID()))
		if err != nil {
			return err
		}
		_, line, _ := strings.Cut(string(status), "VmHWM:")
		var peakKiB int64
		if _, err := fmt.Sscan(line, &peakKiB); err != nil {
			return fmt.Errorf("read the peak memory of %s: %w", n.Name, err)
		}
		largestKiB = max(largestKiB, peakKiB)
	}
	t.report("memory", "- peak memory of the largest node", "MiB", float64(largestKiB>>10), 512)
	return nil
}

// moveAndKillLeader kills the leader for good when half of the needed bytes have been sent.
func (t *transferBench) moveAndKillLeader(ctx context.Context) error {
	half := t.lab.Sent().All + t.load.Needed().All/2
	moving, moved := context.WithCancel(ctx)
	killed := make(chan error)
	go func() {
		killed <- cluster.Until(moving, "the moment to kill the leader", func(ctx context.Context) error {
			if t.lab.Sent().All < half {
				return errors.New("less than half was sent")
			}
			leader := t.lab.Look(ctx).Leader
			if leader == nil {
				return errors.New("there is no leader")
			}
			t.say("kill the leader, %s", leader.Name)
			return leader.Kill()
		})
	}()
	err := t.move(ctx)
	moved()
	return errors.Join(err, <-killed)
}
