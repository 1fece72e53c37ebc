package client

import (
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/internal/private"
)

// warnOfPrivateFiles gives one warning for all inputs of an upload.
func (u *inputUpload) warnOfPrivateFiles() {
	if u.Warn == nil {
		return
	}
	if warning := privateWarning(slices.Collect(maps.Keys(u.byPath))); warning != "" {
		u.Warn(warning)
	}
}

// privateWarning names what looks private in the directories among some local inputs, or
// is "". Those files are still uploaded, because the task may need them. A hidden name alone
// is no reason: the well-known stores of credentials are refused instead.
func privateWarning(inputs []Input) string {
	var found []string
	for _, in := range inputs {
		if info, err := os.Stat(in.Path); err != nil || !info.IsDir() {
			continue
		}
		list, err := readIgnoreFile(in.Path)
		if err != nil {
			continue // the upload reports it
		}
		for _, name := range private.Find(in.Path, in.FollowLinks, list.ignores) {
			if !strings.HasPrefix(path.Base(name), ".") && !list.decides(name) {
				found = append(found, filepath.Join(in.Path, name))
			}
		}
	}
	if len(found) == 0 {
		return ""
	}
	return fmt.Sprintf("uploading files that look private: %s. To leave them out, list them in %s at the top of the input directory", private.List(found), IgnoreFile)
}
