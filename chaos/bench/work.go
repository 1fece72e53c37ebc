package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"holdfast/chaos/bench/figures"
	"holdfast/chaos/cluster"
)

const raiseFileRate = "holdfast settings set rate_limit.files 1000\n"

// smallFilesSetup makes the inputs and the image, and lets every node cache the image.
const smallFilesSetup = `mkdir in
head -c $((ITEMS * 4000)) /dev/urandom | split -b 4000 -a 4 - in/
ls in >list
tar -chf image.tar /bin/cp $(ldd /bin/cp | grep -o '/[^ ]*')
holdfast image import image.tar --name cp:1
holdfast run --array 1-24 --image cp:1 -- /bin/cp --version`

// workSetup makes the large input, and lets every node cache it.
const workSetup = `head -c "$LARGE" /dev/urandom >large
holdfast run --array 1-24 --input large -- sleep 1
holdfast run --array 1-24 --input large -- true`

const (
	computation = `sh -c "i=0; while [ \$i -lt $LOOPS ]; do i=\$((i + 1)); done"`
	copyLocally = `xargs -P4 -I{} /bin/cp in/{} "$(mktemp -dp .)/{}" <list`
	copyInTasks = `holdfast run --image cp:1 --each-line list --each-input 'in/{}:in' --output out %s -- /bin/cp in out`
	// Go then hashes as on a CPU without SHA instructions.
	twentyTasks = `GODEBUG=cpu.sha=off holdfast run --array 1-20 %s -- true`
)

// scriptRatio divides the time of one script by that of another.
type scriptRatio struct {
	figure            figures.Figure
	dividend, divisor string
}

var smallFilesRatios = []scriptRatio{
	{figures.Figure{ID: "files", What: "rate of tasks with an image, an input and an output, beside xargs -P4", Bound: figures.AtLeast, Target: 0.5}, copyLocally, fmt.Sprintf(copyInTasks, "")},
	{figures.Figure{ID: "files-batch", What: "the same with --batch 50"}, copyLocally, fmt.Sprintf(copyInTasks, "--batch 50")},
}

var workRatios = []scriptRatio{
	{figures.Figure{ID: "compute", What: "speed of one computation, beside a local one", Bound: figures.AtLeast, Target: 0.95}, computation, "holdfast run -- " + computation},
	{figures.Figure{ID: "compute-max-cpus", What: "the same with --max-cpus 2", Bound: figures.AtLeast, Target: 0.95}, computation, "holdfast run --max-cpus 2 -- " + computation},
	{figures.Figure{ID: "unchanged", What: "time of 20 tasks with a large unchanged input, beside none", Bound: figures.AtMost, Target: 1.5}, fmt.Sprintf(twentyTasks, "--input large"), fmt.Sprintf(twentyTasks, "")},
	{figures.Figure{ID: "unchanged-hashed", What: "the same without remembered digests"}, "HOLDFAST_NO_DIGEST_CACHE=1 " + fmt.Sprintf(twentyTasks, "--input large"), fmt.Sprintf(twentyTasks, "")},
}

func runWork(ctx context.Context, b *bench) error {
	return b.compareScripts(ctx, workSetup, workRatios)
}

func runSmallFiles(ctx context.Context, b *bench) error {
	return b.compareScripts(ctx, smallFilesSetup, smallFilesRatios)
}

func (b *bench) smallFiles() int {
	if b.quick {
		return 20
	}
	return 500
}

// timeScript runs a shell script as a cluster's admin, and returns its seconds.
func (b *bench) timeScript(ctx context.Context, c *cluster.Cluster, script string) (float64, error) {
	const prelude = `export XDG_CACHE_HOME="$PWD"; holdfast() { "$0" "$@"; }; `
	binary, err := filepath.Abs(b.binary)
	if err != nil {
		return 0, err
	}
	sizes := "LOOPS=2000000 LARGE=300M"
	if b.quick {
		sizes = "LOOPS=20000 LARGE=8M"
	}
	begun := time.Now()
	_, err = program(ctx, "env", "-C", folder(c), "HOLDFAST_TOKEN="+c.AdminToken, "HOLDFAST_ADDR="+c.Nodes[0].Addr, "HOLDFAST_CA_PIN="+c.CAPin,
		"sh", "-ec", fmt.Sprintf("%s%s ITEMS=%d\n%s", prelude, sizes, b.smallFiles(), script), binary)
	return time.Since(begun).Seconds(), err
}

func (b *bench) compareScripts(ctx context.Context, setup string, ratios []scriptRatio) (err error) {
	c, err := b.start(ctx, true, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop(c, folder(c))) }()
	seconds := func(script string) (float64, error) { return b.timeScript(ctx, c, script) }
	if _, err := seconds(raiseFileRate + setup); err != nil {
		return err
	}
	for _, r := range ratios {
		r.figure.Unit = "x"
		r.figure.Stat = figures.Median
		b.set.Define(r.figure)
		for range b.repeat {
			dividend, err := seconds(r.dividend)
			if err != nil {
				return err
			}
			divisor, err := seconds(r.divisor)
			if err != nil {
				return err
			}
			b.say("%s: %.3f s / %.3f s", r.figure.ID, dividend, divisor)
			if err := b.set.Add(r.figure.ID, dividend/divisor); err != nil {
				return err
			}
		}
	}
	return nil
}
