package mounttable

import (
	"slices"
	"testing"

	"github.com/prometheus/procfs"
)

func TestTable(t *testing.T) {
	var infos []*procfs.MountInfo
	mount := func(parent int, device, root, point, kind, source string) int {
		id := len(infos) + 1
		infos = append(infos, &procfs.MountInfo{MountID: id, ParentID: parent, MajorMinorVer: device, Root: root, MountPoint: point, FSType: kind, Source: source})
		return id
	}
	root := mount(99, "8:1", "/", "/", "ext4", "/dev/sda1")
	mount(root, "0:1", "/", "/proj/a/covered", "tmpfs", "")
	trigger := mount(root, "0:2", "/", "/proj/a", "autofs", "")
	mount(trigger, "0:3", "/", "/proj/a", "nfs4", "files:/export")
	mount(root, "0:3", "/", "/home/ada", "nfs4", "files:/export/ada")
	mount(root, "0:3", "/", "/projects", "nfs4", "files:/export/projects")
	mount(root, "8:1", "/srv", `/proj/b\040c`, "ext4", "/dev/sda1")
	table := newTable(infos)

	var below []string
	for _, m := range table.Below("/proj") {
		below = append(below, m.Point+" "+m.Type)
	}
	if want := []string{"/proj/a nfs4", "/proj/b c ext4"}; !slices.Equal(below, want) {
		t.Errorf("below /proj are %q, want %q", below, want)
	}
	for _, c := range []struct {
		file, dir, rest string
		within          bool
	}{
		{"/home/ada/.config", "/proj/a", "/ada/.config", true},
		{"/srv", "/proj/b c", "", true},
		{"/proj/b c/x", "/", "/srv/x", true},
		{"/srv2", "/proj/b c", "", false},
		{"/home/ada/.config", "/projects", "", false},
		{"/home/ada", "/", "", false},
	} {
		if rest, ok := table.Locate(c.file).Within(table.Locate(c.dir)); ok != c.within || ok && rest != c.rest {
			t.Errorf("%+v: got %q, %t", c, rest, ok)
		}
	}
}

func TestBindMountOfADirectoryWithASpace(t *testing.T) {
	table := newTable([]*procfs.MountInfo{
		{MountID: 1, MajorMinorVer: "8:1", Root: "/", MountPoint: "/"},
		{MountID: 2, ParentID: 1, MajorMinorVer: "8:1", Root: `/home/a\040b`, MountPoint: "/alias"},
	})
	if got, want := table.Locate("/alias/.config"), table.Locate("/home/a b/.config"); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestEntries(t *testing.T) {
	const info = `22 1 8:1 / / rw shared:1 - ext4 /dev/sda1 rw
garbage
23 22 0:21 /a\040b /mnt/c\040d rw - 9p drvfs rw,path=C:\Program Files
`
	want := []Entry{{"22", "1", "/", "/", "ext4"}, {"23", "22", "/a b", "/mnt/c d", "9p"}}
	if got := Entries([]byte(info)); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
