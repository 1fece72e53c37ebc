package mcpserver

import (
	"bytes"
	"context"
	"io"
	"slices"
	"testing"

	"holdfast/node/internal/storage/workcopy/savefile"
)

func TestCheckOfOutputsSkipsLargeFiles(t *testing.T) {
	save, err := pack([]decodedFile{{path: "/work/a", content: []byte("small")}, {path: "/work/big", content: make([]byte, 2*minSeekBytes)}, {path: "/work/out/1"}})
	if err != nil {
		t.Fatal(err)
	}
	var opened []*bytes.Reader
	find := func(ctx context.Context) ([]string, error) {
		reader := &seekingReader{ctx: ctx, open: func(offset int64) (io.Reader, error) {
			opened = append(opened, bytes.NewReader(save[offset:]))
			return opened[len(opened)-1], nil
		}}
		return savefile.OutputsWithFiles(func() io.Reader { return reader }, []string{"out", "new"})
	}
	if got, err := find(t.Context()); err != nil || !slices.Equal(got, []string{"out"}) {
		t.Fatalf("got %q, %v", got, err)
	}
	if len(opened) != 2 || opened[0].Len() < 2*minSeekBytes {
		t.Errorf("it was opened %d times, and the first left %d bytes unread", len(opened), opened[0].Len())
	}
	late, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := find(late); err == nil {
		t.Error("it went on after its deadline")
	}
}
