package featuretest

import (
	"archive/tar"
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/node"
	"holdfast/node/nodetest"
)

// inputsRig has an owner of inputs, and the tokens of those who must not read them.
type inputsRig struct {
	loginNode
	owner, operator *client.Client
	readers, others map[string]string
}

// guards P8
func TestInputsBelongToTheirOwner(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	suite.NeedPrograms(t, "git")
	t.Parallel()
	n := loginOn(t, secretCluster(t, 1, func(c *node.Config) { c.FinishedKept = 30 })[0])
	n.set(t, "rate_limit.files", 0)
	owner, _ := n.user(t, "ann", "submitter")
	personal := accessMust(owner.CreatePersonalToken(t.Context(), client.PersonalTokenRequest{}))(t)
	r := inputsRig{loginNode: n, owner: owner, readers: map[string]string{"personal token": personal.Secret, "admin": n.AdminToken}, others: map[string]string{}}
	for _, role := range []string{"viewer", "submitter", "operator", "auditor"} {
		r.others[role] = n.Token(t, role)
	}
	r.operator = n.Client(t, r.others["operator"])

	t.Run("outputs", r.outputsLackCredentials)
	t.Run("schedules", r.runOfScheduleStaysTheOwners)
	t.Run("routes", r.routesWithholdInputs)
}

func inputsCheckout(t *testing.T, script string) string {
	prepare := exec.CommandContext(t.Context(), "sh", "-ec", script)
	prepare.Dir = t.TempDir()
	if out, err := prepare.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return prepare.Dir
}

// expectWithheld checks that only the readers find some texts in the response of a route.
func (r inputsRig) expectWithheld(t *testing.T, route, body string, texts ...string) {
	t.Helper()
	for mayRead, tokens := range map[bool]map[string]string{true: r.readers, false: r.others} {
		for who, token := range tokens {
			response := rightsSend(t, r.loginNode, "Authorization", "Bearer "+token, route, body)
			wrong := slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(response, text) != mayRead })
			if wrong || !strings.HasPrefix(response, "200 ") {
				t.Errorf("%s as %s: %s", route, who, response)
			}
		}
	}
}

func (r inputsRig) routesWithholdInputs(t *testing.T) {
	ctx := t.Context()
	stored := accessMust(r.owner.Upload(ctx, nil, blob.Bytes([]byte("the file")), blob.Bytes([]byte("large stdin"))))(t)
	file, stdin, binary := stored[0].Digest, stored[1].Digest, []byte("\xffbinary stdin")
	inputs := []client.Input{{Name: "in", Blob: file}}
	first := blobRun(t, r.owner, "true", client.TaskSpec{Inputs: inputs, StdinBlob: stdin}, "succeeded")
	blobRun(t, r.owner, "true", client.TaskSpec{StdinBase64: binary}, "succeeded")
	job := resultsJob(t, r.owner, client.StepSpec{TaskSpec: client.TaskSpec{Command: []string{"false"}, Inputs: inputs, Stdin: "small stdin"}}, "failed")

	r.expectWithheld(t, "GET /v1/tasks/"+first.ID, "", file, stdin)
	r.expectWithheld(t, "GET /v1/tasks/"+first.ID+"/wait", "", file, stdin)
	r.expectWithheld(t, "POST /v1/tasks/wait", `{"ids":["`+first.ID+`"]}`, file, stdin)
	r.expectWithheld(t, "GET /v1/tasks?spec=true", "", file, stdin, "small stdin", base64.StdEncoding.EncodeToString(binary))
	r.expectWithheld(t, "GET /v1/job-records", "", file, "small stdin")

	colleague := r.Client(t, r.others["submitter"])
	shown := accessMust(colleague.Get(ctx, first.ID))(t).Spec
	for _, copied := range []client.TaskSpec{{Inputs: shown.Inputs}, {StdinBlob: shown.StdinBlob}} {
		copied.Command = []string{"cat"}
		if _, err := colleague.Submit(ctx, copied); !client.IsInvalid(err) || !strings.Contains(err.Error(), "upload your own copy") {
			t.Errorf("submitting a copy of the spec: %v", err)
		}
	}
	same := accessMust(colleague.Upload(ctx, nil, blob.Bytes([]byte("the file"))))(t)[0]
	blobRun(t, colleague, "grep -q file in", client.TaskSpec{Inputs: []client.Input{{Name: "in", Blob: same.Digest}}}, "succeeded")

	replacement := client.JobRerun{Inputs: []client.Input{{Name: "in", Blob: stdin}}}
	loginWant(t, client.CodeForbidden, loginErr(r.operator.RerunJob(ctx, job.ID, replacement)))
	for c, rerun := range map[*client.Client]client.JobRerun{r.operator: {}, r.owner: replacement, r.Admin: replacement} {
		accessMust(c.RerunJob(ctx, job.ID, rerun))(t)
		if again := accessMust(c.WaitJob(ctx, job.ID, nil))(t); again.Owner != job.Owner {
			t.Errorf("a retry has given the job to %s", again.Owner)
		}
	}

	rightsSend(t, r.loginNode, "Authorization", "Bearer mistyped", "GET /v1/blobs/"+stdin, "")
	nodetest.Eventually(t, func() error {
		var log []byte
		for _, name := range accessMust(filepath.Glob(filepath.Join(r.Config.Data, "audit", "*.jsonl")))(t) {
			log = append(log, accessMust(os.ReadFile(name))(t)...)
		}
		if bytes.Contains(log, []byte(file)) || bytes.Contains(log, []byte(stdin)) {
			t.Fatal("the audit log has the digest of an input")
		}
		if !bytes.Contains(log, []byte(file[:12])) || !bytes.Contains(log, []byte("/v1/blobs/"+stdin[:12])) {
			return errors.New("the audit log lacks the upload or the refusal")
		}
		return nil
	})

	nodetest.Eventually(t, func() error {
		resultsJob(t, r.owner, resultsFlood(70), "failed")
		for task, err := range r.owner.List(ctx, client.ListFilter{}) {
			if err != nil || task.ID == first.ID {
				return fmt.Errorf("the task is not archived yet: %v", err)
			}
		}
		return nil
	})
	r.expectWithheld(t, "GET /v1/tasks/"+first.ID, "", file, stdin)
}

func (r inputsRig) runOfScheduleStaysTheOwners(t *testing.T) {
	ctx := t.Context()
	file := accessMust(r.owner.Upload(ctx, nil, blob.Bytes([]byte("scheduled"))))(t)[0].Digest
	inputs, check := []client.Input{{Name: "in", Blob: file}}, mcpShell("grep -q scheduled in")
	steps := map[string]client.StepSpec{
		"input": {TaskSpec: client.TaskSpec{Command: check, Inputs: inputs}},
		"item":  {TaskSpec: client.TaskSpec{Command: check}, Items: []client.Item{{Inputs: inputs}}},
		"stdin": {TaskSpec: client.TaskSpec{Command: []string{"true"}, Stdin: "scheduled"}},
		"plain": {TaskSpec: client.TaskSpec{Command: []string{"true"}}},
	}
	for name, step := range steps {
		spec := client.ScheduleSpec{Name: name, Job: client.JobSpec{Steps: []client.StepSpec{step}}}
		spec.Cron = fmt.Sprintf("0 0 1 %d *", time.Now().AddDate(0, 6, 0).Month())
		schedule := accessMust(r.owner.CreateSchedule(ctx, spec))(t)
		job := accessMust(r.operator.RunSchedule(ctx, name))(t)
		awaitInputJob(t, r.operator, job.ID)
		if isOwners := job.Owner == schedule.Owner; isOwners == (name == "plain") {
			t.Errorf("the operator's run of schedule %s belongs to %s", name, job.Owner)
		}
	}
	r.expectWithheld(t, "GET /v1/schedules/input", "", file)
	r.expectWithheld(t, "GET /v1/tasks?spec=true", "", file)

	leaver := accessToken(t, r.Admin, client.TokenRequest{Role: "submitter"})
	left := client.ScheduleSpec{Name: "left", Cron: "0 0 29 2 *", Job: client.JobSpec{Steps: []client.StepSpec{steps["stdin"]}}}
	accessMust(r.Client(t, leaver.Secret).CreateSchedule(ctx, left))(t)
	secretOK(t, r.Admin.RevokeToken(ctx, leaver.ID))
	loginWant(t, client.CodeForbidden, loginErr(r.operator.RunSchedule(ctx, "left")))
	awaitInputJob(t, r.Admin, accessMust(r.Admin.RunSchedule(ctx, "left"))(t).ID)
}

// outputsOf returns the files of a task's outputs as a viewer gets them, without those of git.
func (r inputsRig) outputsOf(t *testing.T, task string) (names []string, raw []byte) {
	viewer := r.Client(t, r.others["viewer"])
	raw = accessMust(blobRead(viewer.OpenBlob(t.Context(), accessMust(viewer.Outputs(t.Context(), task))(t)[task])))(t)
	for archive := tar.NewReader(bytes.NewReader(raw)); ; {
		h, err := archive.Next()
		if err == io.EOF {
			return names, raw
		}
		secretOK(t, err)
		if h.Typeflag != tar.TypeDir && !strings.HasPrefix(h.Name, ".git/") {
			names = append(names, h.Name)
		}
	}
}

func (r inputsRig) outputsLackCredentials(t *testing.T) {
	const checkout = `mkdir app; echo MODE=test >.env.test; git init -q --template=; git add -f .; git remote add origin https://ann:CANARY@example.test/a
		echo A=CANARY >.env; echo B=CANARY >app/.env; echo C=1 >.envrc; `
	// The task takes the checkpoint of its first attempt in the place of its inputs.
	const script = `grep -q CANARY .env && grep -q CANARY app/.env || exit 3
		if [ ! -e first ]; then touch first; echo D=1 >>.envrc; exit 1; fi
		mkdir out; cp -r app out/copy; ln -s ../.env out/link; echo E=1 >out/.env; rm -f large`
	for name, size := range map[string]int{"copied": 1, "shared": client.MinSharedInputBytes} {
		dir := inputsCheckout(t, checkout+fmt.Sprintf("head -c %d /dev/zero >large", size))
		spec := client.TaskSpec{Inputs: []client.Input{{Path: dir, Name: "."}}, Outputs: []string{"."}, Resume: true, Retry: client.Retry{Limit: 1, Backoff: client.Duration(time.Millisecond)}}
		secretOK(t, r.owner.UploadInputs(t.Context(), client.UploadOptions{ForTasks: true}, &spec))
		task := blobRun(t, r.owner, script, spec, "succeeded")
		names, raw := r.outputsOf(t, task.ID)
		if got := strings.Join(names, " "); got != ".env.test .envrc first out/.env" || bytes.Contains(raw, []byte("CANARY")) {
			t.Errorf("%s: the outputs have %s, or a credential", name, got)
		}
		mcpContains(t, task.Result.Message, "leave out", `".env"`)

		// A link to a file outside the outputs is stored as a copy.
		spec.Outputs, spec.Resume = []string{"out/"}, false
		task = blobRun(t, r.owner, "ln -s /work/.env out/link; ln -s ../.env.test out/fixture", spec, "succeeded")
		if names, _ := r.outputsOf(t, task.ID); !slices.Equal(names, []string{"out/fixture"}) {
			t.Errorf("%s: the outputs with links have %s", name, names)
		}
	}
	if len(inputLayers(r.Node)) == 0 {
		t.Error("no input was shared")
	}
}
