package clispec

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

// maxStdin is the size limit of a whole spec.
const maxStdin = 64 << 10

// Stdin is what an upload has to do about standard input. The zero value is nothing.
type Stdin struct {
	large    io.Reader // it does not fit in the spec
	withheld bool
}

func (s *Flags) sendStdin(t *client.TaskSpec, stdin io.Reader) error {
	b, err := io.ReadAll(io.LimitReader(stdin, maxStdin+1))
	if err != nil {
		return fmt.Errorf("read standard input: %w", err)
	}
	// The server adds defaults, which take less than 128 bytes.
	if rest, _ := client.EncodeSpec(*t); len(b)+len(rest)+128 > maxStdin {
		s.Input.large = unread(b, stdin)
	} else if utf8.Valid(b) {
		t.Stdin = string(b)
	} else {
		t.StdinBase64 = b
	}
	return nil
}

// AdoptStdin follows Spec, and decides about standard input if no flag has. It takes nothing from
// the caller, since in a shell's loop that input belongs to the next command.
func (s *Flags) AdoptStdin(f *pflag.FlagSet, t *client.TaskSpec, stdin io.Reader) error {
	if namesStdin(f) {
		return nil
	}
	if whole := UntouchedFile(stdin); whole != nil {
		s.Stdin = true
		return s.sendStdin(t, whole)
	}
	s.Input.withheld = hasInput(stdin)
	return nil
}

// namesStdin reports whether a flag says what standard input is for.
func namesStdin(f *pflag.FlagSet) (names bool) {
	f.Visit(func(flag *pflag.Flag) {
		switch value := flag.Value.String(); flag.Name {
		case "stdin":
			names = true
		case "each-line", "each-row", "input", "secret": // these read a local file
			names = names || value == "-" || strings.Contains(value, "/dev/stdin") || strings.Contains(value, "/fd/0")
		}
	})
	return names
}

const unsentInput = "standard input is not sent to the command: add --stdin to send it, or </dev/null to give it an empty one"

// HintUnsentInput follows AdoptStdin, and points out input that the task did not get.
func (s *Flags) HintUnsentInput(a *cli.App, f *pflag.FlagSet) {
	if !s.Stdin && !a.JSON && !namesStdin(f) && (s.Input.withheld || hasInput(a.In)) {
		a.Note(unsentInput)
	}
}

// HintUnsentInput points out input from a pipe or file, for a command that has sent none.
func HintUnsentInput(a *cli.App) {
	if hasInput(a.In) {
		a.Note(unsentInput)
	}
}

// fileOf returns nil unless standard input is a file of the operating system.
func fileOf(stdin io.Reader) (*os.File, fs.FileInfo) {
	if input, ok := stdin.(*cli.Input); ok {
		stdin = input.From
	}
	if f, ok := stdin.(*os.File); ok {
		if info, err := f.Stat(); err == nil {
			return f, info
		}
	}
	return nil, nil
}

// UntouchedFile returns a reader that leaves the offset as it is, if standard input is a regular
// file that nothing has read from, and is not empty. Otherwise it returns nil.
func UntouchedFile(stdin io.Reader) io.Reader {
	f, info := fileOf(stdin)
	if f == nil || !info.Mode().IsRegular() {
		return nil
	}
	if at, err := f.Seek(0, io.SeekCurrent); err != nil || at != 0 {
		return nil
	}
	if n, _ := f.ReadAt(make([]byte, 1), 0); n == 0 { // it may be open only for writing
		return nil
	}
	if info.Size() == 0 { // files in /proc have no size
		return struct{ io.Reader }{io.NewSectionReader(f, 0, math.MaxInt64)}
	}
	return io.NewSectionReader(f, 0, info.Size())
}

// hasInput reports whether data waits in standard input, or is on its way.
func hasInput(stdin io.Reader) bool {
	f, info := fileOf(stdin)
	switch {
	case f == nil:
		return false
	case info.Mode().IsRegular():
		offset, err := f.Seek(0, io.SeekCurrent)
		return err == nil && offset < info.Size()
	}
	// In this order, a writer that exits meanwhile is not missed.
	return info.Mode()&fs.ModeNamedPipe != 0 && (isFedByRelative(info) || pipeHasData(f))
}

// unread returns all of standard input after its head was read. For a regular file that is
// an *io.SectionReader, which has a size and needs no copy.
func unread(head []byte, stdin io.Reader) io.Reader {
	if whole, ok := stdin.(*io.SectionReader); ok {
		return io.NewSectionReader(whole, 0, whole.Size())
	}
	stream := io.MultiReader(bytes.NewReader(head), stdin)
	f, info := fileOf(stdin)
	if f == nil || !info.Mode().IsRegular() {
		return stream
	}
	at, err := f.Seek(0, io.SeekCurrent)
	if err != nil || at > info.Size() { // files in /proc have no size
		return stream
	}
	if _, err := f.Seek(info.Size(), io.SeekStart); err != nil { // a shell's next command shares the offset
		return stream
	}
	start := at - int64(len(head))
	return io.NewSectionReader(f, start, info.Size()-start)
}
