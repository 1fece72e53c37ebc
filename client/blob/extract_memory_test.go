package blob

import (
	"archive/tar"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"
)

func liveHeapBytes() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestExtractKeepsNoPAXRecords(t *testing.T) {
	const entries = 40
	at := time.Unix(1700000000, 0)
	r, w := io.Pipe()
	defer r.Close()
	go func() {
		archive := tar.NewWriter(w)
		records := map[string]string{"comment": strings.Repeat("x", 1_000_000)}
		for i := range entries {
			kind := []byte{tar.TypeReg, tar.TypeDir}[i%2]
			_ = archive.WriteHeader(&tar.Header{Typeflag: kind, Name: fmt.Sprint("ü", i), ModTime: at, PAXRecords: records}) // Close repeats the error
		}
		_ = archive.WriteHeader(&tar.Header{Typeflag: tar.TypeFifo, Name: "fifo"})
		w.CloseWithError(archive.Close())
	}()
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	before, most, seen := liveHeapBytes(), int64(0), 0
	_, err = Extract(root, r, ExtractOptions{Snapshot: true, Done: func(*tar.Header) {
		seen++
		most = max(most, liveHeapBytes()-before)
	}})
	if err != nil || seen != entries || most > 15<<20 {
		t.Fatalf("%d entries took %d MiB: %v", seen, most>>20, err)
	}
	if info, err := root.Stat("ü1"); err != nil || !info.ModTime().Equal(at) {
		t.Errorf("a directory lost its time: %v, %v", info, err)
	}
}
