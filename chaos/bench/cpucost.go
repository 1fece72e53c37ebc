package main

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"holdfast/chaos/bench/figures"
	"holdfast/chaos/cluster"
	"holdfast/chaos/fault/wire"
	"holdfast/chaos/proc"
	"holdfast/client"
)

const (
	// cpuCostInside is the value of -netns for the process that measures the suite.
	cpuCostInside = "cpu-cost"
	// cpuCostRounds is the most that -repeat gives, because each round stores a gigabyte.
	cpuCostRounds = 3

	// The ports are in the suite's own network namespace, or in a workspace's.
	tlsAddr       = "127.0.0.1:8443"
	workspacePort = "8080"

	// randomBytes prints so many bytes, several times as fast as /dev/urandom.
	randomBytes = `openssl enc -aes-128-ctr -K $(openssl rand -hex 16) -iv 0 </dev/zero 2>/dev/null | head -c %d`
)

func runCPUCost(ctx context.Context, b *bench) error {
	return b.inChild(ctx, cpuCostInside, cpuCostInside, func(cmd *exec.Cmd) error {
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
		return nil
	})
}

// cpuTime is what the whole machine, and this process with its descendants, have used.
type cpuTime struct{ machine, own time.Duration }

func (a cpuTime) minus(b cpuTime) cpuTime { return cpuTime{a.machine - b.machine, a.own - b.own} }

func readCPUTime() (cpuTime, error) {
	tree, err := proc.Tree(os.Getpid())
	if err != nil {
		return cpuTime{}, err
	}
	machine, err := proc.Host()
	return cpuTime{machine, tree.CPU + tree.ChildrenCPU}, err
}

// cpuCostBench has a server and a worker-only node, whose label "role" says which is which.
type cpuCostBench struct {
	*workspaceBench
	dir   string // has "file", which nginx serves
	bytes int64
}

var cpuCostRows = []struct {
	id, what string
	target   float64 // 0: none
}{
	{"input", "CPU time of an input to a task on a server, beside TLS", 2.5},
	{"input-worker", "what a worker-only node adds to that", 2.5},
	{"forward", "a download through workspace forward, from a server", 2.5},
	{"forward-worker", "the same from a worker-only node", 2.5},
	{"output-worker", "an output from a worker-only node to the client", 0},
}

// measureCPUCost is the process that runCPUCost starts.
func (b *bench) measureCPUCost(ctx context.Context) (err error) {
	for _, row := range cpuCostRows {
		f := figures.Figure{ID: "cpu-cost/" + row.id, What: row.what, Unit: "x", Stat: figures.Median}
		if row.target > 0 {
			f.Bound = figures.AtMost
			f.Target = row.target
		}
		b.set.Define(f, figures.Figure{ID: f.ID + "/own", What: "- counting only the suite's processes", Unit: "x", Stat: figures.Median})
	}
	b.set.Define(figures.Figure{ID: "cpu-cost/tls", What: "CPU time of curl and nginx over TLS", Unit: "s/GB", Stat: figures.Median})
	if b.binary, err = filepath.Abs(b.binary); err != nil { // the CLI runs in another directory
		return err
	}
	if err := wire.LoopbackUp(); err != nil {
		return err
	}
	if _, err := program(ctx, "ip", "link", "set", "lo", "mtu", "1500"); err != nil {
		return err
	}
	c, err := b.start(ctx, true, func(o *cluster.Options) {
		o.Nodes = 1
		o.Wrap = func(i int, cmd *exec.Cmd) {
			cmd.Env = append(cmd.Env, "HOLDFAST_LABELS=role="+[]string{"server", "worker"}[i])
		}
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop(c, folder(c))) }()
	ctx, cancel := context.WithTimeout(ctx, 15*time.Minute)
	defer cancel()
	if _, err := c.GrowWorker(ctx); err != nil {
		return err
	}
	cl, err := c.Client(c.Nodes[0])
	if err != nil {
		return err
	}
	defer cl.Close()
	t := &cpuCostBench{workspaceBench: &workspaceBench{b, c, cl}, dir: folder(c), bytes: 256 << 20}
	if b.quick {
		t.bytes /= 8
	}
	return t.measure(ctx)
}

func (t *cpuCostBench) measure(ctx context.Context) error {
	nginx, err := t.startTLS(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = nginx.Kill() }()                 // it has nothing to save
	for _, role := range []string{"server", "worker"} { // a node's first task costs more
		if err := t.run(ctx, role, "--", "true"); err != nil {
			return err
		}
	}
	for range min(t.repeat, cpuCostRounds) {
		if err := t.round(ctx); err != nil {
			return err
		}
	}
	return nil
}

// round measures TLS after each row, and compares the rows with its mean.
func (t *cpuCostBench) round(ctx context.Context) error {
	var costs []cpuTime
	var tls cpuTime
	for i, row := range []struct {
		measure func(context.Context, string) (cpuTime, error)
		role    string
	}{{t.input, "server"}, {t.input, "worker"}, {t.forward, "server"}, {t.forward, "worker"}, {t.output, "worker"}} {
		ours, err := row.measure(ctx, row.role)
		if err != nil {
			return fmt.Errorf("%s: %w", cpuCostRows[i].id, err)
		}
		theirs, err := t.download(ctx, "--cacert", filepath.Join(t.dir, "tls.pem"), "https://"+tlsAddr+"/file")
		if err != nil {
			return err
		}
		t.say("%s: %v of the machine and %v of its own; TLS: %v and %v", cpuCostRows[i].id, ours.machine, ours.own, theirs.machine, theirs.own)
		costs = append(costs, ours)
		tls.machine += theirs.machine / time.Duration(len(cpuCostRows))
		tls.own += theirs.own / time.Duration(len(cpuCostRows))
	}
	costs[1] = costs[1].minus(costs[0])
	err := t.set.Add("cpu-cost/tls", tls.machine.Seconds()*1e9/float64(t.bytes))
	for i, row := range cpuCostRows {
		err = errors.Join(err,
			t.set.Add("cpu-cost/"+row.id, costs[i].machine.Seconds()/tls.machine.Seconds()),
			t.set.Add("cpu-cost/"+row.id+"/own", costs[i].own.Seconds()/tls.own.Seconds()))
	}
	return err
}

// cost leaves out the writing of what earlier steps have left in the page cache.
func (t *cpuCostBench) cost(ctx context.Context, work func() error) (cpuTime, error) {
	if err := shellIn(ctx, t.dir, "sync -f ."); err != nil {
		return cpuTime{}, err
	}
	before, err := readCPUTime()
	if err != nil {
		return cpuTime{}, err
	}
	if err := work(); err != nil {
		return cpuTime{}, err
	}
	after, err := readCPUTime()
	return after.minus(before), err
}

// run runs a task through the CLI.
func (t *cpuCostBench) run(ctx context.Context, role string, args ...string) error {
	cmd := t.command(ctx, append([]string{"run", "--constraint", "role=" + role, "--cpus", "1", "--memory", "1GiB"}, args...)...)
	cmd.Dir = t.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("holdfast run %q: %w\n%s", args, err, out)
	}
	return nil
}

func (t *cpuCostBench) input(ctx context.Context, role string) (cpuTime, error) {
	if err := shellIn(ctx, t.dir, fmt.Sprintf(randomBytes+" >file", t.bytes)); err != nil {
		return cpuTime{}, err
	}
	check := fmt.Sprintf("test $(stat -c %%s file) = %d", t.bytes)
	return t.cost(ctx, func() error { return t.run(ctx, role, "--input", "file", "--", "sh", "-c", check) })
}

// output subtracts the cost of a task that writes the same file and does not declare it.
func (t *cpuCostBench) output(ctx context.Context, role string) (cpuTime, error) {
	write := fmt.Sprintf(randomBytes+" >fetched", t.bytes)
	writing, err := t.cost(ctx, func() error { return t.run(ctx, role, "--optional-output", "none", "--", "sh", "-c", write) })
	if err != nil {
		return cpuTime{}, err
	}
	all, err := t.cost(ctx, func() error { return t.run(ctx, role, "--output", "fetched", "--", "sh", "-c", write) })
	if err != nil {
		return cpuTime{}, err
	}
	return all.minus(writing), t.removeFetched()
}

// removeFetched fails unless the file is complete.
func (t *cpuCostBench) removeFetched() error {
	fetched := filepath.Join(t.dir, "fetched")
	info, err := os.Stat(fetched)
	if err != nil {
		return err
	}
	if info.Size() != t.bytes {
		return fmt.Errorf("got %d of %d bytes", info.Size(), t.bytes)
	}
	return os.Remove(fetched)
}

func (t *cpuCostBench) download(ctx context.Context, args ...string) (cpuTime, error) {
	cost, err := t.cost(ctx, func() error { return curl(ctx, append(args, "-o", filepath.Join(t.dir, "fetched"))...) })
	if err != nil {
		return cpuTime{}, err
	}
	return cost, t.removeFetched()
}

func curl(ctx context.Context, args ...string) error {
	_, err := program(ctx, "curl", append([]string{"-sSf", "--noproxy", "*"}, args...)...)
	return err
}

// forward serves the file from /dev/shm, which no save reads.
func (t *cpuCostBench) forward(ctx context.Context, role string) (_ cpuTime, err error) {
	const name, dir = "web", "/dev/shm"
	spec := &client.TaskSpec{
		Constraints: []client.Constraint{{Key: "role", Op: "in", Values: []string{role}}},
		Resources:   client.Resources{CPUMillis: 1000, MemoryBytes: 1 << 30},
	}
	if err := t.launch(ctx, name, spec); err != nil {
		return cpuTime{}, err
	}
	defer func() { err = errors.Join(err, t.client.DeleteWorkspace(ctx, name)) }()
	prepare := fmt.Sprintf(`cd %s; `+randomBytes+` >file; echo "$0" >nginx.conf`, dir, t.bytes)
	if err := t.exec(ctx, name, "sh", "-ec", prepare, nginxConfig(dir, "listen 127.0.0.1:"+workspacePort+";")); err != nil {
		return cpuTime{}, err
	}
	if _, err := t.client.StartProcess(ctx, name, client.ProcessRequest{Command: nginxCommand(dir)}); err != nil {
		return cpuTime{}, err
	}
	forwarder, err := proc.Start(t.command(ctx, "workspace", "forward", name, workspacePort))
	if err != nil {
		return cpuTime{}, err
	}
	defer func() { _ = forwarder.Kill() }() // it has nothing to save
	url := "http://127.0.0.1:" + workspacePort + "/file"
	if err := awaitServer(ctx, url); err != nil {
		return cpuTime{}, fmt.Errorf("%w\n%s", err, forwarder.Output())
	}
	return t.download(ctx, url)
}

func awaitServer(ctx context.Context, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	return cluster.Until(ctx, "nginx to respond", func(ctx context.Context) error { return curl(ctx, append(args, "--head")...) })
}

func nginxCommand(dir string) []string {
	return []string{"/usr/sbin/nginx", "-e", "stderr", "-c", dir + "/nginx.conf"}
}

// nginxConfig serves a directory from one process, which writes nowhere else.
func nginxConfig(dir, listen string) string {
	return strings.ReplaceAll(`daemon off; master_process off; pid DIR/nginx.pid; events {}
http {
	access_log off; sendfile on;
	client_body_temp_path DIR/temp; proxy_temp_path DIR/temp; fastcgi_temp_path DIR/temp; uwsgi_temp_path DIR/temp; scgi_temp_path DIR/temp;
	server { root DIR; `+listen+` }
}`, "DIR", dir)
}

func (t *cpuCostBench) startTLS(ctx context.Context) (*proc.Process, error) {
	example := httptest.NewTLSServer(http.NotFoundHandler()) // for its certificate
	example.Close()
	key, err := x509.MarshalPKCS8PrivateKey(example.TLS.Certificates[0].PrivateKey)
	if err != nil {
		return nil, err
	}
	both := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: example.Certificate().Raw})
	both = append(both, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	config := nginxConfig(t.dir, "listen "+tlsAddr+" ssl; ssl_certificate tls.pem; ssl_certificate_key tls.pem;")
	certificate := filepath.Join(t.dir, "tls.pem")
	err = errors.Join(os.WriteFile(certificate, both, 0o600), os.WriteFile(filepath.Join(t.dir, "nginx.conf"), []byte(config), 0o600))
	if err != nil {
		return nil, err
	}
	command := nginxCommand(t.dir)
	nginx, err := proc.Start(exec.Command(command[0], command[1:]...))
	if err != nil {
		return nil, err
	}
	if err := awaitServer(ctx, "--cacert", certificate, "https://"+tlsAddr+"/nginx.conf"); err != nil {
		return nil, errors.Join(fmt.Errorf("%w\n%s", err, nginx.Output()), nginx.Kill())
	}
	return nginx, nil
}
