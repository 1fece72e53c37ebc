package sandboxes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/lib/devices"
	"holdfast/node/internal/parts/config"
	"holdfast/sandbox"
)

// The limits of ExamineDevices are about those of a task with a GPU.
const (
	trialMemoryBytes = 4 << 30
	trialCPUMillis   = 2000
	trialPIDs        = 1024
)

// DeviceProgram is what ExamineDevices runs.
type DeviceProgram struct {
	Command []string // none opens each of a unit's nodes
	Mounts  []sandbox.Mount
	Timeout time.Duration // for each unit
	// Progress, if set, is told each step as it begins, as in "trying gpu=/dev/nvidia0".
	Progress func(step string)
}

// DeviceReport is what ExamineDevices found.
type DeviceReport struct {
	Units []DeviceTrial `json:"units"`
}

// DeviceTrial is what happened with one unit. For DeviceNotOffered, Unit may also be a line of the
// configuration or a spec's file.
type DeviceTrial struct {
	Unit    string        `json:"unit"`
	Outcome string        `json:"outcome"`
	Detail  string        `json:"detail,omitempty"`
	Output  string        `json:"output,omitempty"`
	Lacking []LackingPath `json:"could_not_open,omitempty"`
}

// LackingPath is one that the host has, and that the program could not open in its sandbox.
type LackingPath struct {
	Path  string `json:"path"`
	Error string `json:"error"`
}

// The outcomes of a DeviceTrial.
const (
	DevicePassed     = "passed"
	DeviceFailed     = "failed"
	DeviceInUse      = "in_use"
	DeviceNotOffered = "not_offered"
)

// ExamineDevices runs a program in a sandbox with each unit that a configuration offers. It needs no node.
func ExamineDevices(ctx context.Context, c config.SandboxConfig, program DeviceProgram) (report DeviceReport, err error) {
	if program.Progress == nil {
		program.Progress = func(string) {}
	}
	program.Progress("preparing sandboxes")
	rt, err := sandbox.New(c.WithUIDs(sandbox.Config{
		CgroupParent: fmt.Sprintf("doctor-%d", os.Getpid()), Root: c.Root, Etc: c.Etc, AllowMissing: c.AllowMissing, Devices: true,
	}))
	if err != nil {
		return report, err
	}
	defer func() { err = errors.Join(err, rt.Close()) }()
	if err := rt.Check(); err != nil {
		return report, err
	}
	trials, faults, err := devices.Try(ctx, rt, c.DeviceConfig(), sandbox.Spec{
		Command: program.Command, Mounts: program.Mounts, Env: []string{"PATH=" + attempt.DefaultPath, "HOME=/tmp", "LANG=C.UTF-8"},
		Limits: sandbox.Limits{MemoryBytes: trialMemoryBytes, CPUMillis: trialCPUMillis, PIDs: trialPIDs, WallTime: program.Timeout},
	}, func(unit string) { program.Progress("trying " + unit) })
	program.Progress("removing the sandboxes")
	for _, t := range trials {
		report.Units = append(report.Units, showTrial(t, program.Timeout))
	}
	for _, f := range faults {
		report.Units = append(report.Units, DeviceTrial{Unit: f.Subject, Outcome: DeviceNotOffered, Detail: f.Err.Error()})
	}
	return report, err
}

func showTrial(t devices.Trial, timeout time.Duration) DeviceTrial {
	shown := DeviceTrial{Unit: t.Unit, Outcome: DeviceFailed, Output: t.Output}
	switch r := t.Result; {
	case t.InUse:
		shown.Outcome, shown.Detail = DeviceInUse, "a task has it"
	case r.Reason == sandbox.EndExit && r.ExitCode == 0:
		shown.Outcome = DevicePassed
	case r.Reason == sandbox.EndExit:
		shown.Detail = fmt.Sprintf("the program exited with %d", r.ExitCode)
	case r.Reason == sandbox.EndTimeout:
		shown.Detail = strings.TrimSpace(fmt.Sprintf("the program was killed at the time limit of %v: raise --timeout if the machine is busy\n%s", timeout, r.Message))
	default:
		shown.Detail = cmp.Or(r.Message, fmt.Sprintf("the program was ended (%s)", cmp.Or(r.Signal, string(r.Reason))))
	}
	for _, f := range t.Lacking {
		shown.Lacking = append(shown.Lacking, LackingPath{f.Path, f.Err.Error()})
	}
	return shown
}
