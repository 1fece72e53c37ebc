package cli

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

const (
	// rewriteWait covers the time from a rotation without overlap until its new secret is in the file.
	rewriteWait = time.Second
	rewritePoll = 50 * time.Millisecond
)

// tokenFile follows a token's file while a command runs.
type tokenFile struct {
	path string

	mu      sync.Mutex
	info    os.FileInfo // of the file when it was last read
	stored  string      // what it held then
	inUse   string
	uses    int    // requests so far
	awaited string // the rejected token for whose successor a request has already waited
}

// followTokenFile returns a client.Config.CurrentToken, or nil for a pipe or device, which can be read only once.
func followTokenFile(path, token string) func(context.Context, string) string {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil
	}
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	return (&tokenFile{path: path, stored: token, inUse: token}).current
}

// current takes a new secret of the same token at once. Another token has other rights and owns
// other work, so it is taken only once the one in use is rejected.
func (f *tokenFile) current(ctx context.Context, rejected string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.read()
	if rejected == "" {
		f.uses++
	}
	if rejected == f.inUse {
		f.awaitRewrite(ctx)
	}
	if rejected == f.inUse || sameToken(f.stored, f.inUse) {
		f.inUse = f.stored
	}
	return f.inUse
}

// awaitRewrite does not delay the refusal of a command's first request.
func (f *tokenFile) awaitRewrite(ctx context.Context) {
	if f.uses < 2 || f.awaited == f.inUse {
		return
	}
	f.awaited = f.inUse
	ctx, cancel := context.WithTimeout(ctx, rewriteWait)
	defer cancel()
	for f.stored == f.inUse && ctx.Err() == nil {
		time.Sleep(rewritePoll)
		f.read()
	}
}

// read keeps the last token while the file is missing, empty or open to others.
func (f *tokenFile) read() {
	info, err := os.Stat(f.path)
	if err != nil || !info.Mode().IsRegular() {
		return
	}
	if f.info != nil && os.SameFile(info, f.info) && info.ModTime().Equal(f.info.ModTime()) && info.Size() == f.info.Size() {
		return
	}
	token, err := ReadSecret(f.path)
	if err == nil && len(strings.Fields(token)) == 1 {
		f.info, f.stored = info, token
	}
}

// sameToken reports whether two texts are complete secrets of one token, as in hf_ID_SECRET.
func sameToken(a, b string) bool {
	secretAt := strings.LastIndexByte(a, '_') + 1
	return secretAt > 0 && len(a) == len(b) && a[:secretAt] == b[:secretAt]
}
