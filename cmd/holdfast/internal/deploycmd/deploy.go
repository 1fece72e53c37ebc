package deploycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/deploy"
	"holdfast/internal/sshpool"
)

func DeployCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "deploy", Short: "Install, upgrade and stop a cluster over SSH",
		Long: `Install, upgrade and stop a cluster over SSH. Name hosts as [user@]host[:port],
or in an inventory file:

  profile: prod
  defaults: {user: ops}
  hosts:
  - host: 10.0.0.1
  - host: 10.0.0.4
    role: worker

Hosts need Linux, and root or sudo. Your ~/.ssh/config, keys and agent are used.
Host keys are always verified: an unknown one needs confirmation on a terminal,
and a changed one is refused.`,
		Args: cobra.ArbitraryArgs, RunE: cli.Group,
	}
	c.AddCommand(deployUpCmd(a), deployStatusCmd(a), deployUpgradeCmd(a), deployDownCmd(a), deployKeysCmd(a))
	return c
}

func deployUpCmd(a *cli.App) *cobra.Command {
	d := &deployment{App: a, installs: true}
	c := d.command(&cobra.Command{
		Use: "up [HOST...]", Short: "Turn hosts into a cluster, or add hosts to one",
		Long: `Install holdfast on the hosts, create or join the cluster, start the nodes and
write a local profile. Running nodes are left alone, so run it again to resume
or to add hosts.

Where work runs for long, add --separate-worker. A server then takes no tasks, and
a worker-only node beside it does, so restarting the server ends no work.`,
		Example: `  holdfast deploy up ops@a ops@b ops@c --worker ops@d
  holdfast deploy up --inventory fleet.yaml --dry-run`,
	}, func(ctx context.Context, fleet *deploy.Fleet) error {
		if d.hadProfile && fleet.ClusterID() == "" {
			return cli.Exit(cli.ExitConflict, fmt.Errorf("profile %[1]s is for an existing cluster, but no listed host has a node. To add hosts to it, also list one of its servers. For a new cluster, pass another name with --profile, or run: holdfast config remove %[1]s", d.profile))
		}
		return fleet.Up(ctx, d.saveProfile)
	})
	c.Flags().BoolVar(&d.separateWorker, "separate-worker", false, "run each server's tasks in a second node on its host")
	return c
}

func deployStatusCmd(a *cli.App) *cobra.Command {
	return (&deployment{App: a}).command(&cobra.Command{
		Use: "status [HOST...]", Short: "Show the state of each host",
		Long:    "Show the state of each host. The exit code is 5 unless all have a working node.",
		Example: "  holdfast deploy status --inventory fleet.yaml",
	}, nil)
}

func deployUpgradeCmd(a *cli.App) *cobra.Command {
	d := &deployment{App: a, installs: true}
	var yes bool
	d.opt.Confirm = func(question string) error {
		defer d.board.pause()()
		return a.Confirm(yes, func() (string, error) { return question, nil })
	}
	c := d.command(&cobra.Command{
		Use: "upgrade [HOST...]", Short: "Replace the binary on one node at a time",
		Long: `Replace the binary on one node at a time, the leader last, after its running
tasks have finished. If a node fails its health check, all are rolled back. The
feature level rises only when all are healthy. Run it again to resume.

A node is drained first, which moves its workspaces at once. With --cordon they stay:
the node gets no new work, and restarts when all has ended or the time is up.

With --keep-work no work ends or moves. An idle node restarts, and a busy one gets
a successor with the new binary, beside which it finishes its work. A busy server
restarts once it has done so, and from then on leaves its tasks to that worker.

A cluster that is older than the previous release stops as a whole, and cannot be
rolled back. The command says what work will end, and asks first. It saves and stops
the workspaces before the nodes, and starts them again afterwards.`,
		Example: "  holdfast deploy upgrade --inventory fleet.yaml --binary ./holdfast\n  holdfast deploy upgrade --keep-work --inventory fleet.yaml --binary ./holdfast",
	}, func(ctx context.Context, fleet *deploy.Fleet) error { return fleet.Upgrade(ctx) })
	c.Flags().DurationVar(&d.opt.DrainTimeout, "drain-timeout", 0, "stop the upgrade if a node's tasks run longer than this (default no limit)")
	c.Flags().BoolVar(&d.opt.KeepWork, "keep-work", false, "replace busy nodes instead of waiting for them, so that no work ends")
	c.Flags().DurationVar(&d.opt.CordonFor, "cordon", 0, "cordon each node instead of draining it, and restart it after at most this long")
	c.Flags().BoolVarP(&yes, "yes", "y", false, "if the whole cluster must stop, do not ask first")
	return c
}

func deployDownCmd(a *cli.App) *cobra.Command {
	d := &deployment{App: a}
	var purge, yes bool
	c := d.command(&cobra.Command{
		Use: "down [HOST...]", Short: "Stop the nodes, and optionally delete them",
		Long:    "Stop the nodes. Without --purge their data stays, and 'deploy up' starts them again.",
		Example: "  holdfast deploy down --inventory fleet.yaml\n  holdfast deploy down --purge --yes ops@a ops@b ops@c",
	}, func(ctx context.Context, fleet *deploy.Fleet) error {
		question := "Stop the nodes on %s?"
		if purge {
			question = "Stop the nodes on %s and permanently delete their data?"
		}
		resume := d.board.pause()
		err := a.Confirm(yes || d.opt.DryRun, func() (string, error) { return fmt.Sprintf(question, strings.Join(d.board.hosts, ", ")), nil })
		if resume(); err != nil {
			return err
		}
		destroyed, err := fleet.Down(ctx, purge)
		if err != nil || destroyed == "" {
			return err
		}
		return d.removeProfile(destroyed)
	})
	c.Flags().BoolVar(&purge, "purge", false, "also delete the data, the binary and the unit")
	c.Flags().BoolVar(&d.opt.AcceptDataLoss, "accept-data-loss", false, "purge nodes even if they may have the only copy of stored files or of a workspace")
	c.Flags().BoolVarP(&yes, "yes", "y", false, "skip the confirmation prompt")
	return c
}

// deployment is one run of a deploy command.
type deployment struct {
	*cli.App
	installs       bool // the command uploads a binary
	separateWorker bool

	inventory, identity, jump, sshConfig string
	workers, binaries                    []string
	opt                                  deploy.Options

	board       *progressBoard
	profile     string
	hadProfile  bool
	profileNote string
}

// command adds the shared flags to c. change is nil for a command that only reports.
func (d *deployment) command(c *cobra.Command, change func(context.Context, *deploy.Fleet) error) *cobra.Command {
	f := c.Flags()
	f.StringVarP(&d.inventory, "inventory", "f", "", "YAML or JSON file that lists the hosts")
	f.StringSliceVar(&d.workers, "worker", nil, "host of a worker-only node (repeatable)")
	f.StringVarP(&d.identity, "identity", "i", "", "SSH private key file")
	f.StringVarP(&d.jump, "jump", "J", "", "jump hosts, as for ssh -J")
	f.StringVarP(&d.sshConfig, "ssh-config", "F", "", "SSH configuration file (default ~/.ssh/config and /etc/ssh/ssh_config)")
	f.IntVar(&d.opt.Parallel, "parallel", 8, "hosts to work on at once")
	if change != nil {
		f.BoolVar(&d.opt.DryRun, "dry-run", false, "check the hosts and show the plan without changing anything")
	}
	if d.installs {
		f.StringArrayVar(&d.binaries, "binary", nil, "Linux binary to install; repeat for a second architecture (default this program)")
		f.DurationVar(&d.opt.HealthTimeout, "health-timeout", 2*time.Minute, "how long a node may take to become healthy")
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		err := d.run(c.Context(), args, change)
		if err != nil && c.Context().Err() != nil && change != nil {
			d.Warn("interrupted; run the same command to resume")
		}
		if _, refused := errors.AsType[*sshpool.HostKeyError](err); refused {
			return cli.Exit(cli.ExitRefused, err)
		}
		return err
	}
	return c
}

func (d *deployment) run(ctx context.Context, args []string, change func(context.Context, *deploy.Fleet) error) error {
	d.board = &progressBoard{app: d.App, status: map[string]string{}}
	d.opt.Progress = d.board.set
	inv, err := d.readHosts(args)
	if err = cmp.Or(err, d.completeOptions()); err != nil {
		return cli.Usagef("%w", err)
	}
	pool, err := d.openPool()
	if err != nil {
		return cli.Usagef("%w", err)
	}
	defer pool.Close()
	fleet, err := deploy.New(pool, inv.Hosts, d.opt)
	if err != nil {
		return cli.Usagef("%w", err)
	}
	if err := d.useProfile(ctx, inv.Profile, fleet); err != nil {
		return err
	}
	if err := fleet.Inspect(ctx, change == nil); err != nil {
		return err
	}
	if change != nil {
		if err := change(ctx, fleet); err != nil {
			return err
		}
	}
	report := fleet.Report(ctx)
	d.board.erase()
	if err := d.Emit(report, func() { d.show(report) }); err != nil {
		return err
	}
	if d.profileNote != "" {
		d.Note("%s", cli.Clean(d.profileNote))
	}
	if (change == nil || d.installs && !d.opt.DryRun) && !report.Healthy() {
		return cli.Exit(cli.ExitUnavailable, errors.New("not every host has a working node"))
	}
	return nil
}

func (d *deployment) readHosts(args []string) (inv deploy.Inventory, err error) {
	if (d.inventory == "") == (len(args)+len(d.workers) == 0) {
		return inv, errors.New("name the hosts either as arguments, as in ops@10.0.0.1, or with --inventory")
	}
	if d.inventory != "" {
		inv, err = deploy.ReadInventory(d.inventory)
	}
	for _, host := range args {
		if ext := filepath.Ext(host); ext == ".yaml" || ext == ".yml" || ext == ".json" {
			return inv, fmt.Errorf("%s looks like a file: pass it with --inventory", host)
		}
		inv.Hosts = append(inv.Hosts, deploy.Host{Host: host})
	}
	for _, host := range d.workers {
		inv.Hosts = append(inv.Hosts, deploy.Host{Host: host, Role: deploy.Worker})
	}
	for i := range inv.Hosts {
		h := &inv.Hosts[i]
		h.IdentityFile, h.ProxyJump = cmp.Or(d.identity, h.IdentityFile), cmp.Or(d.jump, h.ProxyJump)
		if d.separateWorker {
			h.SeparateWorker = cmp.Or(h.SeparateWorker, new(true))
		}
	}
	return inv, err
}

func (d *deployment) completeOptions() (err error) {
	if d.opt.Parallel < 1 || d.opt.DrainTimeout < 0 || d.opt.CordonFor < 0 || d.installs && d.opt.HealthTimeout <= 0 {
		return errors.New("--parallel and the timeouts must be positive")
	}
	if d.opt.CordonFor > 0 && d.opt.DrainTimeout > 0 {
		return errors.New("pass either --cordon or --drain-timeout")
	}
	if d.opt.CordonFor > 0 && d.opt.KeepWork {
		return errors.New("pass either --cordon or --keep-work")
	}
	if d.installs && len(d.binaries) == 0 {
		self, err := cli.Program(cli.WholeProgram)
		if err != nil {
			return fmt.Errorf("%w; pass one with --binary", err)
		}
		d.binaries = []string{self}
	}
	d.opt.Binaries, err = deploy.ReadBinaries(d.binaries)
	return err
}

func (d *deployment) openPool() (*sshpool.Pool, error) {
	opt := sshpool.Options{GlobalHosts: "/etc/ssh/ssh_known_hosts", ReadOnly: d.opt.DryRun}
	if opt.Home, _ = d.Env(cli.HomeVariable); opt.Home == "" {
		return nil, fmt.Errorf("%s is not set, so your SSH files cannot be found", cli.HomeVariable)
	}
	opt.AgentSocket, _ = d.Env("SSH_AUTH_SOCK")
	if u, err := user.Current(); err == nil {
		opt.User = filepath.Base(u.Username) // without a Windows domain
	}
	opt.ConfigFiles, opt.SystemConfig = []string{filepath.Join(opt.Home, ".ssh", "config")}, "/etc/ssh/ssh_config"
	opt.Warn = func(err error) { d.Warn("%s", cli.Clean(err.Error())) }
	if d.sshConfig != "" {
		if _, err := os.Stat(d.sshConfig); err != nil {
			return nil, err
		}
		opt.ConfigFiles, opt.SystemConfig = []string{d.sshConfig}, ""
	}
	if d.InTTY && d.ErrTTY {
		opt.Confirm, opt.Password = d.board.ask, d.board.askHidden
	}
	return sshpool.New(opt)
}

func (d *deployment) show(r deploy.Report) {
	actions := "DONE"
	if r.DryRun {
		actions = "PLANNED"
	}
	t := d.Table("HOST", "ROLE", "STATE", "VERSION", "RUNNING", actions)
	for _, h := range r.Hosts {
		t.Row(h.Name, h.Role, h.State, h.Version, fmt.Sprint(h.Running), strings.Join(h.Actions, ", "))
	}
	t.Print(d.Out)
	for _, h := range r.Hosts {
		for _, note := range h.Notes {
			d.Warn("%s", cli.Clean(h.Name+": "+note))
		}
	}
}
