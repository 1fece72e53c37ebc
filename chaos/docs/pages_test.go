package docs_test

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"holdfast/chaos/cluster"
	"holdfast/chaos/docs"
	"holdfast/chaos/suite"
)

// build runs when a test first needs the binary, which those of the quick suite do not.
var build = func() (string, error) { return *given, nil }

// binary is the holdfast that the pages talk about.
func binary(t *testing.T) string {
	t.Helper()
	path, err := build()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

var given = flag.String("binary", "", "path of a holdfast to try, instead of building it")

func TestMain(m *testing.M) { os.Exit(run(m)) }

func run(m *testing.M) int {
	flag.Parse()
	// Each page runs up to four nodes: more at a time only starve them.
	if err := flag.Set("test.parallel", "2"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	if *given != "" {
		return m.Run()
	}
	dir, err := os.MkdirTemp("", "holdfast-docs-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	build = sync.OnceValues(func() (string, error) { return cluster.Built(dir, false) })
	return m.Run()
}

// needRoot skips where sandboxes and namespaces cannot work, except in CI.
func needRoot(t *testing.T) {
	t.Helper()
	switch {
	case os.Geteuid() == 0:
	case os.Getenv("CI") == "true":
		t.Fatal("these tests need root")
	default:
		t.Skip("needs root")
	}
}

const root = "../.."

const (
	manualDir = root + "/docs"
	readme    = "../README.md"
)

// pages are the manual's and the README, by their paths from manualDir.
func pages(t *testing.T) map[string]string {
	t.Helper()
	out, err := docs.Pages(manualDir)
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(manualDir, readme))
	if err != nil {
		t.Fatal(err)
	}
	out[readme] = string(text)
	return out
}

// patience bounds a whole page. A quiet machine needs a small part of it.
const patience = 5 * time.Minute

// TestPages runs every command of every page, in order.
func TestPages(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	for name, text := range pages(t) {
		blocks, err := docs.Blocks(text)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if !runs(blocks) {
			continue
		}
		t.Run(filepath.Base(name), func(t *testing.T) {
			needRoot(t)
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			runPage(t, ctx, newShell(t, binary(t)), name, blocks)
		})
	}
}

func runs(blocks []docs.Block) bool {
	for _, b := range blocks {
		if b.Lang == "sh" && !b.Has("manual") {
			return true
		}
	}
	return false
}

func runPage(t *testing.T, ctx context.Context, s *shell, name string, blocks []docs.Block) {
	t.Helper()
	stop := context.AfterFunc(ctx, s.kill)
	defer stop()
	for i, b := range blocks {
		t.Logf("%s line %d", name, b.Line)
		if file, ok := b.Value("file"); ok {
			if err := os.WriteFile(filepath.Join(s.dir, file), []byte(b.Text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if b.Lang != "sh" || b.Has("manual") {
			continue
		}
		want := ""
		if i+1 < len(blocks) && blocks[i+1].Lang == "text" && blocks[i+1].Has("output") {
			want = blocks[i+1].Text
		}
		if b.Has("background") {
			s.background(t, ctx, b.Text, want)
			continue
		}
		exit, err := b.Exit()
		if err != nil {
			t.Fatalf("%s line %d: %v", name, b.Line, err)
		}
		if err := prints(s.run(t, b.Text, exit), want); err != nil {
			t.Fatalf("%s line %d: %v", name, b.Line, err)
		}
	}
}

// The comparison itself must be able to say no.
func TestPrints(t *testing.T) {
	out := "Cluster    abc\nLeader     x at 1\n\nn1  leader  yes\n"
	for want, ok := range map[string]bool{
		"":                             true,
		"Cluster abc\nn1 leader yes\n": true,
		"Leader ... at ...\n":          true,
		"Leader\n":                     false,
		"n1 leader yes\nCluster abc\n": false,
		"Cluster a.c\n":                false,
		"Cluster abc\nCluster abc\n":   false,
	} {
		if err := prints(out, want); (err == nil) != ok {
			t.Errorf("%q: %v, want %v", want, err, ok)
		}
	}
}
