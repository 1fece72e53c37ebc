//go:build interop

//interop:apt python3

package e2e

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"holdfast/chaos/cluster"
	"holdfast/client"
)

const scaledWorkers = 8

// scaledWorker is a process that the example autoscaler has reported.
type scaledWorker struct {
	id       string
	pid      int
	signal   syscall.Signal // that the test has sent
	ended    bool
	exitCode int
}

// autoscaler runs the example, and follows its output.
type autoscaler struct {
	mu      sync.Mutex
	workers []scaledWorker
}

func startAutoscaler(t *testing.T, server *cluster.Node, tokenFile string) *autoscaler {
	dir := scratch(t)
	loginOK(t, os.Symlink(program, filepath.Join(dir, "holdfast")))
	log, err := os.Create(filepath.Join(dir, "workers.log"))
	loginOK(t, err)
	cmd := exec.Command("python3", "../../docs/examples/autoscaler/autoscale.py", tokenFile, "--idle-exit=8s", fmt.Sprint("--max-workers=", scaledWorkers))
	cmd.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "HOME="+dir, "TMPDIR="+dir,
		"HOLDFAST_SOCKET="+filepath.Join(server.Dir, "holdfast.sock"), "HOLDFAST_SANDBOX_PATHS=/", "HOLDFAST_DRAIN=500ms", calm)
	cmd.Stderr = log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	out, err := cmd.StdoutPipe()
	loginOK(t, err)
	loginOK(t, cmd.Start())
	a := new(autoscaler)
	var reading sync.WaitGroup
	reading.Go(func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			a.note(lines.Text())
		}
	})
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) // the workers too
		reading.Wait()
		_ = cmd.Wait()
		_ = log.Close()
		reviewLogs(t, log.Name())
	})
	return a
}

func (a *autoscaler) note(line string) {
	var what, id string
	var number int
	_, _ = fmt.Sscan(line, &what, &id, &number)
	a.mu.Lock()
	defer a.mu.Unlock()
	if what == "started" {
		a.workers = append(a.workers, scaledWorker{id: id, pid: number})
	} else if i := slices.IndexFunc(a.workers, func(w scaledWorker) bool { return w.id == id }); i >= 0 {
		a.workers[i].ended = true
		a.workers[i].exitCode = number
	}
}

func (a *autoscaler) seen() []scaledWorker {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.workers)
}

// awaitBusy returns the workers that run a task and have had no signal, oldest first, once there are enough.
func (a *autoscaler) awaitBusy(t *testing.T, ctx context.Context, cl *client.Client, enough int) (busy []int) {
	until(t, ctx, "busy workers", func(ctx context.Context) error {
		list, err := cl.Nodes(ctx)
		if err != nil {
			return err
		}
		busy = nil
		for i, w := range a.seen() {
			if w.signal == 0 && slices.ContainsFunc(list.Nodes, func(n client.Node) bool { return n.ID == w.id && n.Running > 0 }) {
				busy = append(busy, i)
			}
		}
		if len(busy) < enough {
			return fmt.Errorf("%d of %d", len(busy), enough)
		}
		return nil
	})
	return busy
}

func (a *autoscaler) signal(t *testing.T, worker int, signal syscall.Signal) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.workers[worker].signal = signal
	loginOK(t, syscall.Kill(a.workers[worker].pid, signal))
}

// The example autoscaler takes an array from no workers to eight and back. Meanwhile half of its
// workers are killed, most others get their notice, and the CA is replaced.
// AUTOSCALER_WORKERS sets how many come and go.
func TestInteropAutoscaler(t *testing.T) {
	t.Parallel()
	total, err := strconv.Atoi(cmp.Or(os.Getenv("AUTOSCALER_WORKERS"), "24"))
	if err != nil || total < 2*scaledWorkers {
		t.Fatalf("AUTOSCALER_WORKERS must be a number from %d", 2*scaledWorkers)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute+time.Duration(total)*5*time.Second)
	defer cancel()
	c := start(t, ctx, cluster.Options{Sockets: true, Env: []string{calm, "HOLDFAST_CPU_MILLIS=-1"}})
	cl := dial(t, c)
	for name, value := range map[string]any{
		"workers.pools":        []map[string]any{{"name": "spot", "labels": map[string]string{"pool": "spot"}}},
		"workers.remove_after": "15s",
	} {
		_, err := cl.SetSetting(ctx, name, value)
		loginOK(t, err)
	}
	tokenFile := filepath.Join(scratch(t), "join.token")
	replaceToken := func() {
		token, err := cl.CreateToken(ctx, client.TokenRequest{Role: "worker", Ephemeral: true})
		loginOK(t, err)
		loginOK(t, os.WriteFile(tokenFile+".new", []byte(token.Secret), 0o600))
		loginOK(t, os.Rename(tokenFile+".new", tokenFile))
	}
	noProblems := func(ctx context.Context) error {
		status, err := cl.Cluster(ctx)
		if err == nil && len(status.Problems) > 0 {
			err = fmt.Errorf("problems: %+v", status.Problems)
		}
		return err
	}
	replaceToken()

	// The last tasks wait at a gate, so that the work outlasts the comings and goings.
	size, gate := 4*total, newLedger(t)
	spec := shell("square", fmt.Sprintf(`i=$HOLDFAST_ARRAY_INDEX; sleep 0.5
		[ $i -lt %d ] || until [ -e /gate/open ]; do sleep 0.5; done; echo $((i * i))`, size-2*scaledWorkers))
	spec.Resources.CPUMillis = 1000
	spec.Mounts = []client.Mount{{Source: gate.dir, Target: "/gate"}}
	job, err := cl.SubmitJob(ctx, client.JobSpec{Steps: []client.StepSpec{{TaskSpec: spec, Array: fmt.Sprintf("0-%d", size-1)}}})
	loginOK(t, err)
	demand, err := cl.Demand(ctx)
	loginOK(t, err)
	if g := demand.Groups[0]; g.Pool != "spot" || g.Waiting.CPUMillis != int64(size)*1000 {
		t.Errorf("demand: %+v", demand)
	}
	until(t, ctx, "an empty pool to be no problem", noProblems)

	scaler := startAutoscaler(t, c.Nodes[0], tokenFile)
	scaler.awaitBusy(t, ctx, cl, scaledWorkers)
	began, signals, retiredAt := time.Now(), total-scaledWorkers, 0
	_, err = cl.RotateCA(ctx)
	loginOK(t, err)
	// Each phase of the rotation can wait for the lease of a killed worker, which may outlast the planned signals.
	rotating := func() bool { return retiredAt == 0 && time.Since(began) < time.Minute }
	for i := 0; i < signals || rotating(); i++ {
		signal := syscall.SIGTERM
		if kills := total / 2; i < signals && (i+1)*kills/signals > i*kills/signals {
			signal = syscall.SIGKILL
		}
		// With half of the pool at work, the array advances too.
		scaler.signal(t, scaler.awaitBusy(t, ctx, cl, scaledWorkers/2)[0], signal)
		if retiredAt == 0 {
			if _, err := cl.RetireCA(ctx); err == nil {
				retiredAt = i + 1
				replaceToken() // a join token pins the CA
			}
		}
	}
	if retiredAt == 0 {
		status, _ := cl.CA(ctx)
		t.Errorf("the rotation did not complete while workers came and went: %+v", status)
	}
	scaler.awaitBusy(t, ctx, cl, scaledWorkers)
	loginOK(t, os.WriteFile(gate.dir+"/open", nil, 0o644))

	_, err = cl.WaitJob(ctx, job.ID, nil)
	loginOK(t, err)
	until(t, ctx, "the pool to be empty", func(ctx context.Context) error {
		list, err := cl.Nodes(ctx)
		if running := slices.ContainsFunc(scaler.seen(), func(w scaledWorker) bool { return !w.ended }); err == nil && (running || len(list.Nodes) != len(c.Nodes)) {
			err = fmt.Errorf("%d nodes are listed; some workers run: %t", len(list.Nodes), running)
		}
		return err
	})
	loginOK(t, noProblems(ctx))
	results := 0
	for task, err := range cl.JobLogs(ctx, job.ID, "square") {
		loginOK(t, err)
		if want := fmt.Sprintln(*task.Index * *task.Index); task.State != "succeeded" || task.Stdout == nil || *task.Stdout != want {
			t.Errorf("index %d: %+v", *task.Index, task)
		}
		results++
	}
	killed, workers := 0, scaler.seen()
	for _, w := range workers {
		if w.signal == syscall.SIGKILL {
			killed++
		} else if w.exitCode != 0 {
			t.Errorf("a worker failed: %+v", w)
		}
	}
	if results != size || len(workers) < total || killed != total/2 {
		t.Errorf("want %d results, and %d workers of which half are killed", size, total)
	}
	t.Logf("%d results; %d workers in %v, %d killed; the old CA was retired after %d had gone", results, len(workers), time.Since(began).Round(time.Second), killed, retiredAt)
}
