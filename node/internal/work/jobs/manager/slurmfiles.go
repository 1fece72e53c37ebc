package manager

import (
	"cmp"
	"fmt"
	"path"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/slurm/stepd"
	"holdfast/node/internal/lib/display"
)

// failedSlurmFiles returns where the first failed task of a Slurm job has written, or nil.
func (m *Manager) failedSlurmFiles(j *fsm.Job) *client.SlurmFiles {
	plan := &j.Plan.Steps[0]
	if j.Steps[0].Failed == 0 || !plan.Template().Shape.IsSlurm() {
		return nil
	}
	for position, t := range fsm.JobTasks(m.Host.State, fsm.StepRef{Job: j.ID}, 0) {
		if t.End != fsm.Failed {
			continue
		}
		var node string
		if task, found := m.Host.State.Task(t.ID); found {
			node = display.NodeName(m.Host.State, task.Node)
		}
		return slurmFiles(j.ID, plan, position, t.ID, node)
	}
	return nil
}

// slurmFiles fills in the patterns as the job's supervisor has.
func slurmFiles(job fsm.JobID, plan *fsm.StepPlan, position int, task fsm.TaskID, node string) *client.SlurmFiles {
	spec := plan.Template()
	env := map[string]string{}
	for _, variable := range spec.Env {
		name, value, _ := strings.Cut(variable, "=")
		env[name] = value
	}
	array := fmt.Sprint(uint64(job))
	id, index := array, "4294967294" // Slurm's "no value"
	if len(plan.Array) > 0 {
		id, index = fmt.Sprint(stepd.ElementBase+uint64(task)), fmt.Sprint(plan.Index(position))
	}
	if spec.Slurm == nil { // a stored job of 0.11.0
		node = "sandbox" // the host name of every other task
	}
	values := map[byte]string{
		'A': array, 'a': index, 'j': id, 'J': id, 's': "batch", 'n': "0", 't': "0", 'N': cmp.Or(node, "%N"),
		'u': env["SLURM_JOB_USER"], 'x': env["SLURM_JOB_NAME"],
	}
	file := func(pattern string) string {
		name := stepd.ExpandName(pattern, values)
		if name == "" || path.IsAbs(name) {
			return name
		}
		return path.Join(spec.WorkDir, name)
	}
	return &client.SlurmFiles{Task: task.String(), Directory: spec.WorkDir, Stdout: file(env["SLURM_JOB_STDOUT"]), Stderr: file(env["SLURM_JOB_STDERR"])}
}
