package sandbox

import (
	"context"
	"io/fs"
	"os"
)

// Recheck notices that runsc was deleted or replaced after a successful Try, or that it is
// back. It reports whether Ability has changed, and runs runsc only if its file is new or
// was found wanting. Calls must not overlap.
func (g *GVisor) Recheck(ctx context.Context) bool {
	g.mu.Lock()
	worked, before := g.trial == nil, g.broken
	g.mu.Unlock()
	if !worked {
		return false
	}
	file, err := os.Stat(g.dir + "/runsc")
	if err == nil && (before != nil || !sameProgram(g.checked, file)) {
		err = g.checkVersion(ctx)
	}
	if ctx.Err() != nil {
		return false // a busy host proves nothing
	}
	g.checked = file
	g.mu.Lock()
	g.broken = err
	g.mu.Unlock()
	return (err == nil) != (before == nil)
}

func sameProgram(a, b fs.FileInfo) bool {
	return a != nil && os.SameFile(a, b) && a.Size() == b.Size() && a.Mode() == b.Mode() && a.ModTime().Equal(b.ModTime())
}
