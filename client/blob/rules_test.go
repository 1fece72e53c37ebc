//go:build unix

package blob

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// treeOf runs a script in a new directory.
func treeOf(t *testing.T, script string) *os.Root {
	t.Helper()
	root := tempRoot(t)
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = root.Name()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return root
}

// describe lists the links and files of a tree, with the files' sizes or first names.
func describe(t testing.TB, dir string) string {
	var lines []string
	first := map[fileID]string{}
	must(t, filepath.Walk(dir, func(file string, info fs.FileInfo, err error) error {
		if err != nil || info.IsDir() {
			return err
		}
		name := file[len(dir)+1:]
		id, _ := identify(info)
		if target, err := os.Readlink(file); err == nil {
			lines = append(lines, name+"->"+target)
		} else if first[id] != "" && id != (fileID{}) {
			lines = append(lines, name+"="+first[id])
		} else {
			lines, first[id] = append(lines, fmt.Sprintf("%s:%d", name, info.Size())), name
		}
		return nil
	}))
	return strings.Join(lines, " ")
}

func TestArchiveRules(t *testing.T) {
	outside := treeOf(t, "mkdir d; echo far >d/f; ln -s f d/l; ln -s . d/loop").Name()
	out := []string{"o"}
	for name, c := range map[string]struct {
		script  string
		o       PackOptions
		want    string
		skipped int
	}{
		"hard link":             {"echo 1 >o/a; ln o/a o/b", PackOptions{}, "o/a:2 o/b=o/a", 0},
		"portable hard link":    {"echo 1 >o/a; ln o/a o/b", PackOptions{Portable: true, MaxBytes: 4}, "o/a:2 o/b:2", 0},
		"no space for a copy":   {"echo 1 >o/a; ln o/a o/b; echo 2 >o/c", PackOptions{Portable: true, MaxBytes: 5}, "o/a:2 o/b=o/a o/c:2", 0},
		"sparse file":           {"dd of=o/a bs=1 seek=99999 count=0; echo 1 >o/b", PackOptions{MaxBytes: 100_000}, "o/b:2", 1},
		"sparse file that fits": {"dd of=o/a bs=1 seek=99998 count=0; echo 1 >o/b", PackOptions{MaxBytes: 100_000}, "o/a:99998 o/b:2", 0},
		"holes":                 {"echo 1 >o/a; dd of=o/a bs=1 seek=9999999 count=0; echo 1 >o/b", PackOptions{Sparse: true, Portable: true, MaxBytes: 100_000}, "o/a:9999999 o/b:2", 0},
		"only a hole":           {"dd of=o/a bs=1 seek=9999999 count=0; ln o/a o/b", PackOptions{Sparse: true, Portable: true, MaxBytes: 1}, "o/a:9999999 o/b=o/a", 0},
		"any name":              {`echo 1 >'o/b\c'; ln -s 'b\c' o/l`, PackOptions{AnyName: true}, `o/b\c:2 o/l->b\c`, 0},
		"link between outputs":  {"echo 1 >o/a; ln -s o latest", PackOptions{Paths: []string{"o", "latest"}}, "latest->o o/a:2", 0},
		"absolute link":         {"echo 1 >o/a; ln -s /work/o/a o/b", PackOptions{Paths: out}, "o/a:2 o/b->a", 0},
		"unclean link":          {"mkdir o/d; echo 1 >o/a; ln -s d/..//a o/b", PackOptions{}, "o/a:2 o/b->a", 0},
		"dangling link":         {"ln -s gone o/a", PackOptions{}, "o/a->gone", 0},
		"link to another file":  {"echo 1 >f; ln -s ../f o/a; ln -s .. o/up", PackOptions{Paths: out}, "o/a:2", 1},
		"output is a link":      {"echo 1 >o/a; ln -s /work/o latest", PackOptions{Paths: []string{"latest"}}, "latest/a:2", 0},
		"output below a link":   {"echo 1 >o/a; ln -s /work/o latest", PackOptions{Paths: []string{"latest/a"}}, "latest/a:2", 0},
		"links that leave":      {"ln -s " + outside + "/d/f o/a; ln -s ../../x o/b; ln -s /work/o/c o/c; ln -s /workshop o/d; echo 1 >o/z", PackOptions{}, "o/z:2", 4},
		"outer link":            {"ln -s /usr/bin/python3 o/python", PackOptions{OuterLink: func(_, _ string) {}}, "o/python->/usr/bin/python3", 0},
		"followed links":        {"ln -s " + outside + "/d o/d; ln -s /no/such o/x", PackOptions{FollowLinks: true}, "o/d/f:4 o/d/l:4", 2},
		"odd files":             {`mkfifo o/a; echo 1 >'o/b\c'; echo 1 >o/z`, PackOptions{}, "o/z:2", 2},
		"snapshot":              {`mkfifo o/a; echo 1 >'o/b\c'; ln -s /work/x o/l`, PackOptions{Snapshot: true}, `o/b\c:2 o/l->/work/x`, 1},
	} {
		var skipped Skipped
		var archive bytes.Buffer
		c.o.Unsafe, c.o.Dirs = skipped.Add, []string{"/work"}
		must(t, Pack(treeOf(t, "mkdir o; "+c.script), c.o)(&archive))
		to := tempRoot(t)
		_, err := Extract(to, &archive, ExtractOptions{Paths: c.o.Paths, MaxBytes: c.o.MaxBytes, Snapshot: c.o.Snapshot, AnyName: c.o.AnyName, AnyLink: c.o.OuterLink != nil})
		if got := describe(t, to.Name()); err != nil || got != c.want || skipped.Count != c.skipped {
			t.Errorf("%s: got %q, want %q; %v; %s", name, got, c.want, err, &skipped)
		}
	}
}

func TestGlob(t *testing.T) {
	root := treeOf(t, "mkdir -p r1/d r2 r-; touch a.csv r1/d/b.csv r2/c.txt 'x[1]'; mkfifo r3; ln -s /work/r2 latest")
	paths := []string{"**/*.csv", "r?/d", "x[1]", "latest/c.txt", "*.png", "gone"}
	found, missing := Glob(root, paths, "/work")
	if got := fmt.Sprint(found, missing); got != "[a.csv latest/c.txt r1/d x[1]] [*.png gone]" {
		t.Fatal(got)
	}
	var archive bytes.Buffer
	must(t, Pack(root, PackOptions{Paths: found, Dirs: []string{"/work"}})(&archive))
	if _, err := Extract(tempRoot(t), bytes.NewReader(archive.Bytes()), ExtractOptions{Paths: paths[1:]}); err == nil {
		t.Error("a file that matches no pattern was extracted")
	}
	_, err := Extract(tempRoot(t), &archive, ExtractOptions{Paths: paths})
	must(t, err)
}

func TestTimesAreKept(t *testing.T) {
	from, to := treeOf(t, "mkdir d; echo 1 >d/f"), tempRoot(t)
	at := time.Unix(1_000_000_000, 123_456_000)
	must(t, from.Chtimes("d/f", at, at))
	must(t, from.Chtimes("d", at, at))
	for _, times := range []bool{false, true} {
		var archive bytes.Buffer
		must(t, Pack(from, PackOptions{Times: times})(&archive))
		_, err := Extract(to, &archive, ExtractOptions{Replace: true})
		must(t, err)
		for _, name := range []string{"d", "d/f"} {
			if info, _ := to.Stat(name); info.ModTime().Equal(at) != times || info.ModTime().Before(at) {
				t.Errorf("times %v: %s has %v", times, name, info.ModTime())
			}
		}
	}
}

// FuzzExtract builds an archive from lines of "TYPE NAME TARGET", which reaches deeper
// than mutated tars do, and also extracts the text itself.
func FuzzExtract(f *testing.F) {
	for _, script := range []string{
		"0 d/e/f\n2 d/e/f ../../x\n1 g d/e/f", "1 a mine", "1 a ../secret", "2 a ..\n0 a/secret", "2 a .\n2 b a/..",
		"0 a\n1 b a\n1 b a\n1 a a", "5 exit", "0 exit/secret", "1 a exit/secret", "5 ..", "3 null", "2 d/a ..\n2 d/a/b ../..",
	} {
		f.Add(script, true, false)
		f.Add(script, false, true)
	}
	f.Fuzz(func(t *testing.T, script string, replace, snapshot bool) {
		var headers []tar.Header
		for line := range strings.Lines(script) {
			if words := append(strings.Fields(line), ""); len(words) > 2 {
				headers = append(headers, tar.Header{Typeflag: words[0][0], Name: words[1], Linkname: words[2], Mode: 0o6777, ModTime: time.Unix(1, 0)})
			}
		}
		archive, err := archiveOf(headers...)
		if err != nil || len(headers) == 0 {
			archive = bytes.NewBufferString(script)
		}
		around := tempRoot(t)
		must(t, WriteFile(around, "secret", 0o600, strings.NewReader("secret")))
		must(t, WriteFile(around, "root/mine", 0o600, strings.NewReader("mine")))
		must(t, around.Symlink("..", "root/exit"))
		outside := func() map[string]string {
			state := map[string]string{}
			entries, _ := os.ReadDir(around.Name())
			for _, e := range slices.DeleteFunc(entries, fs.DirEntry.IsDir) {
				info, _ := e.Info()
				id, _ := identify(info)
				state[e.Name()] = fmt.Sprint(info.Mode(), info.Size(), info.ModTime(), id)
			}
			info, _ := around.Stat(".")
			state["."] = fmt.Sprint(info.Mode(), info.ModTime())
			return state
		}
		before := outside()
		root, err := os.OpenRoot(filepath.Join(around.Name(), "root"))
		must(t, err)
		defer root.Close()
		_, _ = Extract(root, archive, ExtractOptions{Replace: replace, Snapshot: snapshot, MaxBytes: 1 << 20, Unsafe: func(error) {}})
		if after := outside(); !maps.Equal(before, after) {
			t.Errorf("outside the root: %v became %v", before, after)
		}
		_ = root.Remove("exit") // the archive may link to what the user put there
		must(t, filepath.Walk(root.Name(), func(file string, info fs.FileInfo, err error) error {
			if err != nil {
				return nil // the path is too long
			}
			to, err := filepath.EvalSymlinks(file)
			id, _ := identify(info)
			switch {
			case err == nil && !snapshot && !Within(to, root.Name()):
				t.Errorf("%s leads to %s", file, to)
			case info.Mode()&^(fs.ModePerm|fs.ModeDir|fs.ModeSymlink|fs.ModeSticky) != 0, strings.HasPrefix(info.Name(), ".holdfast-") && !strings.Contains(script, ".holdfast-"):
				t.Errorf("%s was created with mode %v", file, info.Mode())
			case info.Mode() == 0o600 && info.Size() == 4 && id != (fileID{}):
				t.Errorf("%s is a hard link to a file that was there before", file)
			}
			return nil
		}))
	})
}
