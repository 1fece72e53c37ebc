package workspacecmd

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/taskio"
)

func parsePort(text string) (int, error) {
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil || port == 0 {
		return 0, cli.Usagef("%q is not a port from 1 to 65535", text)
	}
	return int(port), nil
}

type forwarding struct {
	Local    string `json:"local"`
	Port     int    `json:"port"`
	listener net.Listener
}

// listenFor opens the local end of [LOCAL:]PORT.
func listenFor(address, arg string) (f forwarding, err error) {
	local, remote, both := strings.Cut(arg, ":")
	if !both {
		remote = local
	}
	if f.Port, err = parsePort(remote); err == nil && local != "" && local != "0" {
		_, err = parsePort(local)
	}
	if err != nil {
		return f, err
	}
	if f.listener, err = net.Listen("tcp", net.JoinHostPort(address, local)); err != nil {
		return f, fmt.Errorf("%w: choose another local port, or let the system choose with 0:%d", err, f.Port)
	}
	f.Local = f.listener.Addr().String()
	return f, nil
}

func workspaceForwardCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "forward NAME [LOCAL:]PORT...", Short: "Forward local TCP ports to a workspace until interrupted", Args: cli.SomeIDs,
		Long: `Forward local TCP ports to a workspace's loopback interface until interrupted.

LOCAL 0 takes any free port. Every program and user on this machine can use the
local port. Each connection goes through any node, so forwarding continues when
a node fails or the workspace moves. At least 200 connections can be open at a
time, and further ones wait.`,
		Example: "  holdfast workspace forward dev 3000\n  holdfast workspace forward dev 8080:3000 15432:5432",
	}
	return forwardCmd(a, c, func(ctx context.Context, cl *client.Client, name string) (portTarget, error) {
		_, err := cl.Workspace(ctx, name)
		return portTarget{name: name, check: cl.CheckDialWorkspace, dial: cl.DialWorkspace}, err
	})
}

// ForwardTaskCmd is workspace forward for a task.
func ForwardTaskCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "forward TASK [LOCAL:]PORT...", Short: "Forward local TCP ports to a running task", Args: cli.SomeIDs,
		Long: `Forward local TCP ports to a task's loopback interface, until the task ends or you
interrupt. Forwarding continues with the task's next attempt. TASK can also be the
ID of a Slurm job, such as 12 or 12_3.

LOCAL 0 takes any free port. Every program and user on this machine can use the
local port.`,
		Example: "  holdfast forward t42 6006\n  holdfast forward t42 8080:6006\n  holdfast forward 12 8888",
	}
	return forwardCmd(a, c, func(ctx context.Context, cl *client.Client, id string) (portTarget, error) {
		id, err := taskOfSlurmJob(ctx, cl, id)
		if err != nil {
			return portTarget{}, err
		}
		task, err := cl.Get(ctx, id)
		if err != nil {
			return portTarget{}, cli.PointToWorkspace(ctx, cl, err, id, "forward")
		}
		if task.Terminal() {
			return portTarget{}, fmt.Errorf("task %s has ended (%s): forward needs a running task", task.ID, task.State)
		}
		awaitEnd := func(ctx context.Context) error {
			ended, err := taskio.Persist(ctx, a, id, func() (*client.Task, error) { return cl.Wait(ctx, id) })
			if err == nil {
				a.Note("task %s has ended (%s)", ended.ID, ended.State)
			}
			return err
		}
		return portTarget{id, cl.CheckDialTask, cl.DialTask, awaitEnd}, nil
	})
}

// portTarget is the workspace or task to which ports are forwarded.
type portTarget struct {
	name     string
	check    func(ctx context.Context, name string, port int) error
	dial     func(ctx context.Context, name string, port int) (*client.PortConn, error)
	awaitEnd func(context.Context) error // nil for a workspace, which starts again
}

// forwardCmd completes a command whose arguments are a target and its ports.
func forwardCmd(a *cli.App, c *cobra.Command, find func(context.Context, *client.Client, string) (portTarget, error)) *cobra.Command {
	address := c.Flags().IP("address", net.IPv4(127, 0, 0, 1), "local address to listen on")
	c.RunE = func(c *cobra.Command, args []string) error {
		if len(args) < 2 {
			return cli.Usagef("missing port; usage: %s", c.UseLine())
		}
		var all []forwarding
		for _, arg := range args[1:] {
			f, err := listenFor(address.String(), arg)
			if err != nil {
				return err
			}
			defer f.listener.Close()
			all = append(all, f)
		}
		return a.With(func(cl *client.Client) error {
			target, err := find(c.Context(), cl, args[0])
			if err != nil {
				return err
			}
			err = target.check(c.Context(), target.name, all[0].Port) // the right is for all ports
			isOlderServer := client.HasCode(err, client.CodeInvalid)  // it refuses only each connection
			if err != nil && !isOlderServer {
				return err
			}
			for _, f := range all {
				if a.Say("forwarding %s to port %d of %s", f.Local, f.Port, cli.Clean(args[0])); a.JSON {
					if err := a.EmitLine(f); err != nil {
						return err
					}
				}
			}
			return forwardAll(c.Context(), a, target, all)
		})
	}
	return c
}

func forwardAll(ctx context.Context, a *cli.App, target portTarget, all []forwarding) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	serving, ctx := errgroup.WithContext(ctx)
	for _, f := range all {
		serving.Go(func() error { return newForwarder(a, target, f).serve(ctx) })
	}
	if target.awaitEnd != nil {
		serving.Go(func() error {
			defer stop()
			err := target.awaitEnd(ctx)
			if ctx.Err() != nil {
				return nil
			}
			return err
		})
	}
	return serving.Wait()
}

func workspacePreviewCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "preview NAME PORT", Short: "Print a link to a web server in a workspace", Args: cli.SomeIDs,
		Long: `Print a link at which a browser reaches an HTTP or WebSocket server in a workspace.

A private link must be opened within 2 minutes. It admits that browser for 12
hours, or until you sign out. With --share, anybody who has the link gets in until
it expires. All links stop working when you lose access to the workspace.

An admin must have set previews.domain; 'holdfast workspace forward' needs no setup.`,
		Example: `  holdfast workspace preview dev 3000
  holdfast workspace preview dev 3000 --share 2h
  holdfast workspace preview dev --revoke`,
	}
	share := c.Flags().Duration("share", 0, "let anybody with the link in for this long, at most 168h")
	revoke := c.Flags().Bool("revoke", false, "revoke all of the workspace's links instead; takes no PORT")
	c.RunE = func(c *cobra.Command, args []string) error {
		switch sharing := c.Flags().Changed("share"); {
		case *revoke && (len(args) != 1 || sharing):
			return cli.Usagef("--revoke ends the links to all ports: give only the workspace's name")
		case *revoke:
			return cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (map[string]string, error) {
				return map[string]string{"revoked": args[0]}, cl.RevokePreviews(ctx, args[0])
			}, func(map[string]string) { a.Say("all preview links of %s are revoked", cli.Clean(args[0])) })(c, args)
		case len(args) != 2:
			return cli.ExactArgs(2)(c, args)
		case sharing && *share <= 0:
			return cli.Usagef("--share must be positive")
		}
		port, err := parsePort(args[1])
		if err != nil {
			return err
		}
		return cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Preview, error) {
			return cl.PreviewWorkspace(ctx, args[0], port, client.PreviewRequest{Share: client.Duration(*share)})
		}, func(p *client.Preview) {
			if fmt.Fprintln(a.Out, cli.Clean(p.Link)); p.Shared {
				a.Note("anybody with this link gets in until %s UTC; to end that, run 'holdfast workspace preview %s --revoke'", cli.Stamp(&p.ExpiresAt), cli.Clean(args[0]))
			} else {
				a.Note("open this link within 2 minutes, and keep it to yourself; for others, add --share 2h")
			}
		})(c, args)
	}
	return c
}
