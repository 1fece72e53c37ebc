//go:build linux

package client

import (
	"maps"
	"strings"
	"testing"
)

func TestCheckoutGetsItsPaths(t *testing.T) {
	const venv = "mkdir in/.venv; echo home = /usr/bin >in/.venv/pyvenv.cfg; "
	const ownPython = "mkdir in/.venv; echo home = $PWD/ref/bin >in/.venv/pyvenv.cfg; "
	in, ref := Input{Path: "in"}, Input{Path: "ref"}
	for name, c := range map[string]struct {
		script  string
		spec    TaskSpec
		mount   string // this, the links' paths and the script are relative to a new directory
		older   bool
		links   map[string]string
		warning string
	}{
		"no environment":       {},
		"a file with its name": {script: "touch in/mypyvenv.cfg"},
		"an environment":       {script: venv, links: map[string]string{"in": "in"}},
		"conda":                {script: "mkdir -p in/env/conda-meta; touch in/env/conda-meta/history", links: map[string]string{"in": "in"}},
		"an ignored one":       {script: venv + "echo .venv >in/.holdfastignore"},
		"on an image":          {script: venv, spec: TaskSpec{Image: "python"}},
		"an older cluster":     {script: venv, older: true, warning: "cannot have it at"},
		"around a mount":       {script: venv, mount: "in/data", warning: "cannot have it at"},
		"in a mount":           {script: venv, mount: "in"},
		"beside its project":   {script: venv, spec: TaskSpec{Inputs: []Input{in, {Path: "ref", Name: "."}}}, links: map[string]string{"in": "in", "ref": "."}},
		"inside another":       {script: venv, spec: TaskSpec{Inputs: []Input{{Path: "in/.venv"}, in}}, links: map[string]string{"in": "in"}},
		"through a link":       {script: venv + "ln -s in via", spec: TaskSpec{Inputs: []Input{{Path: "via"}}}, links: map[string]string{"in": "via", "via": "via"}},
		"the directory above":  {script: venv, spec: TaskSpec{Inputs: []Input{{Path: "in/.venv/.."}}}, links: map[string]string{"in": "."}},

		"without its Python": {script: ownPython, links: map[string]string{"in": "in"}, warning: "needs the Python in"},
		"with its Python":    {script: ownPython, spec: TaskSpec{Inputs: []Input{in, ref}}, links: map[string]string{"in": "in", "ref": "ref"}},

		"a clone":                      {script: "mkdir in/.git"},
		"a worktree":                   {script: "echo gitdir: $PWD/ref/w >in/.git", warning: "git will not work"},
		"a worktree without its .git":  {script: "echo gitdir: $PWD/ref/w >in/.git; echo .git >in/.holdfastignore"},
		"a worktree with its mount":    {script: "echo gitdir: $PWD/ref/w >in/.git", mount: "ref"},
		"a submodule":                  {script: "echo gitdir: ../ref/g >in/.git", warning: "git will not work"},
		"a submodule beside the other": {script: "echo gitdir: ../ref/g >in/.git", spec: TaskSpec{Inputs: []Input{in, ref}}},
	} {
		t.Run(name, func(t *testing.T) {
			top := prepareInputs(t, c.script)
			var warnings []string
			u := forTasks(true)
			u.Warn = func(message string) { warnings = append(warnings, message) }
			if !c.older {
				u.limits.Level = checkoutLevel
			}
			if c.mount != "" {
				c.spec.Mounts = []Mount{{Source: top + "/" + c.mount}}
			}
			if err := collectPrepared(t, uploadStep{spec: &c.spec}, u); err != nil {
				t.Fatal(err)
			}
			want := map[string]string{}
			for at, name := range c.links {
				want[top+"/"+at] = name
			}
			if !maps.Equal(c.spec.Links, want) {
				t.Errorf("the links are %v, want %v", c.spec.Links, want)
			}
			if got := strings.Join(warnings, "\n"); (got == "") != (c.warning == "") || !strings.Contains(got, c.warning) {
				t.Errorf("the warnings are %q, want %q", got, c.warning)
			}
		})
	}
}

func TestDirectoryAboveALinkIsChecked(t *testing.T) {
	top := prepareInputs(t, "mkdir in/src; echo key >in/id_rsa; ln -s ../in/src ref/via")
	t.Chdir(top + "/ref/via")
	err := collectPrepared(t, uploadStep{spec: &TaskSpec{Inputs: []Input{{Path: ".."}}}}, forTasks(true))
	if err == nil || !strings.Contains(err.Error(), "id_rsa") {
		t.Errorf("got %v", err)
	}
}

func TestNoLinkInTheSandboxsOwnDirectories(t *testing.T) {
	for _, dir := range []string{"/", "/tmp", "/var", "/work", "/work/ann/project", "/usr/src/app", "/etc/app"} {
		var spec TaskSpec
		addLinks(&spec, []pendingInput{{to: Input{Name: "."}, content: &content{local: dir}}})
		if spec.Links != nil {
			t.Errorf("%s: %v", dir, spec.Links)
		}
	}
}

func TestStdinIsWithheldOnlyFromItsLevel(t *testing.T) {
	for level, want := range map[int]bool{checkoutLevel - 1: false, checkoutLevel: true} {
		u := inputUpload{UploadOptions: UploadOptions{WithholdStdin: true}, limits: &InputLimits{Level: level}}
		var spec TaskSpec
		if err := u.withholdStdin(t.Context(), []uploadStep{{spec: &spec}}); err != nil || spec.StdinWithheld != want {
			t.Errorf("level %d: %t, %v", level, spec.StdinWithheld, err)
		}
	}
}
