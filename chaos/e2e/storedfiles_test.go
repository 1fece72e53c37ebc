package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"holdfast/chaos/cluster"
	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/internal/bucket/buckettest"
)

// guards P2 P6
func TestFilesOutlastTheirWorker(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	for name, signal := range map[string]syscall.Signal{"stopped": syscall.SIGTERM, "killed": syscall.SIGKILL} {
		t.Run(name, func(t *testing.T) { checkStoredFiles(t, signal) })
	}
}

func checkStoredFiles(t *testing.T, signal syscall.Signal) {
	t.Parallel()
	needRoot(t)
	ctx, shared := bounded(t), newLedger(t).dir
	bucket := &buckettest.Bucket{Name: "lab"}
	service := httptest.NewServer(bucket)
	t.Cleanup(service.Close)
	c := start(t, ctx, cluster.Options{Nodes: 1, Env: []string{
		"HOLDFAST_CPU_MILLIS=8000", "HOLDFAST_SANDBOX_EGRESS_ALLOW=127.0.0.1/32", "HOLDFAST_SANDBOX_ACCOUNT_HOMES=" + shared + ":rw",
		fmt.Sprint("HOLDFAST_SANDBOX_ACCOUNT_UIDS=", owner), fmt.Sprint("HOLDFAST_SANDBOX_ACCOUNT_GIDS=", owner),
	}})
	server := c.Nodes[0]
	worker, err := c.GrowWorker(ctx)
	if err != nil {
		t.Fatal(err)
	}
	token, err := c.AddSubmitter(ctx, "ada", client.HostAccount{Name: "ada", UID: owner, GID: owner, Home: shared})
	if err != nil {
		t.Fatal(err)
	}
	admin, ada := cliUser{t, ctx, program, scratch(t)}, cliUser{t, ctx, program, shared}
	admin.login(c)
	ada.write("token", token)
	ada.run("config set prod --token-file token --addr", server.Addr, "--ca-pin", c.CAPin)
	admin.run("nodes cordon", server.ID)
	admin.run("volume create data")
	admin.run("settings set slurm.partitions", "[{name: batch, memory_per_cpu: 64MiB}]")
	admin.feed("access:secret", "secret set s3.lab --s3-endpoint", service.URL)

	script := func(name, then string) string {
		return fmt.Sprintf("echo %[1]s >>%[2]s/runs; until [ -e %[2]s/go ]; do sleep 0.05; done; %[3]s", name, shared, then)
	}
	run := func(name, flags, then string) string {
		return admin.run("run --detach --memory 64MiB --cpu-millis 100 "+flags, "--mount", shared+":"+shared+":rw", "--", "sh", "-c", script(name, then))
	}
	const write = "seq 100000; echo a secret$((1+1)) >out"
	tasks := map[string]string{
		"output":  run("output", "--output out", write),
		"failure": run("failure", "--output out", write+"; exit 3"),
		"volume":  run("volume", "--output out --volume data:/data:rw", write+"; echo changed >/data/file"),
		"bucket":  run("bucket", "--output out --output-to s3://lab/results/", write),
	}
	const gangRuns = 4 // the members of two gangs
	tasks["gang"] = run("gang", "--gang 2 --output out", `test $HOLDFAST_RANK = 0 || { echo other >out; exit; }; `+write)
	plainGang := run("plain-gang", "--gang 2", "echo $HOLDFAST_RANK")
	commands := len(tasks) + gangRuns // one gang is among the tasks, and the Slurm job is not
	job := ada.run("slurm sbatch --parsable -o /dev/null --wrap", script("slurm", "srun sh -c 'exit 4'; true"))
	runs := func() int {
		text, _ := os.ReadFile(filepath.Join(shared, "runs")) // missing before the first
		return bytes.Count(text, []byte("\n"))
	}
	await := func(what string, holds func() bool) {
		t.Helper()
		until(t, ctx, what, func(context.Context) error {
			if !holds() {
				return errors.New("not yet")
			}
			return nil
		})
	}
	await("all commands to start", func() bool { return runs() == commands })
	kill(t, server)
	ada.write("go", "")
	await("all results to be stored", func() bool { return storedResults(worker.Log()) == commands })
	if err := worker.Signal(signal); err != nil {
		t.Fatal(err)
	}
	ended(t, ctx, worker)
	parts := func() []string {
		names, _ := filepath.Glob(filepath.Join(worker.Dir, "result*", "*")) // the pattern is valid
		return names
	}
	for _, name := range parts() {
		if content, err := os.ReadFile(name); err != nil || bytes.Contains(content, []byte("secret2")) {
			t.Errorf("%s is in clear, or %v", name, err)
		}
	}

	restart(t, ctx, c, server, worker)
	cl := dial(t, c, server)
	for name, id := range tasks {
		state := map[bool]string{false: "succeeded", true: "failed"}[name == "failure"]
		if task := wait(t, ctx, cl, id, state); task.Attempt != 1 {
			t.Errorf("%s: %s", name, describe(task))
		}
		admin.run("files", id, "--to", name)
		out, err := os.ReadFile(filepath.Join(admin.home, name, "out"))
		if logs := admin.run("logs", id); string(out) != "a secret2\n" || strings.Count(logs, "\n") != 99999 {
			t.Errorf("%s: the output is %q, %v, and the log has %d bytes", name, out, err, len(logs))
		}
	}
	if other, err := os.ReadFile(filepath.Join(admin.home, "gang", "member-1", "out")); string(other) != "other\n" {
		t.Errorf("the output of member 1 is %q, %v", other, err)
	}
	if task := wait(t, ctx, cl, plainGang, "succeeded"); task.Attempt != 1 || admin.run("logs", plainGang) != "0\n1" {
		t.Errorf("the gang without outputs: %s", describe(task))
	}
	if object, _ := bucket.Get("results/out"); string(object) != "a secret2\n" {
		t.Errorf("the bucket has %v", bucket.Keys(""))
	}
	admin.run("volume cp data:file .")
	if file, err := os.ReadFile(filepath.Join(admin.home, "file")); string(file) != "changed\n" {
		t.Errorf("the volume has %q, %v", file, err)
	}
	if record := ada.run("slurm sacct -XnP -o State,DerivedExitCode -j", job); record != "COMPLETED|4:0" {
		t.Errorf("the Slurm job is %s", record)
	}
	await("the stored files to go", func() bool { return len(parts()) == 0 })
	if runs() != commands {
		t.Errorf("%d commands have run", runs())
	}
}

// storedResults counts those that a worker's log names.
func storedResults(log string) (count int) {
	for line := range strings.Lines(log) {
		if _, tasks, found := strings.Cut(line, "stored the results that no leader has taken"); found {
			count += strings.Count(tasks, ",") + 1
		}
	}
	return count
}
