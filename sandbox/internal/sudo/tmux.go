package sudo

import (
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
)

// Under sudo, tmux takes itself for root, but finds that its socket's directory and its
// clients belong to the sandbox's user, and refuses both. It does not check the directory
// of a socket that TMUX names, and its configuration can admit a user.
const (
	sudoTmuxSocket = "/dev/shm/.tmux-sudo"
	sudoTmuxConfig = `# Written by holdfast's sudo, under which root is really the sandbox's user.
%if "#{&&:#{HOLDFAST_TMUX_USER},#{>=:#{version},3.3}}"
server-access -a "$HOLDFAST_TMUX_USER"
%endif
`
)

// prepareTmux makes tmux work for root, if it is installed. Otherwise it changes nothing.
func prepareTmux(rootHome string) {
	if _, err := exec.LookPath("tmux"); err != nil || os.Getenv("TMUX") != "" {
		return
	}
	actual, err := user.LookupId(strconv.Itoa(os.Getuid()))
	if err != nil {
		return
	}
	// Tmux reads this file as well as ~/.tmux.conf, which is the usual one.
	config := filepath.Join(rootHome, ".config/tmux/tmux.conf")
	if _, err := os.Lstat(config); err != nil {
		_ = os.MkdirAll(filepath.Dir(config), 0o755) // the command may not need it
		_ = os.WriteFile(config, []byte(sudoTmuxConfig), 0o644)
	}
	os.Setenv("TMUX", sudoTmuxSocket)
	os.Setenv("HOLDFAST_TMUX_USER", actual.Username)
}
