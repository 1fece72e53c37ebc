package workspacecmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/sshbridge"
	"holdfast/internal/sftpserver"
)

// pipeBytes is what a pipe holds. Reading that much at once saves system calls.
const pipeBytes = 64 << 10

func sshCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "ssh [flags] [USER@]NAME [SSH-OPTION...] [COMMAND...]", Short: "Connect to a workspace with ssh", Args: cli.SomeArgs,
		Long: `Run this machine's ssh against a workspace, with your sign-in and no setup. A
stopped workspace is started. Everything after the name goes to ssh.

A session starts in the home directory. USER needs the gVisor runtime. For scp,
rsync, git and editors, see 'holdfast workspace ssh-config'.

It exits with the command's code, or with 255 if the connection fails.`,
		Example: `  holdfast workspace ssh dev
  holdfast workspace ssh dev -- ls /work`,
		RunE: func(c *cobra.Command, args []string) error { return runSSH(c.Context(), a, args[0], args[1:]) },
	}
	c.Flags().SetInterspersed(false)
	return c
}

func runSSH(ctx context.Context, a *cli.App, target string, rest []string) error {
	if a.JSON {
		return cli.Usagef("ssh prints no JSON: use holdfast workspace exec --json")
	}
	if !regexp.MustCompile(`^(\w[\w.-]*@)?\w[\w.-]*$`).MatchString(target) {
		return cli.Usagef("%q: want a workspace's name, or USER@NAME", target)
	}
	options, err := sshOptions(a)
	if err != nil {
		return err
	}
	// The target comes first, so that its user takes precedence. A shared connection could
	// lead to another cluster's workspace of the same name.
	args := []string{target + "." + defaultSSHSuffix, "-o", "ControlPath none"}
	for _, option := range options {
		args = append(args, "-o", option)
	}
	ssh := exec.CommandContext(ctx, "ssh", append(args, rest...)...)
	ssh.Stdin, ssh.Stdout, ssh.Stderr = os.Stdin, os.Stdout, os.Stderr       // it needs the terminal itself
	ssh.Cancel = func() error { return ssh.Process.Signal(syscall.SIGTERM) } // so that it resets the terminal
	ssh.WaitDelay = time.Second
	err = ssh.Run()
	if errors.Is(err, exec.ErrNotFound) {
		return errors.New("ssh is not installed: install OpenSSH's client, or use holdfast workspace exec NAME -t -- sh")
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return cli.Silently(exit.ExitCode())
	}
	return err
}

func sshProxyCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "ssh-proxy NAME.SUFFIX", Short: "Serve SSH on standard input and output, as a ProxyCommand", Hidden: true, Args: cli.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if a.InTTY {
				return cli.Usagef("this command is for ssh to run: see holdfast workspace ssh-config --help")
			}
			name := strings.TrimSuffix(args[0], path.Ext(args[0]))
			return a.With(func(cl *client.Client) error { return serveSSH(c.Context(), a, cl, name) })
		},
	}
}

func serveSSH(ctx context.Context, a *cli.App, cl *client.Client, name string) error {
	key, _, err := loadHostKey(a)
	if err != nil {
		return err
	}
	// A wrong name or an expired sign-in fails the connection, and not each of its channels.
	if _, err := cl.Workspace(ctx, name); err != nil {
		return err
	}
	// In sftp, Ctrl-C ends one transfer. ssh sends SIGHUP as it exits, when an upload may still be on its way.
	signal.Ignore(os.Interrupt, syscall.SIGHUP)
	bridge := sshbridge.Bridge{
		HostKey: key,
		Exec: func(ctx context.Context, req client.ExecRequest, streams *client.ExecStreams) (*client.ExecResult, error) {
			return execInWorkspace(a, cl, ctx, name, req, streams)
		},
		Dial: func(ctx context.Context, port int) (*client.PortConn, error) {
			return cl.DialWorkspace(ctx, name, port)
		},
		Warn: func(text string) { fmt.Fprintf(a.Err, "holdfast: %s\r\n", cli.Clean(text)) }, // the terminal may be in raw mode
	}
	return bridge.Serve(ctx, bufio.NewReaderSize(a.In, pipeBytes), a.Out)
}

// SFTPServerCmd runs inside a sandbox, with the user and the limits of any other command.
func SFTPServerCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: sshbridge.SFTPCommand, Short: "Serve SFTP on standard input and output", Hidden: true, Args: cli.ExactArgs(0),
		RunE: func(*cobra.Command, []string) error {
			home, _ := a.Env("HOME")
			_ = os.Chdir(home) // without one, stay in the working directory as a shell does
			return sftpserver.Serve(a.In, a.Out, a.Err)
		},
	}
}
