package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"holdfast/chaos/cluster"
	"holdfast/chaos/suite"
)

// guards P11
func TestCompatVolumes(t *testing.T) {
	suite.Mark(t, suite.Upgrade)
	eachReleaseFrom(t, 6, storedVolumes)
}

func storedVolumes(t *testing.T, released string, level int) {
	ctx := bounded(t)
	c := startReleased(t, ctx, released, cluster.Options{Nodes: 1})
	n := c.Nodes[0]
	old := cliUser{t, ctx, released, scratch(t)}
	current := cliUser{t, ctx, program, old.home}
	old.login(c.Cluster)
	old.run("settings set rate_limit.files 0")
	mount := func(u cliUser, volume, mode string) string {
		u.run("workspace create", volume+"-"+mode, "--memory", "64MiB", "--volume", volume+":/v:"+mode)
		return volume + "-" + mode
	}
	const list = `cd /v; find . -mindepth 1 ! -name added -printf '%p %y %m %n %l\n' | sort; find . -type f ! -name added | sort | xargs sha256sum`
	const write = "set -e; cd /v; mkdir d; head -c 5M /dev/urandom >d/large; ln d/large same; ln -s d link"
	local := filepath.Join(scratch(t), "file")
	if err := os.WriteFile(local, bytes.Repeat([]byte("0123456"), 1<<20), 0o640); err != nil {
		t.Fatal(err)
	}
	want := map[string]string{}
	for _, volume := range []string{"uploaded", "written", "dirty"} {
		old.run("volume create", volume)
		old.run("volume cp", local, volume+":z")
		old.run("volume cp", local, volume+":a/b")
		writer := mount(old, volume, "rw")
		if volume != "uploaded" {
			old.shell(writer, write)
		}
		want[volume] = old.shell(writer, list)
		if volume != "dirty" { // that writer dies with its node, before an automatic save is due
			old.run("workspace delete", writer)
		}
	}
	kill(t, n)
	c.upgraded[n] = true
	restart(t, ctx, c.Cluster, n)
	awaitNewLevel(t, ctx, c.Cluster)
	current.acceptCrash(level, "dirty-rw")
	current.shell("dirty-rw", "true")
	current.run("workspace delete dirty-rw")
	for volume, wanted := range want {
		before := current.shell(mount(current, volume, "ro"), list)
		current.run("volume cp", local, volume+":added")
		after := current.shell(mount(current, volume, "rw"), list)
		if before != wanted || after != wanted || wanted == "" {
			t.Errorf("volume %s had\n%s\nIt has\n%s\nand after an upload\n%s", volume, wanted, before, after)
		}
	}
}
