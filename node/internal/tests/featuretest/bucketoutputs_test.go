package featuretest

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/internal/bucket/buckettest"
	"holdfast/node"
	"holdfast/node/nodetest"
)

// resultsBucket serves the bucket "lab". The key "reader" may not write, and parts wait for keys with "held" in them.
type resultsBucket struct {
	buckettest.Bucket
	host    string
	holding atomic.Bool
}

func newResultsBucket(t *testing.T, r *egressRig) *resultsBucket {
	b := &resultsBucket{Bucket: buckettest.Bucket{Name: "lab", Strict: true, SecretKey: "secret"}}
	b.holding.Store(true)
	b.host = r.serve(t, "https", func(w http.ResponseWriter, req *http.Request) {
		switch {
		case buckettest.SignedBy(req, "reader") && buckettest.IsUploadStep(req):
			buckettest.Refuse(http.StatusForbidden, "AccessDenied")(w, req)
		case b.holding.Load() && buckettest.IsPart(req) && strings.Contains(req.URL.Path, "held"):
			buckettest.Refuse(http.StatusBadGateway, "Away")(w, req)
		default:
			b.ServeHTTP(w, req)
		}
	})
	return b
}

func (b *resultsBucket) setKey(t *testing.T, c *client.Client, name, value string) {
	t.Helper()
	accessMust(c.SetSecret(t.Context(), name, client.SecretValue{Value: value, S3Endpoint: "https://" + b.host}))(t)
}

func (b *resultsBucket) expect(t *testing.T, key, want string) {
	t.Helper()
	if got, found := b.Get(key); !found || string(got) != want {
		t.Errorf("%s has %.40q, want %q; the bucket has %q", key, got, want, b.Keys(""))
	}
}

func writingTo(url, script string, outputs ...string) client.TaskSpec {
	return client.TaskSpec{
		Command: []string{"sh", "-ec", script}, Outputs: outputs, OutputTo: url,
		Resources: client.Resources{CPUMillis: 100, MemoryBytes: 32 << 20}, Constraints: nodetest.OnWorkers(),
	}
}

// awaitStoring returns a task once its outputs wait for something.
func awaitStoring(t *testing.T, c *client.Client, spec client.TaskSpec, cause string) *client.Task {
	t.Helper()
	spec.LostAfter = client.Duration(time.Hour) // which is also how long any outputs are kept
	id := accessMust(c.Submit(t.Context(), spec))(t).ID
	var task *client.Task
	nodetest.Eventually(t, func() error {
		task = accessMust(c.Get(t.Context(), id))(t)
		if !task.WaitingFor.Is(client.WaitStoring) || !strings.Contains(task.Waiting, cause) {
			return fmt.Errorf("the task is %s: %q, %+v", task.State, task.Waiting, task.Result)
		}
		return nil
	})
	return task
}

func TestOutputsInABucket(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	r := newEgressAuthority(t)
	r.Node = nodetest.Start(t, 1, r.configure, func(c *node.Config) { c.FinishedKept = 6 })[0]
	c, ctx := r.Admin, t.Context()
	blobSetting(t, r.Node, "rate_limit.files", 0)
	worker := nodetest.StartWorker(t, r.Node, r.configure)
	b := newResultsBucket(t, r)
	b.setKey(t, c, "s3.lab", "access:secret")
	succeeds := func(t *testing.T, c *client.Client, spec client.TaskSpec) *client.Task {
		t.Helper()
		task := runToEnd(t, c, spec)
		if task.State != "succeeded" {
			t.Fatalf("%s: %+v", task.State, task.Result)
		}
		return task
	}
	reading := func(task *client.Task, script string) client.TaskSpec {
		spec := writingTo("", script)
		spec.Inputs = []client.Input{{Task: task.ID}}
		return spec
	}

	var first *client.Task
	t.Run("later tasks and downloads get the tree, until it changes", func(t *testing.T) {
		first = succeeds(t, c, writingTo("s3://lab/one", `cd d; echo 'echo ran' >run; chmod 755 run; mkdir hollow; ln -s hollow link; touch -d @1000000000 run`, "d/"))
		b.expect(t, "one/d/run", "echo ran\n")
		if got := succeeds(t, c, reading(first, "test -d d/link/; stat -c %Y d/run; d/run")).Result.Tail; got != "1000000000\nran\n" {
			t.Errorf("the later task printed %q", got)
		}
		if got := accessMust(os.ReadFile(filepath.Join(downloadOutputs(t, c, first.ID), "d/run")))(t); string(got) != "echo ran\n" {
			t.Errorf("downloaded %q", got)
		}
		archive := accessMust(c.Outputs(ctx, first.ID))(t)[first.ID]
		if _, lines := r.Do(t, http.MethodGet, "/v1/blobs/"+archive.Digest+"/entries", r.AdminToken, ""); !strings.Contains(lines, `"entry":4,"name":"d/run"`) {
			t.Errorf("the entries are %s", lines)
		}
		if _, content := r.Do(t, http.MethodGet, "/v1/blobs/"+archive.Digest+"?entry=4", r.AdminToken, ""); content != "echo ran\n" {
			t.Errorf("the entry has %q", content)
		}
		archive.Namespace, archive.Ticket = "", ""
		if _, err := tenantIn(t, r.Node, "other").OpenBlob(ctx, archive); !client.IsNotFound(err) {
			t.Errorf("another namespace: %v", err)
		}

		for key, size := range map[string]int{"small": 10, "shared": 5 << 20} { // a node keeps its copy of a large input
			task := succeeds(t, c, writingTo("s3://lab/"+key, fmt.Sprintf("head -c %d /dev/zero >f", size), "f"))
			succeeds(t, c, reading(task, fmt.Sprintf("test $(wc -c <f) = %d", size)))
			b.Put(key+"/f", make([]byte, size))
			if later := runToEnd(t, c, reading(task, "true")); later.State != "failed" || !strings.Contains(later.Result.Message, "changed or deleted since task "+task.ID) {
				t.Errorf("%s: %s, %+v", key, later.State, later.Result)
			}
			if _, err := c.OpenBlob(ctx, accessMust(c.Outputs(ctx, task.ID))(t)[task.ID]); err == nil || !strings.Contains(err.Error(), key+`/f" has been changed`) {
				t.Errorf("%s: %v", key, err)
			}
		}
	})

	t.Run("a keyed job is reused unless its objects have changed", func(t *testing.T) {
		count := client.StepSpec{TaskSpec: writingTo("s3://lab/job/", "echo $HOLDFAST_ARRAY_LINE >out", "out"), Lines: []string{"a", "b c"}, Key: client.Key{"name"}, Batch: 2}
		gather := client.StepSpec{TaskSpec: writingTo("s3://lab/job/", "cat count/*/out >out", "out"), InputsFrom: []string{"count"}}
		count.Name, gather.Name = "count", "gather"
		run := func(reuse string, wantReused int) string {
			j := accessMust(c.SubmitJob(ctx, client.JobSpec{Steps: []client.StepSpec{count, gather}, Reuse: reuse}))(t)
			awaitInputJob(t, c, j.ID)
			if j.Tasks.Reused != wantReused || j.Steps[0].OutputTo != "s3://lab/job/" {
				t.Errorf("%+v, want %d reused", j, wantReused)
			}
			b.expect(t, "job/b_c/out", "b c\n")
			b.expect(t, "job/out", "a\nb c\n")
			return j.ID
		}
		second := run(run("", 0), 3)
		b.Remove("job/b_c/out")
		third := run(second, 1)

		gather.OutputTo = "s3://lab/elsewhere/"
		preview := accessMust(c.PreviewJob(ctx, client.JobSpec{Steps: []client.StepSpec{count, gather}, Reuse: third}))(t)
		if text := fmt.Sprint(preview.Steps); preview.Steps[0].Reused != 2 || !strings.Contains(text, "another place") {
			t.Errorf("with another prefix: %s", text)
		}
		twin := count
		twin.Name = "twin"
		if _, err := c.SubmitJob(ctx, client.JobSpec{Steps: []client.StepSpec{count, twin}}); err == nil || !strings.Contains(err.Error(), "would both write") {
			t.Errorf("two steps with the same objects: %v", err)
		}
		before := b.Keys("job/")
		secretOK(t, c.DeleteJob(ctx, third))
		accessMust(c.PruneStorage(ctx, 1<<50))(t)
		if after := b.Keys("job/"); !slices.Equal(before, after) {
			t.Errorf("deleting the job has left %q of %q", after, before)
		}
	})

	t.Run("a step leaves the result of another alone", func(t *testing.T) {
		step := func(name, url string, needs ...string) client.StepSpec {
			s := client.StepSpec{TaskSpec: writingTo(url, "printf "+name+" >results/summary.txt", "results/"), Needs: needs}
			s.Name = name
			return s
		}
		reader := step("reader", "", "b")
		reader.InputsFrom = []string{"a"}
		id := accessMust(c.SubmitJob(ctx, client.JobSpec{Steps: []client.StepSpec{step("a", "s3://lab/steps/"), step("b", "s3://lab/steps/", "a"), reader}}))(t).ID
		nodetest.Eventually(t, func() error {
			if got := fmt.Sprintf("%+v", accessMust(c.Job(ctx, id))(t).Steps[1]); !strings.Contains(got, `is a result of step "a", which step "reader" has yet to read`) {
				return errors.New(got)
			}
			return nil
		})
		b.expect(t, "steps/results/summary.txt", "a")
		accessMust(c.RerunJob(ctx, id, client.JobRerun{Step: "b", All: true, Overwrite: true}))(t)
		accessMust(c.WaitJob(ctx, id, nil))(t) // the reader fails
		b.expect(t, "steps/results/summary.txt", "b")

		succeeds(t, c, writingTo("s3://lab/fewer/", "touch 1 2", "*"))
		mcpContains(t, succeeds(t, c, writingTo("s3://lab/fewer/", "touch 1", "*")).Result.Message, `in the bucket: "1"`, `does not list: "2"`)
	})

	t.Run("a second batch says what it replaces and what it leaves", func(t *testing.T) {
		batch := func(files map[string]string) (warnings, message string) {
			align := client.StepSpec{TaskSpec: writingTo("", "echo $HOLDFAST_ROW_FILE >bam", "bam"), Key: client.Key{"sample"}}
			for sample, file := range files {
				align.Items = append(align.Items, client.Item{Line: sample + "," + file, Values: map[string]string{"SAMPLE": sample, "FILE": file}})
			}
			sort := client.StepSpec{TaskSpec: writingTo("s3://lab/batches/", "true", "bam"), Key: align.Key, AfterEach: []string{"align"}, InputsFrom: []string{"align"}}
			align.Name, sort.Name = "align", "sort"
			j := accessMust(c.SubmitJob(ctx, client.JobSpec{Steps: []client.StepSpec{align, sort}}))(t)
			awaitInputJob(t, c, j.ID)
			for task, err := range c.JobOutputs(ctx, j.ID, "sort") {
				secretOK(t, err)
				message += accessMust(c.Get(ctx, task.ID))(t).Result.Message
			}
			return strings.Join(j.Warnings, "\n"), message
		}
		batch(map[string]string{"S1": "a", "S2": "b"})
		warnings, message := batch(map[string]string{"S1": "a"})
		mcpContains(t, warnings, `which stay: "S2/"`)
		if strings.Contains(message, "replaced") {
			t.Errorf("the same row again: %s", message)
		}
		_, message = batch(map[string]string{"S1": "other"})
		mcpContains(t, message, `replaced other results in the bucket: "bam"`)
	})

	t.Run("the archive keeps the manifest", func(t *testing.T) {
		resultsAwaitListed(t, c, 6)
		succeeds(t, c, reading(first, "d/run"))
	})

	t.Run("a schedule follows its URLs", func(t *testing.T) {
		b.Put("inbox/a", []byte("a"))
		step := client.StepSpec{TaskSpec: writingTo("s3://lab/ticks/", `cat inbox/* "$HOLDFAST_ARRAY_INPUT" >out`, "out"), EachObject: "s3://lab/inbox/*"}
		step.Inputs = []client.Input{{URL: "s3://lab/inbox/"}}
		job := client.JobSpec{Steps: []client.StepSpec{step}}
		rules := client.ScheduleRules{Cron: "@every 8760h", TimeZone: "Asia/Tokyo"}
		pinned := accessMust(c.CreateSchedule(ctx, client.ScheduleSpec{Name: "inbox", ScheduleRules: rules, Job: job, PinURLs: true}))(t)
		if s := accessMust(c.UpdateSchedule(ctx, "inbox", client.ScheduleChange{Job: &job}))(t); s.PinsURLs || !s.FollowURLs {
			t.Errorf("by default: %+v", s)
		}
		job.Steps[0].OutputTo += "{date}/{time}/"
		follows := accessMust(c.UpdateSchedule(ctx, "inbox", client.ScheduleChange{Job: &job, FollowURLs: true}))(t)
		if !pinned.PinsURLs || pinned.FollowURLs || follows.PinsURLs || !follows.FollowURLs {
			t.Errorf("%+v, and then %+v", pinned, follows)
		}
		accessMust(c.PruneStorage(ctx, 1))(t) // the schedule keeps its job
		b.Put("inbox/b", []byte("b"))
		accessMust(c.UpdateSchedule(ctx, "inbox", client.ScheduleChange{Cron: "@every 1s"}))(t)
		nodetest.Eventually(t, func() error {
			if s := accessMust(c.Schedule(ctx, "inbox"))(t); s.LastJob == "" {
				return fmt.Errorf("%+v", s)
			}
			return nil
		})
		id := accessMust(c.PauseSchedule(ctx, "inbox"))(t).LastJob
		awaitInputJob(t, c, id)
		tick := accessMust(c.Job(ctx, id))(t).ScheduledAt.In(accessMust(time.LoadLocation(rules.TimeZone))(t))
		b.expect(t, "ticks/"+tick.Format("2006-01-02/150405")+"/2/out", "abb")

		b.Remove("inbox/")
		_, err := c.RunSchedule(ctx, "inbox")
		mcpContains(t, fmt.Sprint(err), "no object matches")
	})

	t.Run("refused at submission", func(t *testing.T) {
		b.setKey(t, c, "s3.absent", "access:secret")
		b.setKey(t, c, "s3.public", "anonymous")
		refuses := func(c *client.Client, spec client.TaskSpec, want string) {
			t.Helper()
			if _, err := c.Submit(ctx, spec); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %q", spec.OutputTo, err, want)
			}
		}
		for url, want := range map[string]string{"s3://absent/": "does not exist", "s3://public/": "anonymous", "s3://other/": "secret set s3.other", "out/": "must look like"} {
			refuses(c, writingTo(url, "true", "out"), want)
		}
		refuses(c, writingTo("s3://lab/", "true"), "needs outputs")
		refuses(c, writingTo("", "true", "s3://lab/out"), "is a URL")
		readOnly := tenantIn(t, r.Node, "readers")
		b.setKey(t, readOnly, "s3.lab", "reader:secret")

		submitter, spec := r.Client(t, r.Token(t, "submitter")), writingTo("s3://lab/team/a/", "touch out", "out")
		connect := fmt.Sprintf(`permit (principal, action, resource in Host::%q);`, b.host)
		upload := `permit (principal, action == Action::"upload", resource in Prefix::"s3://lab/team/");`
		for rules, want := range map[string]string{connect: `Action::"upload"`, upload: "the outputs go to " + b.host} {
			accessMust(c.ReplacePolicy(ctx, rules))(t)
			refuses(submitter, spec, want)
		}
		accessMust(c.ReplacePolicy(ctx, connect+upload+`permit (principal in Tenant::"team", action == Action::"upload", resource);`))(t)
		refuses(readOnly, spec, "status 403")
		succeeds(t, submitter, spec)
	})

	t.Run("a prefix that must not be read", func(t *testing.T) {
		private := succeeds(t, c, writingTo("s3://lab/r/private/", "echo hidden >f", "f"))
		beside := succeeds(t, c, writingTo("s3://lab/r/", "echo open >f", "f"))
		each := func(pattern string) client.JobSpec {
			return client.JobSpec{Steps: []client.StepSpec{{TaskSpec: writingTo("", "true"), EachObject: pattern}}}
		}
		accessMust(c.CreateSchedule(ctx, client.ScheduleSpec{Name: "before", ScheduleRules: client.ScheduleRules{Cron: "@every 8760h"}, Job: each("s3://lab/r/*/f"), PinURLs: true}))(t)
		rules := accessMust(c.Policy(ctx))(t).Text
		accessMust(c.ReplacePolicy(ctx, rules+`forbid (principal in Role::"submitter", action == Action::"read", resource in Prefix::"s3://lab/r/private/");`))(t)
		for _, url := range []string{"s3://lab/r/private/f", "s3://lab/r/private/absent", `s3://lab/r/private\f`, "s3://lab/r/", "s3://lab"} {
			spec := readingURLs("true", url)
			spec.Inputs[0].Name = "in"
			_, err := c.Submit(ctx, spec)
			mcpContains(t, fmt.Sprint(err), "policy forbids")
		}
		for _, pattern := range []string{"r/private/*", "r/*/f", "r/*/", "r/**", "r/{private,x}/f"} {
			_, err := c.PreviewJob(ctx, each("s3://lab/"+pattern))
			mcpContains(t, fmt.Sprint(err), "policy forbids")
		}
		_, err := c.OpenBlob(ctx, accessMust(c.Outputs(ctx, private.ID))(t)[private.ID])
		mcpContains(t, fmt.Sprint(err), "policy forbids")
		mcpContains(t, runToEnd(t, c, reading(private, "cat f")).Result.Message, "policy forbids")
		if j := accessMust(c.WaitJob(ctx, accessMust(c.RunSchedule(ctx, "before"))(t).ID, nil))(t); j.State != "failed" {
			t.Errorf("the job of an earlier schedule has %s", j.State)
		}

		accessMust(c.PreviewJob(ctx, each("s3://lab/r/*")))(t)
		succeeds(t, c, readingURLs("cat f", "s3://lab/r/f"))
		succeeds(t, c, reading(beside, "cat f"))
	})

	t.Run("a bucket that demands encryption", func(t *testing.T) {
		vault := &buckettest.Bucket{Name: "vault", Strict: true, SecretKey: "secret", Region: "eu-west-2", Encryption: "aws:kms"}
		spec := writingTo("s3://vault/", "touch f", "f")
		diagnose := func(key client.SecretValue) string {
			key.Value = "access:secret"
			accessMust(c.SetSecret(ctx, "s3.vault", key))(t)
			return fmt.Sprint(accessMust(c.CheckBucket(ctx, spec.OutputTo))(t))
		}
		mcpContains(t, diagnose(client.SecretValue{S3Endpoint: "https://" + r.serve(t, "https", vault.ServeHTTP)}), "region eu-west-2")
		for _, spec := range []client.TaskSpec{spec, readingURLs("true", "s3://vault/f")} {
			_, err := c.Submit(ctx, spec)
			mcpContains(t, fmt.Sprint(err), "region eu-west-2")
		}
		mcpContains(t, diagnose(client.SecretValue{S3Region: "eu-west-2"}), "configure the encryption")
		for _, key := range []client.SecretValue{{S3Encryption: "aws:kms"}, {}} { // a new version inherits it
			if report := diagnose(key); strings.Contains(report, "failed") {
				t.Error(report)
			}
		}
		succeeds(t, c, spec)
		_, err := r.Client(t, r.Token(t, "submitter")).CheckBucket(ctx, "s3://lab/another/")
		mcpContains(t, fmt.Sprint(err), `Action::"upload"`)
	})

	t.Run("what does not reach the bucket stays in the cluster", func(t *testing.T) {
		for script, want := range map[string]string{"exit 3": "", `touch "$(printf 'd/\377')"`: "not UTF-8"} {
			task := runToEnd(t, c, writingTo("s3://lab/failed/", "echo partial >d/f; "+script, "d/"))
			if task.State != "failed" || !strings.Contains(task.Result.Message, want) || len(b.Keys("failed/")) > 0 {
				t.Errorf("%s: %+v, with %q", task.State, task.Result, b.Keys("failed/"))
			}
			blobExpectOutput(t, c, task.ID, []byte("partial"))
		}
		resumes := writingTo("s3://lab/resumed/", "echo $HOLDFAST_ATTEMPT >>f; test $HOLDFAST_ATTEMPT = 2", "f")
		resumes.Resume, resumes.Retry = true, client.Retry{Limit: 1, Backoff: 1e6}
		succeeds(t, c, resumes)
		b.expect(t, "resumed/f", "1\n2\n")
	})

	team := tenantIn(t, r.Node, "team")
	b.setKey(t, team, "s3.lab", "access:secret")
	t.Run("a full quota does not matter", func(t *testing.T) {
		blobSetting(t, r.Node, "storage.quotas", map[string]string{"team": "1B"})
		succeeds(t, team, writingTo("s3://lab/quota/", "seq 100000 >f", "f"))
	})

	t.Run("a store without space makes the task wait", func(t *testing.T) {
		blobSetting(t, r.Node, "storage.quotas", map[string]string{})
		blobUpload(t, team, blobData(1, 17<<20)) // more than a manifest may exceed the quota by
		blobSetting(t, r.Node, "storage.quotas", map[string]string{"team": "1B"})
		task := awaitStoring(t, team, writingTo("s3://lab/full/", "touch f", "f"), "cannot store their manifest")
		blobSetting(t, r.Node, "storage.quotas", map[string]string{})
		// The first attempt goes on if its files were already on the worker's disk. Otherwise the task runs again.
		if task = accessMust(team.Wait(ctx, task.ID))(t); task.State != "succeeded" {
			t.Errorf("attempt %d: %s, %+v", task.Attempt, task.State, task.Result)
		}
	})

	t.Run("outputs wait on the worker", func(t *testing.T) {
		b.Put("taken/f", []byte("the user's"))
		inTheWay := awaitStoring(t, team, writingTo("s3://lab/taken/", "echo $HOLDFAST_ATTEMPT >f", "f"), "--overwrite")
		b.Remove("taken/f")
		outlasts := awaitStoring(t, team, writingTo("s3://lab/held/", "echo $HOLDFAST_ATTEMPT >f", "f"), "status 502")
		cancelled := awaitStoring(t, team, writingTo("s3://lab/held-too/", "echo finished >f", "f"), "status 502")
		accessMust(team.Cancel(ctx, cancelled.ID))(t)
		nodetest.Eventually(t, func() error {
			if left := b.Unfinished(); !slices.Equal(left, []string{"held/f"}) {
				return fmt.Errorf("unfinished: %q", left)
			}
			return nil
		})
		nodetest.Eventually(t, func() error {
			if len(accessMust(team.Outputs(ctx, cancelled.ID))(t)) == 0 {
				return errors.New("the cancelled task has no outputs")
			}
			return nil
		})
		blobExpectOutput(t, team, cancelled.ID, []byte("finished"))
		b.holding.Store(false)
		for key, task := range map[string]*client.Task{"taken/f": inTheWay, "held/f": outlasts} {
			if task = accessMust(team.Wait(ctx, task.ID))(t); task.State != "succeeded" {
				t.Errorf("%s: %+v", task.State, task.Result)
			}
			b.expect(t, key, "1\n")
		}
	})

	t.Run("a worker restarts in an upload", func(t *testing.T) {
		b.holding.Store(true)
		task := awaitStoring(t, team, writingTo("s3://lab/restart/", "echo again >f; touch held", "*"), "status 502")
		worker.Restart(t)
		b.holding.Store(false)
		if task = accessMust(team.Wait(ctx, task.ID))(t); task.State != "succeeded" || task.Attempt != 1 {
			t.Errorf("%s in attempt %d: %+v", task.State, task.Attempt, task.Result)
		}
		nodetest.Eventually(t, func() error {
			if unfinished := b.Unfinished(); len(unfinished) > 0 {
				return fmt.Errorf("%q are unfinished", unfinished)
			}
			return nil
		})
		b.expect(t, "restart/f", "again\n")
	})

	t.Run("a deleted namespace leaves its objects", func(t *testing.T) {
		secretOK(t, team.DeleteSecret(ctx, "s3.lab"))
		nodetest.Eventually(t, func() error { return c.DeleteNamespace(ctx, "team") })
		b.expect(t, "restart/f", "again\n")
	})
}

func TestDrillLeavesResultsInABucketAlone(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	r, ctx := newEgressAuthority(t), t.Context()
	r.Node = nodetest.Start(t, 1, r.configure)[0]
	drill := nodetest.Start(t, 1, r.configure)[0]
	nodetest.StartWorker(t, r.Node, r.configure)
	nodetest.StartWorker(t, drill, r.configure)
	b := newResultsBucket(t, r)
	b.setKey(t, r.Admin, "s3.lab", "access:secret")
	id := awaitStoring(t, r.Admin, writingTo("s3://lab/held/", "printf result >f", "f"), "502").ID
	nightly := client.ScheduleSpec{Name: "nightly", ScheduleRules: client.ScheduleRules{Cron: "@every 8760h"}}
	nightly.Job.Steps = []client.StepSpec{{TaskSpec: writingTo("s3://lab/nightly/", "printf tick >f", "f")}}
	accessMust(r.Admin.CreateSchedule(ctx, nightly))(t)

	var snapshot bytes.Buffer
	accessMust(r.Admin.SnapshotSave(ctx, &snapshot))(t)
	accessMust(drill.Admin.SnapshotRestore(ctx, bytes.NewReader(snapshot.Bytes())))(t)
	awaitWaitingText(t, drill.Admin, id, "holdfast backup take-over")
	job := accessMust(drill.Admin.RunSchedule(ctx, nightly.Name))(t).ID
	nodetest.Eventually(t, func() error {
		if step := accessMust(drill.Admin.Job(ctx, job))(t).Steps[0]; !step.WaitingFor.Is(client.WaitRestore) {
			return fmt.Errorf("the restored schedule's job does not wait: %+v", step)
		}
		return nil
	})
	runToEnd(t, drill.Admin, writingTo("s3://lab/drill/", "printf own >f", "f"))
	b.expect(t, "drill/f", "own")
	if got := b.Unfinished(); len(got) != 1 {
		t.Errorf("unfinished uploads: %q, want the original's", got)
	}

	b.holding.Store(false)
	accessMust(r.Admin.Wait(ctx, id))(t)
	b.Remove("held/f")
	takeOver(t, drill)
	accessMust(drill.Admin.Wait(ctx, id))(t)
	b.expect(t, "held/f", "result")
	awaitInputJob(t, drill.Admin, job)
	b.expect(t, "nightly/f", "tick")
}
