package cromwell

import (
	"errors"
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestDiskBytes(t *testing.T) {
	for disks, want := range map[string]int64{
		"local-disk 10 HDD": 10 << 30, "local-disk 48 MiB,/data2 16MiB": 64 << 20, "1.5 TiB": 3 << 39, "2": 2 << 30,
		"/mnt/3 1 GB": 1e9, "local-disk HDD": 0, "local-disk -1 HDD": 0,
	} {
		if got, err := DiskBytes(disks); got != want || (err == nil) != (want > 0) {
			t.Errorf("%q: %d, %v", disks, got, err)
		}
	}
}

func writeTree(t *testing.T, dir string, files map[string]string) string {
	tree := fstest.MapFS{}
	for name, text := range files {
		tree[name] = &fstest.MapFile{Data: []byte(text)}
	}
	if err := os.CopyFS(dir, tree); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestOutputsStayInTheirPlace(t *testing.T) {
	for links, damaged := range map[string]bool{
		"out|in|stderr|in|script.kill|in|": false,
		"out|../holdfast.json|":            true,
		"../out|in|":                       true,
		"dir|.|dir/new|in|":                true,
		"out|absent|":                      true,
	} {
		dir := writeTree(t, t.TempDir()+"/it's 100%", map[string]string{"inputs/in": "own", "execution/script.check": "own", recordName: `{"name": "c"}`})
		id := (&Call{Dir: dir, Task: "t1"}).ID()
		call, err := Find(id)
		if err != nil || strings.ContainsAny(id, "' ") {
			t.Fatalf("%s: %v", id, err)
		}
		outputs, err := os.OpenRoot(writeTree(t, t.TempDir(), map[string]string{
			"c/execution/rc": "3\n", "c/execution/script.check": "the task's", "c/execution/" + linksName: strings.ReplaceAll(links, "|", "\x00"),
		}))
		if err != nil {
			t.Fatal(err)
		}
		code, err := call.Deliver(outputs)
		outputs.Close()
		if errors.Is(err, ErrDamaged) != damaged || !damaged && code != "3" || call.ReturnCode() != "" {
			t.Errorf("%s: %q, %v; rc has %q", links, code, err, call.ReturnCode())
		}
		if err := call.Finish("3", "a warning"); err != nil {
			t.Error(err)
		}
		for name, want := range map[string]string{"../inputs/in": "own", "script.check": "own", "script.kill": ""} {
			if got, _ := os.ReadFile(call.execution(name)); string(got) != want {
				t.Errorf("%s: %s has %q", links, name, got)
			}
		}
	}
}
