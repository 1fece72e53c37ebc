package node

import (
	"reflect"
	"runtime"
	"slices"
	"testing"

	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/monitors/grade"
	"holdfast/node/internal/security/hostgroups"
	"holdfast/node/internal/security/owners"
	"holdfast/node/internal/security/secrets"
	"holdfast/node/internal/storage/bucketoutput"
	"holdfast/node/internal/storage/hostmounts"
	"holdfast/node/internal/storage/images"
	"holdfast/node/internal/storage/volumes"
	"holdfast/node/internal/work/batch"
	"holdfast/node/internal/work/egress"
	"holdfast/node/internal/work/gang"
	"holdfast/node/internal/work/gangnet"
	"holdfast/node/internal/work/jobs"
	"holdfast/node/internal/work/servicestep"
	"holdfast/node/internal/work/sessions"
	"holdfast/node/internal/work/slurmjob"
	"holdfast/node/internal/work/workspace"
)

// hookNames identifies hooks by their functions, which cannot be compared.
func hookNames(hooks []attempt.Hook) (names []string) {
	for _, hook := range hooks {
		names = append(names, runtime.FuncForPC(reflect.ValueOf(hook).Pointer()).Name())
	}
	return names
}

func TestEveryHookRunsOnce(t *testing.T) {
	names := hookNames(attemptHooks.Hooks())
	for phase, list := range reflect.ValueOf(attemptHooks).Fields() {
		for _, name := range hookNames(list.Interface().([]attempt.Hook)) {
			if i := slices.Index(names, name); i < 0 || slices.Contains(names[i+1:], name) {
				t.Errorf("%s of the phase %s must run once", name, phase.Name)
			}
		}
	}
}

func TestHookOrder(t *testing.T) {
	type hooks = []attempt.Hook
	all := attemptHooks.Hooks()
	names := hookNames(all)
	position := func(name string) int {
		if !slices.Contains(names, name) {
			t.Fatalf("%s is not listed in attemptHooks", name)
		}
		return slices.Index(names, name)
	}
	workDirs := hooks{workdirHook, workspace.TaskHook, workspace.Hook}
	fetchFiles := append(hooks{images.Hook, volumes.Hook}, workDirs...)
	setVariables := hooks{
		owners.AccountHook, workspace.Hook, egress.Hook, jobs.Hook, jobs.ItemHook, jobs.RestartHook, slurmjob.Hook,
		attempt.DriversHook, gangnet.Hook, attempt.DeadlineHook,
	}
	for _, rule := range []struct {
		why          string
		first, later hooks
	}{
		{
			"an attempt that cannot run here fetches nothing",
			hooks{attempt.NamespaceHook, hostmounts.Hook, owners.Hook, attempt.DiskHook, bucketoutput.Hook, attempt.DevicesHook}, fetchFiles,
		},
		{"the grade's listener replaces the outside world before anything dials", hooks{grade.Hook}, hooks{images.Hook, workdirHook, egress.Hook}},
		{"a batch's volume is emptied before it is filled", hooks{batch.Hook}, workDirs},
		{"an image's variables are only defaults", hooks{images.Hook}, setVariables},
		{"these need the host account", hooks{owners.AccountHook}, hooks{hostgroups.Hook, owners.OfferedHook, hostmounts.SubmountHook, slurmjob.Hook}},
		{"offered paths may have file systems below them that hang", hooks{owners.OfferedHook}, hooks{hostmounts.SubmountHook}},
		{"the search for hidden directories must avoid file systems that hang", hooks{hostmounts.SubmountHook}, hooks{owners.HiddenHook}},
		{"volumes are published after the outputs, which decide on success", hooks{volumes.Hook}, hooks{workdirHook, workspace.TaskHook}},
		{"a workspace needs its directory, and saves it before it is removed", hooks{workdirHook}, hooks{workspace.Hook}},
		{"the readiness check is a further command", hooks{sessions.Hook}, hooks{servicestep.Hook}},
		{"the drivers are those of the units that it has got", hooks{attempt.DevicesHook}, hooks{attempt.DriversHook}},
		{"a gang starts only when every member has its files", fetchFiles, hooks{gangnet.Hook}},
		{"a gang adds its members to the proxy's exceptions", hooks{egress.Hook}, hooks{gangnet.Hook}},
		{"the deadline counts from the start of the command", append(hooks{gangnet.Hook}, fetchFiles...), hooks{attempt.DeadlineHook}},
		{"nothing replaces a secret's variable", setVariables, hooks{secrets.Hook}},
		{"nothing may postpone a gang that has begun, or store files before all members have ended", all[:len(all)-1], hooks{gang.Hook}},
	} {
		for _, first := range hookNames(rule.first) {
			for _, later := range hookNames(rule.later) {
				if position(first) >= position(later) {
					t.Errorf("%s must run before %s: %s", first, later, rule.why)
				}
			}
		}
	}
}
