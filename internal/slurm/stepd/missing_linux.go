package stepd

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"holdfast/internal/shell"

	"golang.org/x/sys/unix"
)

// A search passes over a program that the job lacks, such as a conda environment's python3, and runs the next
// of that name. So a stub that fails takes its place. A name that no other directory has needs none, and
// a script that looks for an optional tool then finds that it is absent.

// notFoundCode is a shell's for a command that it cannot find.
const notFoundCode = 127

const missingAdvice = "install it in a shared directory, or have an admin add its directory to the nodes' sandbox.account_paths"

// writeStubs takes Settings.Programs, and returns the directories of which the job lacks any.
func writeStubs(programs map[string][]string, search string) (lacking []string, _ error) {
	for _, dir := range slices.Sorted(maps.Keys(programs)) {
		missing := missingFrom(dir, programs[dir])
		if len(missing) == 0 {
			continue
		}
		lacking = append(lacking, dir)
		replaced := slices.DeleteFunc(missing, func(name string) bool { return shell.FindProgram(name, search) == name })
		if err := writeStubDir(dir, replaced); err != nil {
			return nil, fmt.Errorf("mark the programs of %s as missing: %w", dir, err)
		}
	}
	return lacking, nil
}

func missingFrom(dir string, names []string) []string {
	entries, _ := os.ReadDir(dir) // then each name is tried
	isFile := map[string]bool{}
	for _, entry := range entries {
		isFile[entry.Name()] = entry.Type().IsRegular()
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		isJobsOwn := name == "srun" || slices.Contains(linkedCommands, name)
		return isJobsOwn || isFile[name] || unix.Access(dir+"/"+name, unix.X_OK) == nil
	})
}

func writeStubDir(dir string, names []string) error {
	if len(names) == 0 {
		return nil
	}
	stubs := StubDir(dir)
	quoted := "'" + strings.ReplaceAll(dir, "'", `'\''`) + "'"
	script := fmt.Sprintf("#!/bin/sh\nprintf '%%s/%%s: this program of your PATH, or the target of its link, is not shared with the job: %%s\\n' %s \"${0##*/}\" \"%s\" >&2\nexit %d\n",
		quoted, missingAdvice, notFoundCode)
	draft := fmt.Sprintf("%s.%d", stubs, os.Getpid()) // steps that join the job write the same stubs, also while one runs
	err := errors.Join(os.MkdirAll(stubs, 0o700), os.WriteFile(draft, []byte(script), 0o700), os.Rename(draft, stubs+".sh"))
	for _, name := range names {
		if linkErr := os.Symlink(stubs+".sh", stubs+"/"+name); !errors.Is(linkErr, os.ErrExist) {
			err = errors.Join(err, linkErr)
		}
	}
	return err
}

// withStubs puts the stubs of each directory of a search path before it.
func withStubs(search string) string {
	if _, err := os.Stat(missingDir); err != nil {
		return search
	}
	var dirs []string
	for dir := range strings.SplitSeq(search, ":") {
		if _, err := os.Stat(StubDir(dir)); err == nil {
			dirs = append(dirs, StubDir(dir))
		}
		dirs = append(dirs, dir)
	}
	return strings.Join(dirs, ":")
}

// withoutStubs undoes withStubs. It also returns the stubs, in the form of Settings.Programs.
func withoutStubs(search string) (_ string, programs map[string][]string) {
	programs = map[string][]string{}
	dirs := slices.DeleteFunc(strings.Split(search, ":"), func(dir string) bool { return strings.HasPrefix(dir, missingDir) })
	for _, dir := range dirs {
		stubs, _ := os.ReadDir(StubDir(dir)) // most have none
		for _, stub := range stubs {
			programs[dir] = append(programs[dir], stub.Name())
		}
	}
	return strings.Join(dirs, ":"), programs
}

// explainNotFound follows the end of a script that may have failed for a program without a stub.
func (s *supervisor) explainNotFound() {
	if s.code == notFoundCode && len(s.lacking) > 0 {
		s.report("if a command was not found: the job lacks programs of %s from your PATH; %s", strings.Join(s.lacking, ", "), missingAdvice)
	}
}
