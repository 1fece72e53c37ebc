package featuretest

import (
	"crypto/md5"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/internal/bucket/buckettest"
	"holdfast/node/nodetest"
)

// labBucket serves the bucket "lab" to one access key, and counts the bytes that it is asked for.
type labBucket struct {
	host    string
	objects buckettest.Bucket

	mu        sync.Mutex
	accessKey string
	throttled int            // so many listings are refused
	reads     map[string]int // of first ranges, by key
}

func newLabBucket(t *testing.T, r *egressRig, objects map[string]string) *labBucket {
	b := &labBucket{accessKey: "access", objects: buckettest.Bucket{Name: "lab", SecretKey: "secret"}, reads: map[string]int{}}
	for key, content := range objects {
		b.objects.Put(key, []byte(content))
	}
	b.host = r.serve(t, "https", b.ServeHTTP)
	b.setKey(t, r.Admin, "access")
	return b
}

func (b *labBucket) setKey(t *testing.T, c *client.Client, accessKey string) {
	t.Helper()
	_, err := c.SetSecret(t.Context(), "s3.lab", client.SecretValue{Value: accessKey + ":secret", S3Endpoint: "https://" + b.host})
	secretOK(t, err)
}

func (b *labBucket) change(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

func (b *labBucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !buckettest.SignedBy(r, b.accessKey) {
		buckettest.Refuse(http.StatusForbidden, "InvalidAccessKeyId")(w, r)
		return
	}
	if buckettest.IsListing(r) && b.throttled > 0 {
		b.throttled--
		buckettest.Refuse(http.StatusServiceUnavailable, "SlowDown")(w, r)
		return
	}
	if key, _ := b.objects.Key(r); strings.HasPrefix(r.Header.Get("Range"), "bytes=0-") {
		b.reads[key]++
	}
	b.objects.ServeHTTP(w, r)
}

func readingURLs(script string, urls ...string) client.TaskSpec {
	spec := client.TaskSpec{Command: []string{"sh", "-ec", script}, Resources: client.Resources{MemoryBytes: 16 << 20}}
	for _, url := range urls {
		spec.Inputs = append(spec.Inputs, client.Input{URL: url})
	}
	return spec
}

func TestURLInputs(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	r := newEgressRig(t)
	c, ctx := r.Admin, t.Context()
	worker := nodetest.StartWorker(t, r.Node, r.configure, sweepOften)
	b := newLabBucket(t, r, map[string]string{
		"ref.bin": strings.Repeat("r", 9<<20), "small": "s", "index/": "", "index/a b+c": "a", "index/d/empty": "", "index/d/e": "e",
		"reads/1.fq": "one", "reads/2.fq": "two", "reads/notes": "", "both/a": "", "both/a/b": "", "up/../x": "", "moving": "old", "late": "late",
	})
	b.change(func() { b.throttled = 4 }) // more than the S3 library tries
	refuses := func(t *testing.T, c *client.Client, spec client.TaskSpec, want string) {
		t.Helper()
		if _, err := c.Submit(ctx, spec); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", spec.Inputs, err, want)
		}
	}
	// held submits a job that starts only when release is called.
	held := func(t *testing.T, spec client.TaskSpec) (release func() (task string)) {
		gate, err := c.Submit(ctx, client.TaskSpec{Command: []string{"true"}, Constraints: []client.Constraint{{Key: "none", Op: "exists"}}})
		secretOK(t, err)
		j, err := c.SubmitJob(ctx, client.JobSpec{Steps: []client.StepSpec{{TaskSpec: spec, AfterAny: []string{gate.ID}}}})
		secretOK(t, err)
		return func() string {
			_, err := c.Cancel(ctx, gate.ID)
			secretOK(t, err)
			nodetest.Eventually(t, func() (err error) {
				if j, err = c.Job(ctx, j.ID); err == nil && j.Steps[0].Task == "" {
					err = fmt.Errorf("the job is %s", j.State)
				}
				return err
			})
			return j.Steps[0].Task
		}
	}

	t.Run("an array downloads each object once", func(t *testing.T) {
		step := client.StepSpec{EachObject: "s3://lab/reads/*.fq:in", TaskSpec: readingURLs(
			`test -f index/d/empty; echo $HOLDFAST_ARRAY_LINE $(cat in small index/a* index/d/e) $(wc -c <ref.bin); echo >>small`,
			"s3://lab/ref.bin", "s3://lab/small", "s3://lab/index/")}
		step.Constraints = nodetest.OnWorkers()
		j, err := c.SubmitJob(ctx, client.JobSpec{Steps: []client.StepSpec{step}})
		secretOK(t, err)
		awaitInputJob(t, c, j.ID)
		got := ""
		for task, err := range c.JobTasks(ctx, j.ID) {
			secretOK(t, err)
			got += stdoutOfTask(t, c, task.ID)
		}
		if want := "s3://lab/reads/1.fq onesae 9437184\ns3://lab/reads/2.fq twosae 9437184\n"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		b.change(func() {
			if len(b.reads) != 6 || slices.Max(slices.Collect(maps.Values(b.reads))) != 1 {
				t.Errorf("the downloads were %v", b.reads)
			}
		})
		nodetest.Eventually(t, func() error {
			list, err := c.Events(ctx, client.EventQuery{Types: []string{"secret.used"}, Target: "default/s3.lab"})
			if err != nil {
				return err
			}
			uses := fmt.Sprint(list.Events)
			if strings.Count(uses, "bucket for a submission") != 1 || !strings.Contains(uses, "bucket for task t") {
				return fmt.Errorf("the uses of the key are %s", uses)
			}
			return nil
		})
	})

	t.Run("too many files are not blamed on their size", func(t *testing.T) {
		for i := range 2100 {
			b.objects.Put(fmt.Sprint("many/", i), nil)
		}
		for _, spec := range []client.TaskSpec{readingURLs("true", "s3://lab/many/"), readingURLs("seq 2100 | xargs touch", "s3://lab/small")} {
			if task := runToEnd(t, c, spec); task.State != "failed" || !strings.Contains(task.Result.Message, "files and directories, however small") {
				t.Errorf("%s: %+v", task.State, task.Result)
			}
		}
	})

	t.Run("refused at submission", func(t *testing.T) {
		for url, want := range map[string]string{
			"s3://lab/absent": "no such object", "s3://lab/none/": "no object matches", "s3://other/a": "secret set s3.other",
			"s3://lab/both/": "both an object and a directory", "s3://lab/up/": "cannot be a file's path",
			"https://" + b.host + "/lab/small": "403 Forbidden", "s3://lab/reads/*.fq": "use --each-input",
		} {
			refuses(t, c, readingURLs("true", url), want)
		}
		refuses(t, c, client.TaskSpec{Command: []string{"true"}, Inputs: []client.Input{{URL: "s3://lab/small", Version: `"0"`}}}, "has changed")
		refuses(t, c, client.TaskSpec{Command: []string{"true"}, UseSecrets: []client.SecretRef{{Name: "s3.lab"}}}, "cannot be read")
		refuses(t, c, client.TaskSpec{Command: []string{"true"}, Credentials: map[string]string{"K": "s3.lab"}}, "no host-bound secret")
	})

	t.Run("the policy decides on every host", func(t *testing.T) {
		mirror := r.serve(t, "https", func(w http.ResponseWriter, r *http.Request) {
			http.ServeContent(w, r, "", time.Unix(1e9, 0), strings.NewReader("mirrored"))
		})
		front := r.serve(t, "https", http.RedirectHandler("https://"+mirror+"/x", http.StatusFound).ServeHTTP)
		submitter := r.Client(t, r.Token(t, "submitter"))
		spec, policy := readingURLs("cat f small", "https://"+front+"/f", "s3://lab/small"), ""
		for _, host := range []string{front, mirror, b.host} {
			some := spec
			if host != b.host {
				some.Inputs = spec.Inputs[:1]
			}
			refuses(t, submitter, some, "an input reads from "+host)
			policy += fmt.Sprintf("permit (principal, action == Action::\"connect\", resource in Host::%q);\n", host)
			_, err := c.ReplacePolicy(ctx, policy)
			secretOK(t, err)
		}
		if task := runToEnd(t, submitter, spec); task.Result.Tail != "mirroreds" {
			t.Errorf("%+v", task.Result)
		}
	})

	t.Run("a change fails the task, until a retry names the URL", func(t *testing.T) {
		release := held(t, readingURLs("cat moving small", "s3://lab/moving", "s3://lab/small"))
		b.objects.Put("moving", []byte("new"))
		task, err := c.Wait(ctx, release())
		secretOK(t, err)
		if task.State != "failed" || !strings.Contains(task.Result.Message, `"s3://lab/moving": it has changed`) {
			t.Errorf("%s: %+v", task.State, task.Result)
		}
		jobs, err := c.Jobs(ctx, client.JobFilter{Limit: 1})
		secretOK(t, err)
		_, err = c.RerunJob(ctx, jobs.Jobs[0].ID, client.JobRerun{All: true, Inputs: []client.Input{{URL: "s3://lab/moving"}}})
		secretOK(t, err)
		awaitInputJob(t, c, jobs.Jobs[0].ID)
	})

	t.Run("an expired key makes the task wait in the queue", func(t *testing.T) {
		release := held(t, readingURLs("cat late", "s3://lab/late"))
		b.change(func() { b.accessKey = "renewed" })
		id := release()
		nodetest.Eventually(t, func() error {
			task, err := c.Get(ctx, id)
			if err == nil && (task.State != "queued" || !strings.Contains(task.Waiting, `check the key in secret "s3.lab"`)) {
				err = fmt.Errorf("the task is %s: %q", task.State, task.Waiting)
			}
			return err
		})
		b.setKey(t, c, "renewed")
		if task, err := c.Wait(ctx, id); err != nil || task.State != "succeeded" || task.Result.Tail != "late" {
			t.Errorf("%+v, %v", task, err)
		}
	})

	t.Run("a retry uses the key of the job's namespace", func(t *testing.T) {
		other := tenantIn(t, r.Node, "other")
		b.setKey(t, other, "renewed")
		spec := readingURLs("true", "s3://lab/small")
		j := resultsJob(t, other, client.StepSpec{TaskSpec: spec}, "succeeded")
		b.setKey(t, other, "wrong")
		_, err := c.RerunJob(ctx, j.ID, client.JobRerun{All: true, Inputs: spec.Inputs})
		if err == nil || !strings.Contains(err.Error(), "the bucket refuses it") {
			t.Errorf("a retry from the default namespace: %v", err)
		}
	})

	t.Run("a namesake cannot read a deleted namespace's copy", func(t *testing.T) {
		b.objects.Put("private", []byte("private"))
		spec := readingURLs("cat private", "s3://lab/private")
		spec.Constraints = nodetest.OnWorkers()
		before := len(inputLayers(worker))
		first := tenantIn(t, r.Node, "team")
		b.setKey(t, first, "renewed")
		spec.Inputs[0].Version = fmt.Sprintf(`"%x"`, md5.Sum([]byte("private")))
		if task := runToEnd(t, first, spec); task.Result.Tail != "private" || len(inputLayers(worker)) <= before {
			t.Fatalf("%+v, with the layers %v", task.Result, inputLayers(worker))
		}
		secretOK(t, first.DeleteSecret(ctx, "s3.lab"))
		secretOK(t, c.DeleteNamespace(ctx, "team"))
		namesake := tenantIn(t, r.Node, "team")
		b.setKey(t, namesake, "wrong")
		refuses(t, namesake, spec, "the bucket refuses it")
		nodetest.Eventually(t, func() error {
			if left := inputLayers(worker); len(left) != before {
				return fmt.Errorf("the worker has %v, want %d layers", left, before)
			}
			return nil
		})
	})

	t.Run("a deleted key closes the cached copy", func(t *testing.T) {
		spec := readingURLs("cat small", "s3://lab/small")
		spec.Constraints = nodetest.OnWorkers()
		release := held(t, spec)
		secretOK(t, c.DeleteSecret(ctx, "s3.lab"))
		if task, err := c.Wait(ctx, release()); err != nil || !strings.Contains(task.Result.Message, `secret "s3.lab" has been deleted`) {
			t.Errorf("%+v, %v", task, err)
		}
	})
}
