package workspacecmd

import (
	"context"
	"reflect"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
	"holdfast/cmd/holdfast/internal/imagecmd"
	"holdfast/cmd/holdfast/internal/taskio"
)

func WorkspaceCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "workspace", Short: "Run many commands against the same files", Aliases: []string{"workspaces", "ws"},
		Long: `A workspace is a sandbox that takes many commands. It keeps /work, /tmp and the home
directory, or with --writable its whole root, through stops, moves and forks.
With --runtime gvisor it keeps its processes too.

Changes are saved automatically, usually within seconds. If its node is lost, it
resumes elsewhere from its last save, without its processes.`,
		Example: `  holdfast workspace create dev
  holdfast workspace cp notes.txt dev:
  holdfast workspace exec dev -- cat notes.txt
  holdfast workspace fork dev trial`,
		Args: cobra.ArbitraryArgs, RunE: cli.Group,
		PersistentPreRunE: func(c *cobra.Command, args []string) error {
			if !strings.HasPrefix(c.Use, "exec ") && c.Name() != "ssh-proxy" { // a command's result has the notice
				c.SetContext(client.WithNotice(c.Context(), func(notice string) { NoteWorkspace(a, notice) }))
			}
			return c.Root().PersistentPreRunE(c, args)
		},
	}
	c.AddCommand(workspaceCreateCmd(a), workspaceCopyCmd(a), workspaceDeleteCmd(a), workspaceListCmd(a))
	c.AddCommand(workspaceLifeCmds(a)...)
	c.AddCommand(workspaceTransferCmd(a))
	c.AddCommand(sshCmd(a), sshConfigCmd(a), sshProxyCmd(a))
	c.AddCommand(workspaceProcessCmds(a)...)
	c.AddCommand(workspaceFileCmd(a), workspaceForwardCmd(a), workspaceHostsCmd(a), imagecmd.WorkspaceCommitCmd(a))
	return c
}

// noticesShown keeps a command that makes several requests from repeating a notice.
var noticesShown sync.Map

func NoteWorkspace(a *cli.App, notice string) {
	type key struct {
		app    *cli.App
		notice string
	}
	if _, shown := noticesShown.LoadOrStore(key{a, notice}, true); !shown {
		a.WarnIfAny(notice)
	}
}

// commandFlags are the flags of a spec that concern a task's own command and its
// results. Workspaces and templates have neither.
var commandFlags = []string{"stdin", "no-entrypoint", "output", "optional-output", "output-to", "overwrite", "output-limit", "on-output-limit", "resume", "preemptible", "files-from", "fresh-outputs", "keep-outputs", "await-background", "kill-background", "host-account", "containers"}

func hideFlags(f *pflag.FlagSet, names ...string) {
	for _, name := range names {
		f.Lookup(name).Hidden = true
	}
}

func workspaceCreateCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "create NAME", Short: "Create a workspace and wait until it takes commands", Args: cli.ExactArgs(1),
		Long: `Create a workspace and wait until it takes commands.

It takes the limits and grants of 'holdfast run'; all its commands share them.
Its files are on its node's disk and are saved automatically. When idle it stops,
and any use starts it again. To give a stopped workspace another image or other
grants, create it again with --from and its own name. With --from, inputs replace
saved files of the same name.`,
		Example: `  holdfast workspace create dev --input src --memory 2GiB --disk 4GiB
  holdfast workspace create review --template python --label team=ml
  holdfast workspace create experiment --from dev`,
	}
	var flags clispec.Flags
	f := c.Flags()
	flags.Add(f)
	clispec.CompleteSpecWords(c)
	hideFlags(f, commandFlags...)
	f.Lookup("label").Usage = "key=value, for the filters of 'workspace list' (repeatable)"
	f.Lookup("writable").Usage = "give it a private writable root and, with --image, the image's user"
	f.Lookup("pids").Usage = "processes and threads (default 32 per CPU, at least 1024)"
	f.Lookup("disk").Usage = "reserve this much space for its files (default up to 8GiB, not reserved)"
	f.Lookup("work-dir").Usage = "working directory of commands, created if missing (default /work)"
	from := f.String("from", "", "start with the files and system of a workspace or of a save's digest, without its limits and grants")
	fromSave := f.String("from-save", "", "start with a named save's files, image, limits and grants; other flags override them")
	template := f.String("template", "", "start with a template's files, image, limits and grants; other flags override them")
	noVolumes := f.Bool("no-volumes", false, "leave out the volumes of the save or template")
	inMemory := f.Bool("in-memory", false, "keep its files off the node's disk; a restart then loses unsaved changes")
	keepTmp := f.Bool("keep-tmp", false, "keep and save /tmp too, which is the default")
	options := workspaceOptionFlags(f)
	idle := f.Duration("idle-timeout", 0, "save and stop after this long without use (default 30m)")
	detach := f.BoolP("detach", "d", false, "do not wait for it to start")
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Workspace, error) {
		if flags.Stdin {
			return nil, cli.Usagef("--stdin belongs to 'holdfast workspace exec'")
		}
		if f.Changed("idle-timeout") && *idle <= 0 {
			return nil, cli.Usagef("--idle-timeout must be positive, and can be up to 720h")
		}
		spec, err := flags.Spec(f, nil, nil)
		if err == nil {
			err = clispec.UploadWorkspace(ctx, a, cl, &spec)
		}
		if err != nil {
			return nil, err
		}
		req := client.WorkspaceRequest{Name: args[0], From: *from, FromSave: *fromSave, Template: *template, InMemory: *inMemory, NoVolumes: *noVolumes, IdleTimeout: client.Duration(*idle)}
		if req.WorkspaceOptions, err = options(); err != nil {
			return nil, err
		}
		spec.KeepTmp = spec.KeepTmp || *keepTmp
		copies := *from != "" || *fromSave != ""
		if copies && f.Changed("writable") && !spec.Writable {
			return nil, cli.Usagef("a copy has a writable root if its files need one: leave out --writable=false")
		}
		if copies && reflect.DeepEqual(spec, client.TaskSpec{Labels: spec.Labels}) {
			spec.Labels = nil // with any spec, a restart would lose its limits and grants
		} else if !copies && !f.Changed("metadata") {
			req.Labels = nil // the server takes the spec's
		}
		if !reflect.ValueOf(spec).IsZero() {
			req.Spec = &spec
		}
		w, err := cl.CreateWorkspace(ctx, req)
		return awaitWorkspace(ctx, a, cl, w, err, *detach)
	}, func(w *client.Workspace) { sayWorkspace(a, w) })
	return c
}

func workspaceDeleteCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME", Short: "Stop a workspace and discard its files", Args: cli.ExactArgs(1), Aliases: []string{"rm"},
		Example: "  holdfast workspace delete dev",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (map[string]string, error) {
			return map[string]string{"deleted": args[0]}, cl.DeleteWorkspace(taskio.ThroughRestarts(ctx, a), args[0])
		}, func(m map[string]string) { a.Say("workspace %s deleted", cli.Clean(m["deleted"])) }),
	}
}
