//go:build linux && !clientonly

package nodecmd

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/node"
	"holdfast/sandbox"
)

func doctorDevicesCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "devices [-- PROGRAM [ARG...]]", Short: "Run a program in a sandbox with each GPU or other device", Args: cobra.ArbitraryArgs,
		Long: `Run one of this machine's programs in a sandbox with each unit in sandbox.devices,
and list the host's files that it could not open there. Without a program, only
open the unit's device nodes. This needs root but no node, and skips the units
that tasks have. Run it before you offer new hardware; see docs/run/devices.md.

Exit codes:
  0    the program succeeded with every unit that is free
  1    the check itself failed
  2    usage error
  7    a node on this machine could not run tasks
  8    a unit cannot be offered, or the program failed with one`,
		Example: `  holdfast doctor devices
  holdfast doctor devices --device gpu=nvidia.com/gpu -- nvidia-smi
  holdfast doctor devices --mount /opt/venv -- /opt/venv/bin/python -c 'import torch; torch.ones(1).cuda()'`,
	}
	var flags Flags
	f := c.Flags()
	f.SetInterspersed(false)
	f.StringVar(&flags.Config, "config", "", "configuration file (HOLDFAST_CONFIG; default config.yaml in the data directory, if there is one)")
	f.StringVar(&flags.Data, "data", node.Defaults().Data, "data directory (HOLDFAST_DATA)")
	offers := f.StringArray("device", nil, "try this `line` instead of those in sandbox.devices (repeatable)")
	mounts := f.StringArray("mount", nil, "show the program this `path` of the host, read-only (repeatable)")
	timeout := f.Duration("timeout", 2*time.Minute, "kill the program after this long with one unit; 0 is no limit")
	c.RunE = func(c *cobra.Command, args []string) error {
		cfg, err := Config(a, f, &flags)
		if err != nil {
			return err
		}
		if len(*offers) > 0 {
			cfg.Sandbox.Devices = *offers
			if err := cfg.Validate(); err != nil {
				return cli.Usagef("--device: %w", err)
			}
		}
		if len(cfg.Sandbox.Devices) == 0 {
			return cli.Usagef("this machine offers no devices: set sandbox.devices, or try one with --device gpu=/dev/dri/renderD128")
		}
		program, err := deviceProgram(args, *mounts)
		if err != nil {
			return cli.Usagef("%w", err)
		}
		program.Timeout = *timeout
		steps := make(chan string)
		program.Progress = func(step string) { steps <- step }
		var showing sync.WaitGroup
		showing.Go(func() { showSlowSteps(a, steps) })
		report, err := node.ExamineDevices(c.Context(), cfg.Sandbox, program)
		close(steps)
		showing.Wait()
		if _, cannot := errors.AsType[*sandbox.ErrCannotIsolate](err); cannot {
			return cli.Exit(cli.ExitCannotIsolate, err)
		}
		if err != nil {
			return err
		}
		if err := a.Emit(report, func() { showDeviceReport(a, report) }); err != nil {
			return err
		}
		if slices.ContainsFunc(report.Units, func(t node.DeviceTrial) bool {
			return t.Outcome == node.DeviceFailed || t.Outcome == node.DeviceNotOffered
		}) {
			return cli.Silently(cli.ExitIncomplete)
		}
		return nil
	}
	return c
}

// slowStep is how often the doctor says what it is still doing.
const slowStep = 10 * time.Second

// showSlowSteps returns when steps is closed.
func showSlowSteps(a *cli.App, steps <-chan string) {
	step, more := <-steps
	began := time.Now()
	for tick := time.Tick(slowStep); more; {
		select {
		case step, more = <-steps:
			began = time.Now()
		case <-tick:
			a.Note("%s, for %v so far", cli.Clean(step), time.Since(began).Round(time.Second))
		}
	}
}

// deviceProgram mounts each path at its own place, and also the program if no sandbox would have it.
func deviceProgram(command, paths []string) (program node.DeviceProgram, err error) {
	program.Command = slices.Clone(command)
	for _, name := range paths {
		mount, err := mountInPlace(name)
		if err != nil {
			return program, err
		}
		program.Mounts = append(program.Mounts, mount)
	}
	if len(command) > 0 && strings.Contains(command[0], "/") {
		own, err := mountInPlace(command[0])
		if err != nil {
			return program, err
		}
		program.Command[0] = own.Target
		hasProgram := func(m sandbox.Mount) bool { return strings.HasPrefix(own.Target, m.Target+"/") }
		if slices.ContainsFunc(program.Mounts, hasProgram) {
			return program, validMounts(program.Mounts)
		}
		// That is refused in a system directory, where the program is already.
		if with := append(slices.Clone(program.Mounts), own); validMounts(with) == nil {
			program.Mounts = with
		}
	}
	return program, validMounts(program.Mounts)
}

func mountInPlace(name string) (m sandbox.Mount, err error) {
	if m.Target, err = filepath.Abs(name); err != nil {
		return m, err
	}
	m.Source, err = filepath.EvalSymlinks(m.Target)
	return m, err
}

func validMounts(mounts []sandbox.Mount) error {
	return sandbox.Spec{ID: "any", Command: []string{"any"}, Mounts: mounts}.Validate()
}

func showDeviceReport(a *cli.App, report node.DeviceReport) {
	for _, t := range report.Units {
		a.Say("%s: %s", cli.Clean(t.Unit), strings.ReplaceAll(t.Outcome, "_", " "))
		for line := range strings.Lines(t.Detail) {
			a.Say("  %s", cli.OneLine(strings.TrimSuffix(line, "\n")))
		}
		for line := range strings.Lines(t.Output) {
			a.Say("  | %s", cli.OneLine(strings.TrimSuffix(line, "\n")))
		}
		for _, lack := range t.Lacking {
			a.Say("  could not open %s: %s", cli.OneLine(lack.Path), lack.Error)
		}
	}
	if slices.ContainsFunc(report.Units, func(t node.DeviceTrial) bool { return t.Outcome == node.DeviceFailed && len(t.Lacking) > 0 }) {
		a.Note("to give a unit more of /dev or /sys, or more libraries, add them to its CDI spec")
	}
}
