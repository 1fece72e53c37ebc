package jobfile

import (
	"reflect"
	"strings"
	"testing"

	"holdfast/client"
)

func TestFoundInputSelectsOnlyBelowItsPlace(t *testing.T) {
	for _, c := range []struct{ template, line, want string }{
		{"split:parts/{}.fa", "a", "split parts/a.fa parts/a.fa"},
		{"j12:{}:in/", "x/y", "j12 x/y in/y"},
		{"reads/{}.fq", "a", "reads/ a.fq reads/a.fq"},
		{"../data/run_{}:in", "a", "../data/ run_a in"},
		{"s3://lab/reads/{}", "a/b", "s3://lab/reads/ a/b b"},
		{"reads/{}", "../a", "is not a path within reads/"},
		{"reads/{}", "a/..", "is not a path within reads/"},
		{"s3://lab/reads/{}", "../b", "is not a path within"},
		{"{}", "", "choose any file"},
		{"/{}", "", "choose any file"},
		{"s3://{}/a", "", "choose any file"},
		{"https://example.org/{}", "", "choose any file"},
		{"split:all.fa", "", "has no {}"},
	} {
		var file, name string
		in, err := ParseFoundInput(c.template)
		if err == nil {
			file, name, err = in.Select(&client.Item{Line: c.line})
		}
		got := in.From + in.Dir + " " + file + " " + name
		if err == nil && got != c.want || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s with %q: got %q, %v", c.template, c.line, got, err)
		}
	}
}

func TestEachFromIsCheckedWithItsLine(t *testing.T) {
	for fields, want := range map[string]string{
		"each_file: '*'": "line 3: steps[0].each_file",
		"each_from: a":   "line 3: steps[0].each_from",
		"each_from: a\n    each_line: l\n    each_input: ['{}']": "line 5: steps[0].each_input",
	} {
		if _, err := Decode("j.yaml", []byte("steps:\n  - name: b\n    "+fields+"\n")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", fields, err)
		}
	}
}

func TestFileTakesTheSpellingOfFlags(t *testing.T) {
	const text = `{"steps": [{
"volumes": ["env:/e", {"name": "b", "target": "/b"}], "mounts": ["/data/:/d:rw"],
"inputs": ["a.py:run.py", "s3://lab/x"], "use_secrets": ["key:optional", "TOKEN=api"]}]}`
	want := client.TaskSpec{
		Volumes:    []client.VolumeMount{{Name: "env", Target: "/e"}, {Name: "b", Target: "/b"}},
		Mounts:     []client.Mount{{Source: "/data", Target: "/d", Writable: true}},
		Inputs:     []client.Input{{Path: "a.py", Name: "run.py"}, {URL: "s3://lab/x"}},
		UseSecrets: []client.SecretRef{{Name: "key", Optional: true}, {Name: "api", Env: "TOKEN"}},
	}
	for _, name := range []string{"job.yaml", "job.json"} {
		if file, err := Decode(name, []byte(text)); err != nil || !reflect.DeepEqual(file.Steps[0].TaskSpec, want) {
			t.Errorf("%s: got %+v, %v", name, file, err)
		}
		for good, bad := range map[string]string{"env:/e": "env", "/data/:/d:rw": "data", `"target"`: `"traget"`} {
			if _, err := Decode(name, []byte(strings.Replace(text, good, bad, 1))); err == nil || !strings.Contains(err.Error(), "line 2") {
				t.Errorf("%s with %s: %v", name, bad, err)
			}
		}
	}
}
