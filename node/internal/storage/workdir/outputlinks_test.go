package workdir

import (
	"io"
	"os"
	"os/exec"
	"testing"
	"time"

	"holdfast/client/blob"
	"holdfast/fsm"
)

func TestWhichLinksFailATask(t *testing.T) {
	spec := fsm.Spec{
		Inputs: []fsm.Input{{Name: "in"}, {Name: "out/in"}}, Mounts: []fsm.Mount{{Source: "/srv", Target: "/tmp/mount"}}, Scratch: &fsm.Scratch{Target: "/scratch"},
		Shape: fsm.Shape{Volumes: []fsm.VolumeMount{{Target: "/data"}}},
	}
	for _, c := range []struct {
		script         string
		writable, lost bool
	}{
		{"ln -s /tmp/g out/l", false, true},
		{"ln -s ../../tmp/g out/l", false, true},
		{"ln -s ../../../../tmp/g out/l", false, true},
		{"ln -s /dev/shm hop; ln -s ../hop/g out/l", false, true},
		{"ln -s /scratch/g out/l", false, true},
		{"mkdir runs; ln -s ../runs out/l", false, true},
		{"mkdir old; touch -d 2001-01-01 old/a old; ln -s ../old out/l", false, false},
		{"ln -s /home/user/g out/l", true, true},
		{"ln -s /home/user/.pyenv/bin/python out/l", true, false},
		{"ln -s /usr/bin/env out/l", true, false},
		{"ln -s /data/g out/l", true, true},
		{"ln -s /tmp/mount/g out/l", false, true},
		{"ln -s /tmp/mount out/l; touch -h -d 2001-01-01 out/l", false, true},
		{"ln -s /tmp/mount/tools/bin/samtools out/l; ln -s /data/sbin/server out/m", false, false},
		{"mkdir out/in; ln -s /data/g out/in/l", false, true},
		{"mkdir out/in; ln -s /data/g out/in/l; touch -h -d 2001-01-01 out/in/l", false, false},
		{"ln -s /run/secrets/key out/l", true, false},
		{"mkdir out/bin; ln -s /tmp/uv/bin/python3 out/bin/python", false, false},
		{"mkdir in; ln -s ../in out/l; ln -s /work out/top; ln -s ../missing out/gone; mkfifo out/pipe", false, false},
	} {
		dir := t.TempDir()
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", "mkdir out; "+c.script)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		root, err := os.OpenRoot(dir)
		if err != nil {
			t.Fatal(err)
		}
		spec.Writable = c.writable
		var lost blob.Skipped
		outputs := []string{"out"}
		began := time.Now().Add(-time.Hour)
		judge := &linkJudge{root: root, spec: &spec, outputs: outputs, began: began, placed: began, written: map[string]bool{}}
		err = blob.Pack(root, blob.PackOptions{Paths: outputs, Dirs: []string{Path}, Unsafe: func(skipped error) {
			if loss := judge.loss(skipped); loss != nil {
				lost.Add(loss)
			}
		}})(io.Discard)
		if err != nil || (lost.Count > 0) != c.lost {
			t.Errorf("%s: lost %q: %v", c.script, lost.Names(), err)
		}
		root.Close()
	}
}
