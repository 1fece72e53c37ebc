package stepd

import (
	"bytes"
	"os"
	"strings"
	"sync"
	"testing"
	"time"
)

// sharedFile returns a file that copies take turns to append to.
func sharedFile(t *testing.T) *os.File {
	dir, usual := t.TempDir(), lockTable
	lockTable = dir + "/locks"
	t.Cleanup(func() { lockTable = usual })
	if err := os.WriteFile(lockTable, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	file, err := os.OpenFile(dir+"/out", os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { file.Close() })
	return file
}

func contentOf(t *testing.T, file *os.File) string {
	text, err := os.ReadFile(file.Name())
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestTextWaitsForItsLineAndBinaryDataDoesNot(t *testing.T) {
	for name, c := range map[string]struct {
		reads []string
		want  string
	}{
		"text":               {[]string{"a\nb"}, "a\n"},
		"Latin-1":            {[]string{"\xe9\n\xe8", "\xff"}, "\xe9\n"},
		"binary data":        {[]string{"\x1f\x8b\x00\nb"}, "\x1f\x8b\x00\nb"},
		"an earlier NUL":     {[]string{"\x00", "a\nb"}, "\x00a\nb"},
		"a NUL after a part": {[]string{"a\nb", "\x00"}, "a\nb\x00"},
	} {
		w := &lineWriter{file: sharedFile(t)}
		for _, read := range c.reads {
			if _, err := w.Write([]byte(read)); err != nil {
				t.Fatal(err)
			}
		}
		if got := contentOf(t, w.file); got != c.want {
			t.Errorf("%s: the file has %q, want %q", name, got, c.want)
		}
	}
}

func TestLargeAppendsStayWhole(t *testing.T) {
	const records = 40
	for name, line := range map[string]string{"text": "x\n", "binary data": "x\x00\n"} {
		file := sharedFile(t)
		recordOf := func(letter string) []byte { return bytes.Repeat([]byte(strings.Replace(line, "x", letter, 1)), 60_000) }
		var steps sync.WaitGroup
		for _, letter := range []string{"a", "b", "c"} {
			s, err := stepOf("-n1 --open-mode=append -o " + file.Name() + " a")
			if err != nil {
				t.Fatal(err)
			}
			streams := newTaskStreams(s)
			if err := streams.open(s, environ{}); err != nil {
				t.Fatal(err)
			}
			task := streams.files[0][1]
			steps.Go(func() {
				record := recordOf(letter)
				task.Fd() // it blocks from now on, as in a task
				for range records {
					if _, err := task.Write(record); err != nil {
						t.Error(err)
					}
				}
				streams.started() // closes the task's ends
				if err := streams.await(time.Minute); err != nil {
					t.Error(err)
				}
			})
		}
		steps.Wait()
		rest, whole := contentOf(t, file), 0
		for found := true; found && rest != ""; whole++ {
			rest, found = strings.CutPrefix(rest, string(recordOf(rest[:1])))
		}
		if rest != "" || whole != 3*records {
			t.Errorf("%s: record %d is broken up", name, whole)
		}
	}
}

func TestPausedOrStoppedStepHoldsNobodyUp(t *testing.T) {
	file := sharedFile(t)
	paused, stopped := &lineWriter{file: file, input: pipeReader{mayBeCut: true}}, &appendLock{}
	paused.lock.open(file)
	defer paused.close()
	stopped.open(file)
	defer stopped.close()
	if _, err := paused.Write([]byte("a\n")); err != nil {
		t.Fatal(err)
	}
	stopped.acquire()
	if !stopped.held {
		t.Fatal("a step that has paused keeps the lock")
	}
	if _, err := paused.Write([]byte("b\n")); err != nil {
		t.Fatal(err)
	}
	if got := contentOf(t, file); got != "a\nb\n" || !paused.lock.overdue {
		t.Errorf("the file has %q, and its writer will wait again: %v", got, !paused.lock.overdue)
	}
}
