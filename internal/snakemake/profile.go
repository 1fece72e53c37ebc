package snakemake

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"holdfast/internal/lazyregexp"
)

// Profile describes a Snakemake profile that runs jobs through the CLI.
type Profile struct {
	Version     int      // Snakemake's major version
	Program     []string // the CLI, with its connection flags
	SubmitFlags []string
	MemoryBytes int64 // of a rule that names none; 0 is the default
}

// commonSettings come last in config.yaml. Snakemake's own default resources would give
// every job a disk. Rules pass mem_mb to programs, so it must be the real limit. Without
// rerun-incomplete, a run after Ctrl-C would resume the cancelled tasks, and fail.
const commonSettings = `jobs: 100
rerun-incomplete: true
max-status-checks-per-second: 10
default-resources:
  - mem_mb=%d
  - disk_mb=int(4*input.size_mb)
`

// Write creates the profile in dir. It replaces no file.
func (p Profile) Write(dir string) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := create(filepath.Join(dir, "config.yaml"), p.config(dir), 0o644); err != nil {
		return err
	}
	for _, action := range []string{"submit", "status", "cancel"} {
		if err := create(filepath.Join(dir, "holdfast-"+action), p.script(action), 0o755); err != nil {
			return err
		}
	}
	return nil
}

func (p Profile) config(dir string) string {
	// Snakemake expands braces in the first and runs it and the second in a shell. It
	// executes the third directly, which is why these are scripts.
	submit := strings.NewReplacer("{", "{{", "}", "}}").Replace(shellQuote(filepath.Join(dir, "holdfast-submit")))
	status := shellQuote(filepath.Join(dir, "holdfast-status"))
	cancel := filepath.Join(dir, "holdfast-cancel")

	format := "cluster: %s\ncluster-status: %s\ncluster-cancel: %s\n"
	if p.Version >= 8 {
		format = `executor: cluster-generic
cluster-generic-submit-cmd: %s
cluster-generic-status-cmd: %s
cluster-generic-cancel-cmd: %s
cluster-generic-cancel-nargs: 1000
# Everything but the source cache, which is outside the workflow's directory.
shared-fs-usage: [input-output, persistence, software-deployment, sources, storage-local-copies]
`
	}
	megabytes := (cmp.Or(p.MemoryBytes, defaultMemoryBytes) + 1e6 - 1) / 1e6
	return fmt.Sprintf(format+commonSettings, strconv.Quote(submit), strconv.Quote(status), strconv.Quote(cancel), megabytes)
}

func (p Profile) script(action string) string {
	words := slices.Concat(p.Program, []string{"snakemake", action})
	if action == "submit" {
		words = append(words, p.SubmitFlags...)
	}
	for i, word := range words {
		words[i] = shellQuote(word)
	}
	return fmt.Sprintf("#!/bin/sh\nexec %s \"$@\"\n", strings.Join(words, " "))
}

var plainWord = lazyregexp.New(`^[\w./:=,@%+-]+$`)

func shellQuote(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

func create(file, text string, mode os.FileMode) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}
