//go:build unix

package tree

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/moby/patternmatcher"

	"holdfast/client"
)

const files = `echo outside >secret; mkdir root; cd root
mkdir -p src/sub/deep src/empty vendor/keep vendor/drop hidden cache/old
touch src/a.c src/b.md src/sub/c.c src/sub/deep/d.md vendor/keep/k vendor/drop/x hidden/h .env cache/old/x
ln src/a.c src/same.c; mkfifo src/pipe; ln -s .././a.c src/sub/link
ln -s /src/sub absolute; ln -s ../../src/a.c climbing; ln -s ../secret out; ln -s .env to-ignored; ln -s hidden to-hidden; ln -s loop loop`

func describe(t *testing.T, archive io.Reader) string {
	var names []string
	for in := tar.NewReader(archive); ; {
		h, err := in.Next()
		if err == io.EOF {
			return strings.Join(names, " ")
		} else if err != nil {
			t.Fatal(err)
		}
		marks := map[byte]string{tar.TypeLink: "=", tar.TypeSymlink: "->"}[h.Typeflag] + h.Linkname
		if h.PAXRecords[FileRecord] != "" {
			marks += "!"
		}
		if h.PAXRecords[IfMissingRecord] != "" {
			marks += "?"
		}
		names = append(names, h.Name+marks)
	}
}

func TestPack(t *testing.T) {
	dir := t.TempDir()
	if text, err := exec.Command("sh", "-ec", `cd "$0"; `+files, dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	root, err := os.OpenRoot(dir + "/root")
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	ignore, _ := patternmatcher.New([]string{".env", "vendor", "!vendor/keep", "cache", "!cache/*/keep"})
	source := Tree{Root: root, Ignore: ignore, Hidden: func(name string, _ fs.FileInfo) bool { return name == "hidden" }}
	const missing = "(missing)"
	for line, want := range map[string]string{
		"src":                        ". a.c b.md empty same.c=a.c sub sub/c.c sub/deep sub/deep/d.md sub/link->.././a.c",
		"/src/*.c":                   "a.c! same.c!",
		"*/sub/*.c":                  "c.c!",
		"none/*":                     "",
		"absolute/deep/":             ". d.md",
		"climbing":                   "climbing!",
		"vendor":                     ". keep keep/k",
		"--exclude=s* src":           ". a.c b.md empty",
		"--exclude=*.c src/[ab]*":    "b.md!",
		"--parents src/sub/c.c":      ". src? src/sub? src/sub/c.c",
		"--parents src/./**/*.md":    ". b.md sub? sub/deep? sub/deep/d.md",
		"--parents src/sub/./deep/":  ". deep deep/d.md",
		"--parents src/none":         missing,
		"out":                        missing,
		"../secret":                  missing,
		".env":                       missing,
		"to-ignored":                 missing,
		"vendor/drop":                missing,
		"cache":                      missing,
		"cache/old":                  missing,
		"cach*":                      "",
		"vend*":                      ". keep keep/k",
		"to-hidden/h":                missing,
		"h*/h":                       "",
		"src/a.c/below":              missing,
		"loop":                       `"loop" leads through too many links`,
		"--exclude=[ --parents src/": "--exclude: syntax error in pattern",
	} {
		var s client.FileSelection
		for word := range strings.FieldsSeq(line) {
			if pattern, ok := strings.CutPrefix(word, "--exclude="); ok {
				s.Exclude = append(s.Exclude, pattern)
			}
			s.Parents = s.Parents || word == "--parents"
			s.Path = word
		}
		var archive bytes.Buffer
		var got string
		if err := source.Pack(&archive, s); os.IsNotExist(err) {
			got = missing
		} else if err != nil {
			got = fmt.Sprint(err)
		} else {
			got = describe(t, &archive)
		}
		if got != want {
			t.Errorf("%s:\n got %s\nwant %s", line, got, want)
		}
	}
}

func TestDirectoryThatBecomesALinkIsNotEntered(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	if err != nil || root.Mkdir("dir", 0o755) != nil || root.Mkdir("hidden", 0o755) != nil {
		t.Fatal(err)
	}
	defer root.Close()
	source := Tree{Root: root, Hidden: func(name string, _ fs.FileInfo) bool {
		if name == "dir" && (root.Rename("dir", "moved") != nil || root.Symlink("hidden", "dir") != nil) {
			t.Error("the directory was not swapped")
		}
		return name == "hidden"
	}}
	if err := source.Pack(io.Discard, client.FileSelection{}); !strings.Contains(fmt.Sprint(err), "changed while") {
		t.Errorf("got %v", err)
	}
}
