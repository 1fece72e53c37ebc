package workdir

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"holdfast/node/internal/storage/workcopy/savefile"
)

// This file warns of an output that has nothing but the files of the task's save, as after a trial in its workspace.

// maxSavedOutputFiles bounds the time and memory of the check. Further files count as written.
const maxSavedOutputFiles = 10_000

// fileVersion differs once a file has been written, or its mode has changed.
type fileVersion struct {
	name          string
	size, modTime int64
	mode          fs.FileMode
}

// savedOutputs is what a save has in a task's outputs before its command runs.
type savedOutputs struct {
	declared []string
	outputs  []savefile.Output // of declared
	files    map[fileVersion]bool
}

// findSavedOutputs takes the directories of ClearOutputs. It leaves out what it cannot read.
func findSavedOutputs(ctx context.Context, upper *os.Root, layerDirs, declared []string) *savedOutputs {
	below := openSaveLayers(layerDirs)
	defer below.close()
	roots := slices.Concat([]*os.Root{upper}, below.roots)
	s := &savedOutputs{files: map[fileVersion]bool{}}
	for _, name := range declared {
		isEverything := strings.Trim(name, "*./") == "" // which asks for the save's files too
		output, err := savefile.LocateOutput(name, readlinkIn(roots))
		if err == nil && !isEverything {
			s.declared = append(s.declared, name)
			s.outputs = append(s.outputs, output)
		}
	}
	for _, root := range roots {
		_ = eachOutputFile(ctx, root, s.outputs, func(name string, _ fs.DirEntry) error {
			if len(s.files) >= maxSavedOutputFiles {
				return fs.SkipAll
			}
			if version, err := versionOf(root, name); err == nil {
				s.files[version] = true
			}
			return nil
		})
	}
	return s
}

func versionOf(root *os.Root, name string) (fileVersion, error) {
	info, err := root.Lstat(name)
	if err != nil {
		return fileVersion{}, err
	}
	return fileVersion{name, info.Size(), info.ModTime().UnixNano(), info.Mode()}, nil
}

// warning names the first output that the command has left as it was in the working directory, or is empty.
func (s *savedOutputs) warning(ctx context.Context, dir *os.Root) string {
	if len(s.files) == 0 {
		return ""
	}
	for i, output := range s.outputs {
		if s.isUnwritten(ctx, dir, output) {
			return fmt.Sprintf("the command did not write the output %.100q, which has only the files of its save: to start without those, add --fresh-outputs (fresh_outputs)", s.declared[i])
		}
	}
	return ""
}

// isUnwritten is false for an output with only empty files, such as .gitkeep, which pass for no result.
func (s *savedOutputs) isUnwritten(ctx context.Context, dir *os.Root, output savefile.Output) bool {
	var hasData, written bool
	err := eachOutputFile(ctx, dir, []savefile.Output{output}, func(name string, _ fs.DirEntry) error {
		version, err := versionOf(dir, name)
		if err != nil || !s.files[version] {
			written = true
			return fs.SkipAll
		}
		hasData = hasData || version.size > 0
		return nil
	})
	return err == nil && hasData && !written
}
