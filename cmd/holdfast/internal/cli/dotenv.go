package cli

import (
	"bytes"
	"fmt"
	"io"
	"os"

	"holdfast/internal/lazyregexp"
	"holdfast/internal/textfile"
)

const envPrefix = "HOLDFAST_"

// ownSetting matches a line of .env that is meant for holdfast, however malformed.
var ownSetting = lazyregexp.New(`(?:^|[\r\n])[^#=\r\n]*\b` + envPrefix)

// readDotenv returns the HOLDFAST_ variables of ./.env. Another program's file is
// ignored. One that might hold settings but cannot be read is an error, because
// going on without it could select another cluster.
func (a *App) readDotenv() (map[string]string, error) {
	if _, err := os.Lstat(".env"); os.IsNotExist(err) {
		return nil, nil
	}
	f, err := os.Open(".env")
	if err != nil {
		return nil, fmt.Errorf("read .env: %w", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.IsDir() { // often a Python virtual environment
		return nil, err
	}
	raw, err := io.ReadAll(io.LimitReader(f, textfile.MaxSize+1))
	if err != nil {
		return nil, fmt.Errorf("read .env: %w", err)
	}
	if len(raw) > textfile.MaxSize {
		return nil, Usagef(".env: more than %d bytes", textfile.MaxSize)
	}
	// Without NULs, ASCII looks the same in every Unicode encoding.
	if !ownSetting().Match(bytes.ReplaceAll(raw, []byte{0}, nil)) {
		return nil, nil
	}
	vars, err := textfile.ParseEnv(".env", raw, envPrefix)
	if perm := info.Mode().Perm(); len(vars) > 0 && openToOthers(perm) {
		return nil, Exit(ExitRefused, fmt.Errorf(".env: others may read it (mode %04o) and it sets HOLDFAST_ variables; run: chmod 600 .env", perm))
	}
	return vars, FileError(err)
}
