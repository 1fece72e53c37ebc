//go:build !unix

package blob

import (
	"io/fs"
	"os"
	"time"
)

// identify finds neither hard links nor holes on this system.
func identify(info fs.FileInfo) (id fileID, allocated int64) { return fileID{}, info.Size() }

// fileVersion cannot tell on this system whether a file has changed.
func fileVersion(*os.File) (version string, changedAt time.Time) { return "", time.Time{} }
