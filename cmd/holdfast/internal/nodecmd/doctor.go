//go:build linux && !clientonly

package nodecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/node"
	"holdfast/sandbox"
)

const doctorExitHelp = `Exit codes:
  0    every isolation feature is available, enforced and tested
  1    the check itself failed
  2    usage error
  7    a node on this machine could not run tasks
  8    tasks would run, but an optional isolation feature is unavailable`

func DoctorCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "doctor", Short: "Diagnose this machine, the network or a bucket",
		Long:    "Diagnose this machine, the network or a bucket. Without an argument, list the\navailable checks.",
		Example: "  holdfast doctor\n  holdfast doctor sandbox",
		Args:    cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) > 0 {
				return cli.Group(c, args)
			}
			return listDoctors(a, c)
		},
	}
	c.AddCommand(doctorBucketCmd(a), doctorDevicesCmd(a), doctorNetworkCmd(a), doctorSandboxCmd(a))
	return c
}

type doctorName struct {
	Name     string `json:"name"`
	Examines string `json:"examines"`
}

func listDoctors(a *cli.App, c *cobra.Command) error {
	list := []doctorName{}
	for _, sub := range c.Commands() {
		list = append(list, doctorName{sub.Name(), sub.Short})
	}
	return a.Emit(map[string]any{"doctors": list}, func() {
		t := a.Table("DOCTOR", "EXAMINES")
		for _, d := range list {
			t.Row(d.Name, d.Examines)
		}
		t.Print(a.Out)
	})
}

func doctorSandboxCmd(a *cli.App) *cobra.Command {
	var cfg node.SandboxConfig
	var data string
	c := &cobra.Command{
		Use: "sandbox", Short: "Check whether this machine can isolate tasks", Args: cli.ExactArgs(0),
		Long: `Check which isolation features the kernel provides and the sandbox enforces, and
suggest fixes for the rest. Then try to escape from real sandboxes, as every
node does at startup, and list each outcome. Last, try a tiny volume and a
writable layer in the data directory, or in its parent if it does not exist yet.
This needs no node and leaves nothing behind. Without root, only the features
are reported.

--allow-missing previews the sandbox.allow_missing setting, which
accepts: ` + strings.Join(sandbox.Weakenable(), ", ") + `.

` + doctorExitHelp,
		Example: `  holdfast doctor sandbox
  holdfast doctor sandbox --data /srv/holdfast
  holdfast doctor sandbox --json | jq -r '.features[] | select(.available=="no").remedy'
  holdfast doctor sandbox -q > /dev/null || echo not here`,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := sandbox.ValidAllowMissing(cfg.AllowMissing); err != nil {
				return cli.Usagef("--allow-missing: %w", err)
			}
			if err := cfg.ValidateUIDs(); err != nil {
				return cli.Usagef("--uid-base, --uid-count: %w", err)
			}
			rootFromEnv, _ := a.Env("HOLDFAST_SANDBOX_ROOT")
			cfg.Root = cmp.Or(cfg.Root, rootFromEnv)
			fromEnv, _ := a.Env("HOLDFAST_DATA")
			dir, err := nearestDirectory(cmp.Or(data, fromEnv, node.Defaults().Data))
			if err != nil {
				return cli.Usagef("--data: %w", err)
			}
			return examineSandbox(c.Context(), a, cfg, dir)
		},
	}
	c.Flags().StringVar(&data, "data", "", "data directory (default $HOLDFAST_DATA or "+node.Defaults().Data+")")
	c.Flags().StringVar(&cfg.Root, "root", "", "system directories for tasks, as in sandbox.root (default $HOLDFAST_SANDBOX_ROOT)")
	c.Flags().IntVar(&cfg.UIDBase, "uid-base", 0, "first user ID for tasks, as in sandbox.uid_base")
	c.Flags().IntVar(&cfg.UIDCount, "uid-count", 0, "number of user IDs for tasks, as in sandbox.uid_count")
	c.Flags().StringSliceVar(&cfg.AllowMissing, "allow-missing", nil, "features that may be missing (repeatable or comma-separated)")
	_ = c.RegisterFlagCompletionFunc("allow-missing", cobra.FixedCompletions(sandbox.Weakenable(), cobra.ShellCompDirectiveNoFileComp))
	return c
}

// nearestDirectory returns dir, or the ancestor in which it would be created.
func nearestDirectory(dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	for ; ; dir = filepath.Dir(dir) {
		info, err := os.Stat(dir)
		switch {
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrPermission): // without root nothing is tried
		case err != nil:
			return "", err
		case !info.IsDir():
			return "", fmt.Errorf("%s is not a directory", dir)
		default:
			return dir, nil
		}
	}
}

func examineSandbox(ctx context.Context, a *cli.App, cfg node.SandboxConfig, dir string) error {
	e, err := sandbox.Examine(ctx, sandbox.Config{
		CgroupParent: fmt.Sprintf("doctor-%d", os.Getpid()), AllowMissing: cfg.AllowMissing, UIDBase: cfg.UIDBase, UIDCount: cfg.UIDCount,
		TrialDir: dir, GVisor: cfg.GVisor, Root: cfg.Root,
	})
	if err != nil {
		return err
	}
	r := reportOf(e)
	if err := a.Emit(r, func() { showExamination(a, r) }); err != nil {
		return err
	}
	return cli.Silently(r.code())
}

// sandboxReport is the examination as JSON.
type sandboxReport struct {
	Verdict     string          `json:"verdict"` // complete, incomplete or cannot_isolate
	Reason      string          `json:"reason,omitempty"`
	Remedy      string          `json:"remedy,omitempty"`
	Weaker      []string        `json:"weaker,omitempty"`
	Features    []featureReport `json:"features"`
	Checks      []checkReport   `json:"checks"`
	TookSeconds float64         `json:"took_seconds"`
}

type featureReport struct {
	Feature   string `json:"feature"`
	Need      string `json:"need"`
	Available string `json:"available"` // yes, no or unknown
	Enforced  bool   `json:"enforced"`
	Detail    string `json:"detail,omitempty"`
	Remedy    string `json:"remedy,omitempty"`
}

type checkReport struct {
	Check   string `json:"check"`
	Outcome string `json:"outcome"` // held, escaped or not_tried
	Tries   string `json:"tries"`
	Detail  string `json:"detail,omitempty"`
}

// The verdicts.
const (
	verdictComplete   = "complete"
	verdictIncomplete = "incomplete"
	verdictCannot     = "cannot_isolate"
)

func reportOf(e sandbox.Examination) sandboxReport {
	r := sandboxReport{Verdict: verdictComplete, Weaker: e.Weaker, TookSeconds: e.Proof.Took.Seconds()}
	for _, f := range e.Abilities {
		available := "no"
		if f.Available {
			available = "yes"
		} else if f.Unknown {
			available = "unknown"
		}
		r.Features = append(r.Features, featureReport{f.Name, string(f.Need), available, f.Enforced, f.Detail, f.Remedy})
	}
	for _, c := range e.Proof.Checks {
		r.Checks = append(r.Checks, checkReport{c.Name, string(c.Outcome), c.Tries, c.Detail})
	}
	var without []string
	for _, f := range e.Lacks() {
		without = append(without, f.Name)
	}
	for _, c := range e.Proof.With(sandbox.NotTried) {
		without = append(without, "the proof of "+c.Name)
	}
	switch {
	case e.Cannot != nil:
		r.Verdict, r.Reason, r.Remedy = verdictCannot, e.Cannot.Ability+": "+e.Cannot.Reason, e.Cannot.Remedy
	case len(without) > 0:
		r.Verdict, r.Reason = verdictIncomplete, "without "+strings.Join(without, ", ")
	}
	return r
}

func (r sandboxReport) nothingTried() bool {
	return !slices.ContainsFunc(r.Checks, func(c checkReport) bool { return c.Outcome != string(sandbox.NotTried) })
}

func (r sandboxReport) code() int {
	switch r.Verdict {
	case verdictCannot:
		return cli.ExitCannotIsolate
	case verdictIncomplete:
		return cli.ExitIncomplete
	}
	return cli.ExitOK
}

func showExamination(a *cli.App, r sandboxReport) {
	t := a.Table("FEATURE", "AVAILABLE", "ENFORCED", "DETAIL", "REMEDY")
	for _, f := range r.Features {
		enforced := "no"
		if f.Enforced {
			enforced = "yes"
		} else if f.Need == string(sandbox.NeedNote) {
			enforced = "" // nothing that could be
		}
		t.Row(f.Feature, f.Available, enforced, f.Detail, f.Remedy)
	}
	t.Print(a.Out)
	a.Say("")
	t = a.Table("CHECK", "OUTCOME", "TRIES TO", "DETAIL")
	for _, c := range r.Checks {
		t.Row(c.Check, strings.ReplaceAll(c.Outcome, "_", " "), c.Tries, c.Detail)
	}
	t.Print(a.Out)
	a.Say("")
	switch r.Verdict {
	case verdictCannot:
		a.Say("This machine cannot isolate tasks, so a node here would run none. %s.\nFix: %s.", cli.Clean(r.Reason), cli.Clean(r.Remedy))
		if r.nothingTried() {
			a.Say("The self-test did not run: these features were detected but not tested.")
		}
	case verdictIncomplete:
		a.Say("This machine can isolate tasks, %s.", cli.Clean(r.Reason))
	default:
		a.Say("This machine can isolate tasks: every layer is enforced, and no escape succeeded.")
	}
}
