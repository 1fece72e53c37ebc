package holdfast_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// holdfast-client starts quickly only while it initializes none of a node's packages.
func TestSmallClientImportsNoNode(t *testing.T) {
	imports := func(tags string) (heavy []string) {
		list := exec.CommandContext(t.Context(), "go", "list", "-deps", "-tags", tags, "./cmd/holdfast")
		list.Env = append(os.Environ(), "GOOS=linux", "CGO_ENABLED=0")
		out, err := list.CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		for _, name := range strings.Fields(string(out)) {
			own, ours := strings.CutPrefix(name, module+"/")
			top, _, _ := strings.Cut(own, "/")
			ofNode := top != "client" && top != "internal" && top != "cmd"
			slowToStart := own == "internal/bucket" || own == "internal/imagebuild/dockerfile"
			if ours && (ofNode || slowToStart) {
				heavy = append(heavy, own)
			}
		}
		return heavy
	}
	if heavy := imports("clientonly"); len(heavy) > 0 {
		t.Errorf("holdfast-client imports %s: give the files that need them the constraint 'linux && !clientonly', and a stand-in in platform_other.go", heavy)
	}
	whole := imports("")
	for _, name := range []string{"node", "fsm", "sandbox"} {
		if !slices.Contains(whole, name) {
			t.Errorf("the test does not see that the whole binary imports %s", name)
		}
	}
}

func TestSmallClientPassesOnWhatNeedsANode(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has holdfast-client")
	}
	dir := t.TempDir()
	client := filepath.Join(dir, "holdfast-client")
	build := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-buildvcs=false", "-tags", "clientonly", "-ldflags", "-s -w", "-o", client, "./cmd/holdfast")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if err := os.WriteFile(filepath.Join(dir, "holdfast"), []byte("#!/bin/sh\nprintf 'holdfast %s' \"$*\"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	for arguments, want := range map[string]bool{
		"start --data d": true, "backup list d": true, "doctor sandbox": true, "seal status --data d": true,
		"version": false, "doctor network --help": false,
	} {
		run := exec.CommandContext(t.Context(), client, strings.Fields(arguments)...)
		run.Dir, run.Env = dir, []string{"HOME=" + dir}
		out, err := run.CombinedOutput()
		if passedOn := string(out) == "holdfast "+arguments; err != nil || passedOn != want {
			t.Errorf("holdfast-client %s: %v\n%s", arguments, err, out)
		}
	}
}
