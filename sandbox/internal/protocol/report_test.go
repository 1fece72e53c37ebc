package protocol

import (
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestEachStartFailureHasItsMessage(t *testing.T) {
	for _, c := range []struct {
		stage int32
		errno unix.Errno
		want  string
	}{
		{StageWorkDir, unix.ENOENT, "working directory: no such file"},
		{StageExec, unix.ENOENT, "command not found"},
		{StageExec, unix.EACCES, "may not be executed"},
		{StageExec, unix.ENOEXEC, "not a program for this machine"},
		{StageExec, unix.E2BIG, "execute the command: argument list too long"},
		{StageTerminal, unix.ENOSPC, "16 terminals"},
		{StageFork, unix.EAGAIN, "create the command's process"},
		{StageMessage, unix.EBADMSG, "hand over the task"},
	} {
		if got := StartFailure(Report{Step: c.stage, Errno: int32(c.errno)}); !strings.Contains(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestMessagesAreBounded(t *testing.T) {
	for _, size := range []int{ReportSize - 1, ReportSize, ReportSize + 1} {
		if _, ok := DecodeReport(make([]byte, size)); ok != (size == ReportSize) {
			t.Errorf("a report of %d bytes is accepted: %t", size, ok)
		}
	}
	const quotes = 2
	for size, fits := range map[int]bool{MaxControlMessage: true, MaxControlMessage + 1: false} {
		if _, err := EncodeJSON(strings.Repeat("x", size-quotes)); (err == nil) != fits {
			t.Errorf("a request of %d bytes: %v", size, err)
		}
	}
	if got := Candidates("p", []string{"PATH=" + strings.Repeat("/a:", 100)}); len(got) != MaxCandidates {
		t.Errorf("%d candidates, want %d", len(got), MaxCandidates)
	}
	if got := Candidates("p", []string{"PATH=/first", "PATH=/" + strings.Repeat("x", MaxPath) + ":/b"}); !slices.Equal(got, []string{"/b/p"}) {
		t.Errorf("got %.20q, want only the short directory of the last PATH", got)
	}
}
