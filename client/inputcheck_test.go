//go:build linux

package client

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/chaos/suite"
)

// collectIn runs a script in a new directory, and checks a step's inputs there as an upload would.
func collectIn(t *testing.T, script string, step uploadStep) error {
	t.Helper()
	return collectFor(t, script, step, new(inputUpload))
}

// forTasks is an upload for tasks, to a cluster that has said whether it keeps inputs private.
func forTasks(private bool) *inputUpload {
	return &inputUpload{UploadOptions: UploadOptions{ForTasks: true}, limits: &InputLimits{Private: private}}
}

func collectFor(t *testing.T, script string, step uploadStep, u *inputUpload) error {
	t.Helper()
	prepareInputs(t, script)
	return collectPrepared(t, step, u)
}

// prepareInputs runs a script in a new directory, which it enters and returns.
func prepareInputs(t *testing.T, script string) string {
	t.Helper()
	dir := t.TempDir()
	t.Chdir(dir)
	if out, err := exec.CommandContext(t.Context(), "sh", "-ec", "mkdir in ref; echo 1 >ref/g; echo 1 >in/main; "+script).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return dir
}

func collectPrepared(t *testing.T, step uploadStep, u *inputUpload) error {
	if step.spec == nil {
		step.spec = &TaskSpec{}
	}
	if len(step.spec.Inputs)+len(step.items) == 0 {
		step.spec.Inputs = []Input{{Path: "in"}}
	}
	u.byPath, u.pending = map[Input]*content{}, map[*Input]pendingInput{}
	return u.collect(t.Context(), []uploadStep{step})
}

type inputCase struct {
	script string
	step   uploadStep
	want   string // in the refusal; "" for none
}

func runInputCases(t *testing.T, cases map[string]inputCase) {
	t.Helper()
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			err := collectIn(t, c.script, c.step)
			if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

func stepWith(inputs ...Input) uploadStep { return uploadStep{spec: &TaskSpec{Inputs: inputs}} }

func TestInputWithCredentials(t *testing.T) {
	const env, aws = "echo A=1 >in/.env; ", "mkdir in/.aws; echo k >in/.aws/credentials; "
	runInputCases(t, map[string]inputCase{
		"a program's .env":   {script: env, want: `"!.env"`},
		"left out":           {script: env + "echo .env >in/.holdfastignore"},
		"by a pattern":       {script: env + "echo '.e*' >in/.holdfastignore"},
		"asked for":          {script: env + "echo '!.env' >in/.holdfastignore"},
		"given beside it":    {script: env, step: stepWith(Input{Path: "in"}, Input{Path: "in/.env", Name: "in/"})},
		"with a token":       {script: env + "echo X=hf_abcdefghij_abcdef >>in/.env"},
		"with another token": {script: "echo HF_TOKEN=hf_abcdefghijklmnopqrstuvwxyz >in/.env", want: ".env"},
		"holdfast's own":     {script: `printf '# ours\r\n\r\nexport HOLDFAST_ADDR=a\r\n' >in/.env`},
		"mixed":              {script: env + "echo HOLDFAST_ADDR=a >>in/.env", want: ".env"},
		"a directory":        {script: "mkdir in/.env; echo 1 >in/.env/.netrc", want: `"!.env/.netrc"`},
		"nested":             {script: "mkdir in/app; echo A=1 >in/app/.env", want: `"app/.env"`},
		"local":              {script: "echo A=1 >in/.env.local", want: `".env.local"`},
		"AWS":                {script: aws, want: `"!.aws/credentials"`},
		"its directory":      {script: aws, step: stepWith(Input{Path: "in/.aws"}), want: `"credentials"`},
		"AWS left out":       {script: aws + "echo .aws >in/.holdfastignore"},
		"AWS asked for":      {script: aws + "echo '!.aws/credentials' >in/.holdfastignore"},
		"a parent asked for": {script: "mkdir in/src; echo 1 >in/src/.netrc; printf '*\\n!src' >in/.holdfastignore", want: "src/.netrc"},
		"named directly":     {script: aws, step: stepWith(Input{Path: "in/.aws/credentials"})},
		"declared":           {script: env + aws, step: stepWith(Input{Path: "in", Declared: true})},
		"of an item":         {script: aws, step: uploadStep{items: []Item{{Inputs: []Input{{Path: "in"}}}}}, want: "item 1"},
		"harmless":           {script: "cd in; mkdir -p .git node_modules/a; echo 1 | tee .git/config .Rprofile .env.example node_modules/a/.env; touch .netrc"},
	})
}

// A project's credentials go only where nobody else reads them.
func TestOnlyPrivateInputsTakeAProjectsCredentials(t *testing.T) {
	const token = "echo HOLDFAST_TOKEN=CANARY >>"
	for script, want := range map[string]string{
		"echo PORT=CANARY >.env":                                                "sent",
		"echo A=CANARY >.env.development":                                       "sent",
		"mkdir app; echo A=CANARY >app/.env":                                    "sent",
		"echo export A=CANARY >.envrc":                                          "sent",
		"echo _authToken=CANARY >.npmrc":                                        "sent",
		"echo CANARY >service-account.json":                                     "sent",
		"mkdir .git; echo url = https://ann:CANARY@example.test/a >.git/config": "sent",
		"echo A=CANARY >.env; echo .env >.holdfastignore":                       "left out",
		"echo A=1 >.env; " + token + ".env":                                     "left out",
		token + ".env.local":                                                    "refused",
		"mkdir app; " + token + "app/.env":                                      "refused",
		"echo CANARY >id_rsa":                                                   "refused",
		"echo CANARY >.netrc":                                                   "refused",
	} {
		outcome := func(u *inputUpload) string {
			if err := collectFor(t, "cd in; "+script, uploadStep{}, u); err != nil {
				if !strings.Contains(err.Error(), IgnoreFile) {
					t.Fatal(err)
				}
				return "refused"
			}
			var archive strings.Builder
			if err := u.contents[0].source(&archive); err != nil {
				t.Fatal(err)
			}
			if strings.Contains(archive.String(), "CANARY") {
				return "sent"
			}
			return "left out"
		}
		if got := outcome(forTasks(true)); got != want {
			t.Errorf("%s: %s for a task, want %s", script, got, want)
		}
		want = strings.Replace(want, "sent", "refused", 1)
		if got := outcome(forTasks(false)); got != want {
			t.Errorf("%s: %s where viewers read inputs, want %s", script, got, want)
		}
		if got := outcome(&inputUpload{limits: &InputLimits{Private: true}}); got != want {
			t.Errorf("%s: %s for a workspace, want %s", script, got, want)
		}
	}
}

func TestInputWithCredentialsThatGitTracks(t *testing.T) {
	suite.NeedPrograms(t, "git")
	const files = "cd in; mkdir tests; echo A=1 >.env; echo B=1 >tests/.env.local; "
	const tracked = files + "git init -q; git add -f .; "
	runInputCases(t, map[string]inputCase{
		"unchanged":            {script: tracked},
		"with SHA-256":         {script: files + "git init -q --object-format=sha256; git add -f ."},
		"in an inner project":  {script: "mkdir in/app; cd in/app; echo A=1 >.env; git init -q; git add -f ."},
		"edited":               {script: tracked + "echo KEY=1 >>tests/.env.local", want: "tests/.env.local"},
		"edited at the top":    {script: tracked + "echo KEY=1 >>.env", want: `"!.env"`},
		"untracked":            {script: tracked + "echo KEY=1 >.env.local", want: `".env.local"`},
		"without .git":         {script: tracked + "echo .git >.holdfastignore"},
		"below the repository": {script: tracked, step: stepWith(Input{Path: "in/tests"})},
		"in a worktree":        {script: tracked + "git -c user.name=a -c user.email=a@b commit -qm a; git worktree add -q ../other", step: stepWith(Input{Path: "other"})},
		"with a token":         {script: tracked + "echo HOLDFAST_TOKEN=secret >.envrc; git add -f .envrc", want: ".envrc"},
	})
	for script, wantSent := range map[string]bool{
		tracked:                                true,
		tracked + "echo .env >.holdfastignore": false,
		tracked + "echo HOLDFAST_TOKEN=secret >>.env; git add -f .env": false,
	} {
		if err := collectIn(t, script, uploadStep{}); err != nil {
			t.Fatal(err)
		}
		var archive strings.Builder
		if err := packDirectory(&archive, "in", false, directoryRules{found: new(findings)}); err != nil {
			t.Fatal(err)
		}
		if sent := strings.Contains(archive.String(), "A=1\n"); sent != wantSent {
			t.Errorf("%s: .env was sent: %t", script, sent)
		}
	}
}

func TestInputWithLinksThatLeaveIt(t *testing.T) {
	const relative, absolute, refused = "ln -s ../ref/g in/g", `ln -s "$PWD/ref/g" in/g`, "--follow-links"
	runInputCases(t, map[string]inputCase{
		"to a file":          {script: relative, want: refused},
		"to a directory":     {script: "ln -s ../ref in/ref", want: refused},
		"executable data":    {script: "chmod +x ref/g; " + relative, want: refused},
		"followed":           {script: relative, step: stepWith(Input{Path: "in", FollowLinks: true})},
		"ignored":            {script: relative + "; echo g >in/.holdfastignore"},
		"broken":             {script: "ln -s /no/such in/g"},
		"to a program":       {script: "cp /bin/sh ref/python; ln -s ../ref/python in/python3; ln -s python3 in/python"},
		"to the system":      {script: "ln -s /usr/bin in/bin; ln -s /dev/null in/log"},
		"a test's fixtures":  {script: "ln -s /etc/passwd /etc/group /etc /tmp in; ln -s / in/root"},
		"into a volume":      {script: absolute, step: uploadStep{spec: &TaskSpec{Volumes: []VolumeMount{{Target: os.TempDir()}}}}},
		"to another input":   {script: relative, step: stepWith(Input{Path: "in"}, Input{Path: "ref"})},
		"to a renamed input": {script: relative, step: stepWith(Input{Path: "in"}, Input{Path: "ref", Name: "other"}), want: refused},
		"by its local path":  {script: absolute, step: stepWith(Input{Path: "in"}, Input{Path: "ref"}), want: refused},
		"above /work":        {script: relative, step: stepWith(Input{Path: "in", Name: "."}), want: refused},
		"to a URL's place":   {script: relative, step: stepWith(Input{Path: "in"}, Input{URL: "s3://lab/ref/"})},
		"to a step's output": {script: relative, step: uploadStep{inputsFrom: []string{"index:ref"}}},
		"into a mount":       {script: absolute, step: uploadStep{spec: &TaskSpec{Mounts: []Mount{{Source: os.TempDir()}}}}},
		"beside a mount":     {script: absolute, step: uploadStep{spec: &TaskSpec{Mounts: []Mount{{Source: os.TempDir(), Target: "/m"}}}}, want: refused},
		"an output's place":  {script: "ln -s ../ref in/out", step: uploadStep{spec: &TaskSpec{Outputs: []string{"in/out/"}}}},
	})
}

func TestInputWithUnreadableFiles(t *testing.T) {
	for script, want := range map[string]string{
		"chmod 0 in/main":                                                   `"main" (permission denied)`,
		"mkdir -m 0 in/closed":                                              `"closed" (permission denied)`,
		"ln -s ../ref/g in/g; chmod 0 ref":                                  `"g" (permission denied)`,
		"chmod 0 in/main; echo main >in/" + IgnoreFile:                      "",
		`mkdir -m 0 in/closed; printf 'closed\n!**/keep' >in/` + IgnoreFile: "",
	} {
		t.Chdir(t.TempDir())
		if out, err := exec.CommandContext(t.Context(), "sh", "-ec", "mkdir in ref; touch in/main ref/g; "+script).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		done := make(chan error)
		go func() {
			runtime.LockOSThread() // it ends with the goroutine
			err := dropCapabilities()
			if err == nil {
				err = packDirectory(io.Discard, "in", true, directoryRules{warn: func(string) {}, anyNames: true})
			}
			done <- err
		}()
		if err := <-done; (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", script, err, want)
		}
		if err := os.Chmod("ref", 0o755); err != nil {
			t.Fatal(err)
		}
	}
}

// dropCapabilities makes permissions apply to this thread, even as root.
func dropCapabilities() error {
	var none [2]unix.CapUserData
	return unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0])
}
