package sandbox

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// guards P7
func TestOnlyTheRecordedClientIsMounted(t *testing.T) {
	needRoot(t)
	const content = "the client"
	replace := func(name, text string) {
		mustDo(t, os.WriteFile(name+".new", []byte(text), 0o755), os.Chmod(name+".new", 0o755), os.Rename(name+".new", name))
	}
	for name, c := range map[string]struct {
		change func(path string)
		logged string
	}{
		"upgraded":       {func(p string) { replace(p, "the others") }, "another build"},
		"overwritten":    {func(p string) { mustDo(t, os.WriteFile(p, []byte("another client"), 0)) }, "another build"},
		"group-writable": {func(p string) { mustDo(t, os.Chmod(p, 0o775)) }, "others can write"},
		"world-writable": {func(p string) { mustDo(t, os.Chmod(p, 0o757)) }, "others can write"},
		"a user's":       {func(p string) { mustDo(t, os.Chown(p, 4001, 0)) }, "others can write"},
		"private":        {func(p string) { mustDo(t, os.Chmod(p, 0o700)) }, "not every user"},
		"a named pipe":   {func(p string) { mustDo(t, os.Remove(p), unix.Mkfifo(p, 0o755)) }, "not a regular file"},
		"removed":        {func(p string) { mustDo(t, os.Remove(p)) }, ""},
	} {
		var log bytes.Buffer
		path := filepath.Join(diskDir(t), "holdfast-client")
		client := &clientProgram{ClientProgram: ClientProgram{path, fmt.Sprintf("%x", sha256.Sum256([]byte(content)))}, log: hclog.New(&hclog.LoggerOptions{Output: &log})}
		mountsClient := func() bool {
			mount, err := client.openOrSelf()
			mustDo(t, err)
			defer mount.Close()
			var fs unix.Statfs_t
			mustDo(t, unix.Fstatfs(int(mount.Fd()), &fs))
			if fs.Flags&unix.ST_RDONLY == 0 {
				t.Errorf("%s: the mount is writable", name)
			}
			info, err := os.Stat(linux.ProcPath(mount))
			mustDo(t, err)
			return !IsProgram(info)
		}
		replace(path, content)
		if !mountsClient() {
			t.Fatalf("%s: the right client was refused: %s", name, &log)
		}
		c.change(path)
		for range 2 {
			if mountsClient() {
				t.Errorf("%s: the client was mounted", name)
			}
		}
		if !strings.Contains(log.String(), c.logged) || strings.Count(log.String(), "\n") > 1 {
			t.Errorf("%s: logged %q", name, &log)
		}
		replace(path, content)
		if !mountsClient() {
			t.Errorf("%s: the client stays refused after its repair", name)
		}
	}
}
