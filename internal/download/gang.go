package download

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"

	"holdfast/client"
	"holdfast/client/blob"
)

// splitMember returns the follower in whose directory a name is, and the name within that. Any other name has rank 0.
func splitMember(name string) (rank int, own string) {
	top, below, _ := strings.Cut(name, "/")
	rank, err := strconv.Atoi(top[strings.LastIndex(top, "-")+1:])
	if err != nil || rank == 0 || top != client.MemberName(rank) {
		return 0, name
	}
	return rank, below
}

// outputMatcher tests a name against a spec's outputs. For a gang, it accepts the members of one of any size.
// If the outputs cannot be read, any name may be one.
func outputMatcher(spec *client.TaskSpec) func(name string) bool {
	var declared []string
	for _, output := range spec.Outputs {
		declared = append(declared, path.Clean(output))
	}
	match, err := blob.Matcher(declared...)
	if err != nil || len(declared) == 0 {
		return func(string) bool { return true }
	}
	return func(name string) bool {
		_, own := splitMember(name)
		return match(name) || spec.Gang > 0 && match(own)
	}
}

// CheckGangDir refuses a directory for a gang's outputs if it has such outputs of a member that this gang lacks.
// They would pass for a part of its result.
func CheckGangDir(dir string, spec *client.TaskSpec) error {
	if spec.Gang == 0 || len(spec.Outputs) == 0 {
		return nil
	}
	isOutput := outputMatcher(spec)
	entries, _ := os.ReadDir(dir) // it may not exist yet
	for _, member := range entries {
		if rank, _ := splitMember(member.Name()); rank < spec.Gang {
			continue
		}
		err := fs.WalkDir(os.DirFS(dir), member.Name(), func(name string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() || isClutter(entry.Name()) || !isOutput(name) {
				return nil
			}
			return fmt.Errorf("%s is from a larger gang, and would be mixed with the outputs of this one of %d: delete %s or move it away, or use another directory",
				filepath.Join(dir, name), spec.Gang, filepath.Join(dir, member.Name()))
		})
		if err != nil {
			return err
		}
	}
	return nil
}
