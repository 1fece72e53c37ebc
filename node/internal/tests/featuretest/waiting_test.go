package featuretest

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/node"
	"holdfast/node/nodetest"
)

// waitCase is one cause of waiting. Its work can run only on its own worker.
type waitCase struct {
	*egressRig
	c       *client.Client // in a namespace of its own
	name    string
	spec    client.TaskSpec
	subject string
	script  string   // of the task and the job; by default it does nothing
	job     string   // its ID, once it has been submitted
	tasks   []string // the job's task, and the other

	// begin runs once the work has been submitted, and end once all of it has said why it waits.
	// Without an end, the work is cancelled.
	begin, end func()
	// These are what a task and a workspace are refused with, instead of waiting.
	noTask, noWorkspace string
	// These leave out the kinds of work that the cause cannot affect.
	onlyJob, onlyTasks bool
	// spoils means that the wait follows a failed or lost attempt.
	spoils bool
	// onNode means that the work waits on its node, for longer than the test takes.
	onNode bool
	// vary changes spec before each use.
	vary func()
}

func (w *waitCase) startWorker(t *testing.T, more ...func(*node.Config)) *nodetest.Node {
	return nodetest.StartWorker(t, w.Node, append(more, w.configure, w.label)...)
}

func (w *waitCase) label(c *node.Config) { c.Labels = map[string]string{"cause": w.name} }

// occupy starts the worker with a task that runs until end.
func (w *waitCase) occupy(t *testing.T, blocker client.TaskSpec, worker ...func(*node.Config)) {
	w.startWorker(t, worker...)
	blocker.Command = []string{"sleep", "600"}
	id := accessMust(w.c.Submit(t.Context(), blocker))(t).ID
	nodetest.Eventually(t, func() error {
		if accessMust(w.c.Get(t.Context(), id))(t).Live == nil {
			return errors.New("the blocker does not run")
		}
		return nil
	})
	w.end = func() { accessMust(w.c.Cancel(t.Context(), id))(t) }
}

// awaitOutput returns once every task has written something.
func (w *waitCase) awaitOutput(t *testing.T) {
	for _, id := range w.tasks {
		output := accessMust(w.c.Output(t.Context(), id, client.OutputOptions{Follow: true}))(t)
		accessMust(output.Read(make([]byte, 1)))(t)
		output.Close()
	}
}

// serveInput gives the work an input from a URL, whose host fails while down is set.
func (w *waitCase) serveInput(t *testing.T, size int64) (host string, down *atomic.Bool) {
	down = new(atomic.Bool)
	zeros := accessMust(os.Open("/dev/zero"))(t)
	t.Cleanup(func() { zeros.Close() })
	host = w.serve(t, "https", func(resp http.ResponseWriter, r *http.Request) {
		if down.Load() {
			resp.WriteHeader(http.StatusBadGateway)
			return
		}
		http.ServeContent(resp, r, "in", time.Unix(1e9, 0), io.NewSectionReader(zeros, 0, size))
	})
	w.spec.Inputs = []client.Input{{URL: "https://" + host + "/in"}}
	return host, down
}

var waitCauses = map[string]func(*testing.T, *waitCase){
	client.WaitNoNode: func(t *testing.T, w *waitCase) {
		w.end = func() { w.startWorker(t) }
	},
	client.WaitPool: func(t *testing.T, w *waitCase) {
		blobSetting(t, w.Node, "workers.pools", []map[string]any{{"name": "spot", "labels": map[string]string{"cause": w.name}}})
		w.subject = "spot"
		w.end = func() { nodetest.StartEphemeralWorker(t, w.Node, w.label) }
	},
	client.WaitCapacity: func(t *testing.T, w *waitCase) {
		whole := w.spec
		whole.Resources.MemoryBytes = 512 << 20 // a workspace does not wait for CPUs
		w.occupy(t, whole, func(c *node.Config) { c.MemoryBytes = 512 << 20 })
	},
	client.WaitQuota: func(t *testing.T, w *waitCase) {
		accessMust(w.Admin.SetQuota(t.Context(), w.name, client.Quota{CPUMillis: 1000}))(t)
		whole := w.spec
		whole.Resources.CPUMillis = 1000
		w.occupy(t, whole)
		w.subject = w.name
	},
	client.WaitHeld: func(t *testing.T, w *waitCase) {
		w.onlyJob = true
		w.begin = func() {
			accessMust(w.c.UpdateJob(t.Context(), w.job, client.JobUpdate{Held: new(true)}))(t)
			w.startWorker(t)
		}
		w.end = func() { accessMust(w.c.UpdateJob(t.Context(), w.job, client.JobUpdate{Held: new(false)}))(t) }
	},
	client.WaitRetry: func(t *testing.T, w *waitCase) {
		w.onlyTasks, w.spoils = true, true
		w.script = "exit 1"
		w.spec.Retry = client.Retry{Limit: 1, Backoff: client.Duration(time.Hour)}
		w.startWorker(t)
	},
	client.WaitVolume: func(t *testing.T, w *waitCase) {
		accessMust(w.c.CreateVolume(t.Context(), client.VolumeRequest{Name: "data", LimitBytes: 64 << 20}))(t)
		w.spec.Volumes = []client.VolumeMount{{Name: "data", Target: "/data", Mode: "rw"}}
		w.occupy(t, w.spec)
		w.subject = "data"
		w.noTask, w.noWorkspace = "one writer at a time", "one writer at a time"
	},
	client.WaitURL: func(t *testing.T, w *waitCase) {
		host, down := w.serveInput(t, 100)
		w.subject = host
		w.begin = func() {
			down.Store(true)
			w.startWorker(t)
		}
		w.end = func() { down.Store(false) }
	},
	client.WaitDisk: func(t *testing.T, w *waitCase) {
		var disk unix.Statfs_t
		secretOK(t, unix.Statfs(os.TempDir(), &disk))
		size := int64(disk.Blocks) * disk.Bsize
		blobSetting(t, w.Node, "storage.max_disk", fmt.Sprintf("%dGiB", size>>30+1))
		w.serveInput(t, size)
		w.begin = func() { w.startWorker(t) }
		w.noWorkspace = "request more with --disk"
	},
	client.WaitRegistry: func(t *testing.T, w *waitCase) {
		r := startPrivateRegistry(t, w.Node, "old")
		secretSet(t, w.c, "login", "me:old")
		w.spec.Image, w.spec.ImageSecret = "app:1", "login"
		w.subject = "app:1"
		w.begin = func() {
			r.password.Store(new("new"))
			w.startWorker(t)
		}
		w.end = func() { secretSet(t, w.c, "login", "me:new") }
	},
	client.WaitStorage: func(t *testing.T, w *waitCase) {
		s3 := newS3Mock(t, "access", "")
		useBucket(t, w.Node, "storage.s3", s3.config())
		w.onNode = true
		w.vary = func() { // of several attempts that need one chunk, only the first asks for it
			in, _ := blobUpload(t, w.c, []byte(rand.Text()))
			w.spec.Inputs = []client.Input{{Name: "in", Blob: in.Digest}}
		}
		w.begin = func() {
			s3.gone.Store(true)
			w.startWorker(t)
		}
		w.end = func() { s3.gone.Store(false) }
	},
	client.WaitMount: func(t *testing.T, w *waitCase) {
		parent := accessMust(os.MkdirTemp("", "hf"))(t)
		t.Cleanup(func() { _ = os.RemoveAll(parent) })
		w.subject = filepath.Join(parent, "share")
		secretOK(t, errors.Join(os.Chmod(parent, 0o755), os.Mkdir(w.subject, 0o755)))
		w.spec.Mounts = []client.Mount{{Source: w.subject, Target: "/share"}}
		w.begin = func() {
			w.end = hangDirectory(t, w.subject)
			w.startWorker(t, func(c *node.Config) { c.Sandbox.Paths = []string{parent} })
		}
	},
}

// hangDirectory mounts a FUSE file system that nobody serves, over one that works.
func hangDirectory(t *testing.T, dir string) (end func()) {
	device, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	if err != nil && os.Getenv("CI") != "true" {
		t.Skip("a share that hangs needs /dev/fuse")
	}
	secretOK(t, err)
	secretOK(t, unix.Mount("share", dir, "tmpfs", 0, "mode=755"))
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	end = sync.OnceFunc(func() {
		_ = unix.Unmount(dir, unix.MNT_DETACH)
		_ = device.Close()
	})
	t.Cleanup(end)
	secretOK(t, unix.Mount("hung", dir, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0,allow_other", device.Fd())))
	return end
}

func TestEveryCauseOfWaiting(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	checkWaitCauses(t, waitCauses)
}

// These causes take a lease, or several seconds, to show.
func TestSlowCausesOfWaiting(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	checkWaitCauses(t, map[string]func(*testing.T, *waitCase){
		client.WaitNodeLost: func(t *testing.T, w *waitCase) {
			w.onNode, w.spoils = true, true
			// What ends on SIGTERM could be reported while the worker stops, and would be queued again.
			w.script = `trap '' TERM; echo ready; [ $HOLDFAST_ATTEMPT != 1 ] || sleep 600`
			w.spec.LostAfter = client.Duration(time.Hour)
			worker := w.startWorker(t)
			w.begin = func() {
				w.awaitOutput(t)
				workspaceExpect(t, w.c, "dev", "trap '' TERM; sleep 600 >/dev/null 2>&1 &", "")
				worker.Stop(t)
			}
			w.end = func() { worker.Restart(t) }
		},
		client.WaitFetching: func(t *testing.T, w *waitCase) {
			var slow atomic.Bool
			resumed := make(chan struct{})
			host := w.serve(t, "https", func(resp http.ResponseWriter, r *http.Request) {
				if slow.Load() {
					select {
					case <-resumed:
					case <-r.Context().Done():
					}
				}
				http.ServeContent(resp, r, "in", time.Unix(1e9, 0), strings.NewReader("content"))
			})
			w.onNode = true
			w.vary = func() { w.spec.Inputs = []client.Input{{URL: "https://" + host + "/" + rand.Text()}} }
			w.begin = func() {
				slow.Store(true)
				w.startWorker(t)
			}
			w.end = func() { close(resumed) }
		},
	})
}

func checkWaitCauses(t *testing.T, causes map[string]func(*testing.T, *waitCase)) {
	shared := newEgressRig(t)
	for code, arrange := range causes {
		t.Run(code, func(t *testing.T) {
			t.Parallel()
			w := &waitCase{egressRig: shared, name: strings.ReplaceAll(code, "_", "-")}
			if code == client.WaitStorage { // a bucket's outage would affect the others
				w.egressRig = newEgressRig(t)
			}
			accessMust(w.Admin.CreateNamespace(t.Context(), client.NamespaceRequest{Name: w.name}))(t)
			w.c = accessMust(client.New(client.Config{Addrs: []string{w.Addr()}, Token: w.AdminToken, CAPin: w.CAPin, Namespace: w.name}))(t)
			t.Cleanup(w.c.Close)
			w.spec = client.TaskSpec{
				Resources:   client.Resources{CPUMillis: 200, MemoryBytes: 64 << 20},
				Constraints: []client.Constraint{{Key: "cause", Op: "in", Values: []string{w.name}}},
			}
			arrange(t, w)
			w.check(t, code)
		})
	}
}

// check follows a task, a job and a workspace into a wait, and out of it.
func (w *waitCase) check(t *testing.T, code string) {
	ctx := t.Context()
	running := func(command ...string) client.TaskSpec {
		if w.vary != nil {
			w.vary()
		}
		spec := w.spec
		spec.Command = command
		return spec
	}
	accepted := func(err error, refusal string) bool {
		if (refusal == "") != (err == nil) || !strings.Contains(fmt.Sprint(err), refusal) {
			t.Fatalf("got %v, want the refusal %q", err, refusal)
		}
		return err == nil
	}
	script := cmp.Or(w.script, ":")
	job := accessMust(w.c.SubmitJob(ctx, client.JobSpec{Steps: []client.StepSpec{{TaskSpec: running("sh", "-c", script)}}}))(t)
	tasks := make([]string, 1)
	nodetest.Eventually(t, func() error {
		tasks[0] = accessMust(w.c.Job(ctx, job.ID))(t).Steps[0].Task
		if tasks[0] == "" {
			return errors.New("the job has no task")
		}
		return nil
	})
	if !w.onlyJob {
		task, err := w.c.Submit(ctx, running("sh", "-c", script))
		if accepted(err, w.noTask) {
			tasks = append(tasks, task.ID)
		}
	}
	hasWorkspace := false
	if !w.onlyJob && !w.onlyTasks {
		_, err := w.c.CreateWorkspace(ctx, client.WorkspaceRequest{Name: "dev", Spec: new(running())})
		hasWorkspace = accepted(err, w.noWorkspace)
	}
	w.job, w.tasks = job.ID, tasks
	if w.begin != nil {
		w.begin()
	}

	says := func(kind string, queued bool, why *client.WaitReason, text string) error {
		if queued == w.onNode || !why.Is(code) || !strings.HasSuffix(why.Subject, w.subject) || text == "" || text != why.Text {
			return fmt.Errorf("the %s: queued is %t, and it waits for %#v (%q)", kind, queued, why, text)
		}
		return nil
	}
	for _, id := range tasks {
		nodetest.Eventually(t, func() error {
			now := accessMust(w.c.Get(ctx, id))(t)
			return says("task", now.State == "queued", now.WaitingFor, now.Waiting)
		})
	}
	nodetest.Eventually(t, func() error {
		step := accessMust(w.c.Job(ctx, job.ID))(t).Steps[0]
		return says("job", step.Tasks.Running == 0, step.WaitingFor, step.Reason)
	})
	if hasWorkspace {
		nodetest.Eventually(t, func() error {
			now := accessMust(w.c.Workspace(ctx, "dev"))(t)
			return says("workspace", now.State == "queued", now.WaitingFor, now.Waiting)
		})
	}
	counted := regexp.MustCompile(`holdfast_cluster_queued_tasks{reason="` + code + `"} [1-9]`)
	nodetest.Eventually(t, func() error {
		if _, metrics := w.Do(t, "GET", "/metrics", w.AdminToken, ""); counted.MatchString(metrics) == w.onNode {
			return fmt.Errorf("want %s in the metrics: %t", counted, !w.onNode)
		}
		return nil
	})

	want := "succeeded"
	if w.end != nil {
		w.end()
	} else {
		want = "cancelled"
		accessMust(w.c.Cancel(ctx, tasks[1]))(t)
		accessMust(w.c.CancelJob(ctx, job.ID))(t)
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for _, id := range tasks {
		if ended := accessMust(w.c.Wait(ctx, id))(t); ended.State != want || !w.spoils && ended.Lost+ended.Failures > 0 {
			t.Errorf("task %s is %s after %d lost and %d failed attempts: %+v", id, ended.State, ended.Lost, ended.Failures, ended.Result)
		}
	}
	if hasWorkspace {
		nodetest.Eventually(t, func() error {
			if now := accessMust(w.c.Workspace(ctx, "dev"))(t); now.Phase != "running" || now.WaitingFor != nil {
				return fmt.Errorf("the workspace is %s, and waits for %#v", now.Phase, now.WaitingFor)
			}
			return nil
		})
	}
}
