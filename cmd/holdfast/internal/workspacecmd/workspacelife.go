package workspacecmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
	"holdfast/cmd/holdfast/internal/taskio"
	"holdfast/internal/units"
)

const onLossUsage = "after a loss of files or processes: fail the next call (default), fail-always, or warn"

// workspaceOptionFlags adds the flags of client.WorkspaceOptions, and returns their reader.
func workspaceOptionFlags(f *pflag.FlagSet) func() (client.WorkspaceOptions, error) {
	ttl := f.Duration("ttl", 0, "set a deadline this long from now, however busy it is; 0 removes it")
	onDeadline := f.String("on-deadline", "", "stop or delete (default stop)")
	autoResume := f.Bool("auto-resume", false, "let a request to a preview start it, whoever stopped it")
	onLoss := f.String("on-loss", "", onLossUsage)
	if f.Lookup("label") == nil { // create has it as a flag of the spec
		f.StringArrayP("label", "l", nil, "key=value; replaces all of the workspace's labels (repeatable)")
	}
	f.StringArray("metadata", nil, "E2B's name for --label; takes longer values (repeatable)")
	return func() (client.WorkspaceOptions, error) {
		o := client.WorkspaceOptions{OnDeadline: *onDeadline, OnLoss: *onLoss}
		if keeps, err := f.GetBool("keep-tmp"); err == nil && !keeps && f.Changed("keep-tmp") {
			return o, cli.Usagef("--keep-tmp=false: every new workspace keeps /tmp; put what must not be saved in /dev/shm")
		}
		if f.Changed("ttl") {
			o.TTL = (*client.Duration)(ttl)
		}
		if f.Changed("auto-resume") {
			o.AutoResume = autoResume
		}
		given := client.WorkspaceLabels{}
		for _, flag := range []string{"label", "metadata"} {
			for _, entry := range f.Lookup(flag).Value.(pflag.SliceValue).GetSlice() {
				key, value, ok := strings.Cut(entry, "=")
				if !ok {
					return o, cli.Usagef("--%s %q: want key=value", flag, entry)
				}
				given[key] = value
			}
		}
		if len(given) > 0 {
			o.Labels = &given
		}
		return o, nil
	}
}

// launchCmd completes a command that gives a workspace a task, perhaps with other limits.
func launchCmd(a *cli.App, c *cobra.Command, launch func(context.Context, *client.Client, []string, client.WorkspaceStart) (*client.Workspace, error)) *cobra.Command {
	var flags clispec.Flags
	all, f := pflag.NewFlagSet("", pflag.ContinueOnError), c.Flags()
	flags.Add(all)
	for name, usage := range map[string]string{
		"cpus": "number of CPUs, as in 2 or 0.25", "cpu-millis": "thousandths of a CPU", "memory": "memory, as in 1GiB",
		"pids": "processes and threads", "disk": "space for its files, as in 20GiB", "max-cpus": "use idle CPUs up to this number",
		"gpus": "GPUs, as `[MODEL:]N`, or 0 to give them up", "device": "other devices, as `KIND=N`",
	} {
		all.Lookup(name).Usage = usage + " (default unchanged)"
		f.AddFlag(all.Lookup(name))
	}
	idle := f.Duration("idle-timeout", 0, "save and stop after this long without use (default unchanged)")
	detach := f.BoolP("detach", "d", false, "do not wait for it to start")
	filesOnly := f.Bool("files-only", false, "on gVisor, start without the earlier processes")
	options := workspaceOptionFlags(f)
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Workspace, error) {
		spec, err := flags.Spec(all, nil, nil)
		if err != nil {
			return nil, err
		}
		req := client.WorkspaceStart{Resources: spec.Resources, DiskBytes: spec.DiskBytes, IdleTimeout: client.Duration(*idle), FilesOnly: *filesOnly}
		req.Devices = spec.Devices.OrNil()
		if req.WorkspaceOptions, err = options(); err != nil {
			return nil, err
		}
		w, err := launch(ctx, cl, args, req)
		started, err := awaitWorkspace(ctx, a, cl, w, err, *detach)
		if err == nil && c.Name() == "start" && lastLoss(started).After(lastLoss(w)) {
			return acceptLoss(ctx, a, cl, started)
		}
		return started, err
	}, func(w *client.Workspace) { sayWorkspace(a, w) })
	return c
}

func lastLoss(w *client.Workspace) (last time.Time) {
	for _, at := range []*time.Time{w.RolledBackAt, w.ProcessesLostAt} {
		if at != nil && at.After(last) {
			last = *at
		}
	}
	return last
}

// acceptLoss is for a loss that the start itself has found, and so could not accept.
func acceptLoss(ctx context.Context, a *cli.App, cl *client.Client, w *client.Workspace) (*client.Workspace, error) {
	NoteWorkspace(a, w.Notice)
	_, err := cl.StartWorkspace(ctx, w.Name, client.WorkspaceStart{})
	return w, err
}

func sayWorkspace(a *cli.App, w *client.Workspace) {
	a.Say("workspace %s is %s as task %s", cli.Clean(w.Name), cli.Clean(w.State), cli.Clean(w.Task))
}

// awaitWorkspace follows the response to a request that starts a workspace.
func awaitWorkspace(ctx context.Context, a *cli.App, cl *client.Client, w *client.Workspace, err error, detach bool) (*client.Workspace, error) {
	if err != nil {
		return nil, clispec.ByWorkspaceFlags(err)
	}
	if NoteWorkspace(a, w.Notice); w.Waiting != "" {
		a.Note("workspace %s waits: %s", cli.Clean(w.Name), cli.Clean(w.Waiting))
	}
	if detach {
		return w, nil
	}
	started, err := cl.WaitWorkspace(taskio.ThroughRestarts(ctx, a), w.Name)
	if ctx.Err() != nil {
		a.Note("workspace %s will still start; to remove it, run 'holdfast workspace delete %[1]s'", cli.Clean(w.Name))
	}
	return started, err
}

func workspaceLifeCmds(a *cli.App) []*cobra.Command {
	update := &cobra.Command{
		Use: "update NAME", Short: "Change a workspace's deadline, labels or --auto-resume", Args: cli.ExactArgs(1),
		Example: "  holdfast workspace update dev --ttl 2h --on-deadline delete",
	}
	options := workspaceOptionFlags(update.Flags())
	hideFlags(update.Flags(), "on-loss") // it can change only at a start
	update.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Workspace, error) {
		o, err := options()
		if err != nil {
			return nil, err
		}
		w, err := cl.UpdateWorkspace(ctx, args[0], o)
		return w, clispec.ByWorkspaceFlags(err)
	}, func(w *client.Workspace) { a.Say("workspace %s updated", cli.Clean(w.Name)) })
	return []*cobra.Command{workspaceGetCmd(a), update, workspaceSaveCmd(a), workspaceSavesCmd(a), launchCmd(a, &cobra.Command{
		Use: "start NAME", Short: "Start a stopped workspace, perhaps with other limits", Args: cli.ExactArgs(1),
		Long: `Start a stopped workspace, perhaps with other limits. Any use starts it too.
It accepts what the workspace has lost, so that no call fails for that. For a
running workspace, it also dismisses the notice of a rollback.`,
		Example: "  holdfast workspace start dev --memory 4GiB",
	}, func(ctx context.Context, cl *client.Client, args []string, req client.WorkspaceStart) (*client.Workspace, error) {
		return cl.StartWorkspace(ctx, args[0], req)
	}), workspaceForkCmd(a), workspaceStopCmd(a)}
}

func workspaceForkCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "fork SOURCE NEW", Short: "Copy a workspace with its files, image, limits and grants", Args: cli.ExactArgs(2),
		Example: "  holdfast workspace fork dev experiment",
	}
	noVolumes := c.Flags().Bool("no-volumes", false, "leave out the volumes of the source")
	return launchCmd(a, c, func(ctx context.Context, cl *client.Client, args []string, req client.WorkspaceStart) (*client.Workspace, error) {
		return cl.ForkWorkspace(taskio.ThroughRestarts(ctx, a), args[0], client.WorkspaceFork{Name: args[1], NoVolumes: *noVolumes, WorkspaceStart: req})
	})
}

func workspaceStopCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "stop NAME", Short: "Save a workspace and stop it", Args: cli.ExactArgs(1),
		Long: `Save a workspace and stop it. Its processes end. With --runtime gvisor they are
saved instead, and carry on at its next use.`,
		Example: "  holdfast workspace stop dev",
	}
	filesOnly := c.Flags().Bool("files-only", false, "on gVisor, end the processes instead of saving them")
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Workspace, error) {
		ctx = taskio.ThroughRestarts(ctx, a)
		if *filesOnly {
			return cl.StopWorkspaceFilesOnly(ctx, args[0])
		}
		return cl.StopWorkspace(ctx, args[0])
	}, func(w *client.Workspace) {
		if w.UnsavedSince != nil {
			a.Warn("some changes may be only on its node's disk: %s", cli.Clean(w.Notice))
		} else if w.Runtime != "" && w.MemorySize == 0 && !*filesOnly && !w.Unchanged {
			a.Warn("%s", cli.Clean(w.Notice))
		}
		a.Say("workspace %s is stopped", cli.Clean(w.Name))
	})
	return c
}

func workspaceGetCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "get NAME", Short: "Show a workspace", Args: cli.ExactArgs(1), Aliases: []string{"show"},
		Example: "  holdfast workspace get dev",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Workspace, error) {
			return cl.Workspace(ctx, args[0])
		}, func(w *client.Workspace) {
			space := units.FormatSize(w.DiskBytes) + " on disk"
			if w.InMemory {
				space = units.FormatSize(w.DiskBytes) + " in memory"
			}
			a.Fields("Name", w.Name, "State", shownState(w), "Phase", w.Phase, "Owner", w.Owner, "Task", w.Task, "Node", w.Node,
				"Labels", cli.Labels(labelsOfWorkspace(w)), "Image", w.Image, "Runtime", w.Runtime, "Memory", units.FormatSize(w.Resources.MemoryBytes), "Devices", w.Devices.Get().String(), "Space", space, "Volumes", volumesOf(w),
				"Services", strings.Join(*cmp.Or(w.Services, new([]string)), ", "), "Used by", w.UsedBy.String(),
				"Deadline", deadlineOf(w), "Auto-resume", autoResumeOf(w), "Saved", cli.Stamp(w.SavedAt), "Saved processes", savedProcesses(w), "Unsaved for", unsavedFor(*w), "Waiting", w.Waiting, "Notice", w.Notice)
		}),
	}
}

func savedProcesses(w *client.Workspace) string {
	if w.MemorySize == 0 {
		return ""
	}
	return units.FormatSize(w.MemorySize)
}

func autoResumeOf(w *client.Workspace) string {
	if !w.AutoResume {
		return ""
	}
	return "yes"
}

func deadlineOf(w *client.Workspace) string {
	if w.Deadline == nil {
		return ""
	}
	return cli.Stamp(w.Deadline) + ", then " + w.OnDeadline
}

func workspaceSaveCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "save NAME", Short: "Store a workspace's files now and print the save's digest", Args: cli.ExactArgs(1),
		Long: `Store a workspace's files now and print the save's digest. Changes are also saved
automatically. A save with --name is kept until you delete it.`,
		Example: "  holdfast workspace save dev\n  holdfast workspace save dev --name before-upgrade\n  holdfast workspace create again --from-save before-upgrade",
	}
	name := c.Flags().String("name", "", "keep the save under this name")
	filesOnly := c.Flags().Bool("files-only", false, "on gVisor, leave the running processes out of a save with --name")
	c.RunE = func(c *cobra.Command, args []string) error {
		if *name != "" {
			return cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.WorkspaceSave, error) {
				return cl.CreateWorkspaceSave(taskio.ThroughRestarts(ctx, a), args[0], client.WorkspaceSaveRequest{Name: *name, FilesOnly: *filesOnly})
			}, func(s *client.WorkspaceSave) { NoteWorkspace(a, s.Notice); fmt.Fprintln(a.Out, cli.Clean(s.Digest)) })(c, args)
		}
		return cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Workspace, error) {
			return cl.SaveWorkspace(taskio.ThroughRestarts(ctx, a), args[0])
		}, func(w *client.Workspace) {
			if NoteWorkspace(a, w.Notice); w.Save != nil {
				fmt.Fprintln(a.Out, cli.Clean(w.Save.Digest))
			}
		})(c, args)
	}
	return c
}

func workspaceSavesCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "saves", Short: "List named saves", Args: cli.ExactArgs(0),
		Example: "  holdfast workspace saves\n  holdfast workspace create again --from-save before-upgrade",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.WorkspaceSaveList, error) {
			return cl.WorkspaceSaves(ctx)
		}, func(l *client.WorkspaceSaveList) {
			t := a.Table("NAME", "WORKSPACE", "OWNER", "SIZE", "CREATED")
			for _, s := range l.Saves {
				t.Row(s.Name, s.Workspace, s.Owner, units.FormatSize(s.Size), cli.Stamp(&s.CreatedAt))
			}
			t.PrintThings(a.Out)
		}),
	}
	c.AddCommand(&cobra.Command{
		Use: "delete NAME", Short: "Delete a named save", Args: cli.ExactArgs(1), Aliases: []string{"rm"},
		Example: "  holdfast workspace saves delete before-upgrade",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (map[string]string, error) {
			return map[string]string{"deleted": args[0]}, cl.DeleteWorkspaceSave(ctx, args[0])
		}, func(m map[string]string) { a.Say("save %s deleted", cli.Clean(m["deleted"])) }),
	})
	return c
}

// unsavedFor is the age of a workspace's unsaved changes, for a table.
func unsavedFor(w client.Workspace) string {
	if w.UnsavedSince == nil {
		return "-"
	}
	return max(time.Since(*w.UnsavedSince), 0).Round(time.Second).String()
}
