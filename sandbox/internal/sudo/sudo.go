package sudo

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path"
	"runtime"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/seccomp"
)

// RunIfStarted does not return if this program was started as sudo.
func RunIfStarted() {
	if isSudo() {
		os.Exit(sudo(os.Args[1:]))
	}
}

func isSudo() bool {
	if len(os.Args) == 0 || path.Base(os.Args[0]) != "sudo" {
		return false
	}
	self, _ := os.Executable()
	return self == layout.SudoPath || self == layout.NodeSudoPath || self == layout.BuildSudoPath
}

// sudo returns only if it executes no command.
func sudo(args []string) int {
	if err := runSudo(args); err != nil {
		fmt.Fprintln(os.Stderr, "sudo:", err)
		return 1
	}
	return 0
}

func runSudo(args []string) error {
	flags := pflag.NewFlagSet("sudo", pflag.ContinueOnError)
	flags.SetInterspersed(false)
	name := flags.StringP("user", "u", "root", "take HOME and USER from this user")
	login := flags.BoolP("login", "i", false, "run a login shell")
	shell := flags.BoolP("shell", "s", false, "run a shell")
	list := flags.BoolP("list", "l", false, "succeed, since everything is allowed")
	flags.StringP("preserve-env", "E", "", "ignored: the environment is always kept")
	flags.Lookup("preserve-env").NoOptDefVal = "all"
	flags.StringP("group", "g", "", "ignored")
	flags.StringP("prompt", "p", "", "ignored")
	for short, long := range map[string]string{
		"A": "askpass", "H": "set-home", "K": "remove-timestamp", "S": "stdin", "k": "reset-timestamp", "n": "non-interactive", "v": "validate",
	} {
		flags.BoolP(long, short, false, "ignored")
	}
	if err := flags.Parse(args); errors.Is(err, pflag.ErrHelp) || err == nil && *list {
		return nil
	} else if err != nil {
		return err
	}
	account, err := user.Lookup(*name)
	if err != nil {
		return err
	}
	if uid := strconv.Itoa(os.Getuid()); account.Uid != "0" && account.Uid != uid {
		fmt.Fprintf(os.Stderr, "sudo: the user was not changed to %s, because a sandbox has only one: the command runs as user %s\n", *name, uid)
	}
	command := flags.Args()
	env := []string{"SUDO_USER=" + os.Getenv("USER"), "HOME=" + account.HomeDir, "USER=" + *name, "LOGNAME=" + *name}
	for ; len(command) > 0 && strings.Index(command[0], "=") > 0; command = command[1:] {
		env = append(env, command[0])
	}
	for _, variable := range env {
		key, value, _ := strings.Cut(variable, "=")
		os.Setenv(key, value)
	}
	if *login || *shell {
		bash, _ := exec.LookPath("bash")
		start := []string{cmp.Or(os.Getenv("SHELL"), bash, "/bin/sh")}
		if *login {
			start = append(start, "-l")
			_ = os.Chdir(account.HomeDir) // as sudo does, go on without it
		}
		if len(command) > 0 {
			start = append(start, "-c", `"$@"`, start[0])
		}
		command = append(start, command...)
	}
	if len(command) == 0 {
		return nil // as in sudo -v
	}
	program, err := exec.LookPath(command[0])
	if err != nil {
		return fmt.Errorf("%s: command not found", command[0])
	}
	runtime.LockOSThread() // the filter is this thread's
	if account.Uid == "0" && os.Getuid() != 0 {
		prepareTmux(account.HomeDir)
		policy, err := seccomp.Task()
		if err != nil {
			return err
		}
		_, asRoot := seccomp.Split(policy)
		linux.ReturnZero(asRoot, unix.SYS_GETUID, unix.SYS_GETEUID, unix.SYS_GETGID, unix.SYS_GETEGID)
		if err := linux.InstallFilter(asRoot); err != nil {
			return err
		}
	}
	return unix.Exec(program, command, os.Environ())
}
