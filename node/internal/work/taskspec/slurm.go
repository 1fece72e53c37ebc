package taskspec

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/work/pools"
)

func convertSlurm(t *client.TaskSpec, spec *fsm.Spec, f *problem.Faults) {
	job := t.Slurm
	if job == nil {
		return
	}
	if !t.HostAccount || !spec.Shape.IsSlurm() || t.Image != "" || t.Writable || len(t.Secrets) == 0 {
		f.Add("slurm", "is for the jobs of sbatch and srun: use holdfast slurm")
	}
	if digest, err := hex.DecodeString(job.ScriptSHA256); err != nil || len(digest) != 0 && len(digest) != sha256.Size {
		f.Add("slurm.script_sha256", "must have 64 hexadecimal digits")
	}
	spec.Slurm = &fsm.SlurmJob{ScriptSHA256: job.ScriptSHA256, Group: job.Group}
	spec.StrictSlurm = true // sacct tells by this that the job records its steps
	if job.Exclusive {
		spec.Shape.Sharing = fsm.Exclusive
	}
	for _, list := range job.AnyLabel {
		keys := strings.SplitN(list, "|", maxValues+1)
		if len(keys) < 2 || len(keys) > maxValues || len(spec.Shape.Constraints) >= maxConstraints {
			f.Add("slurm.any_label", "takes 2 to %d keys in a list, and %d lists and constraints in all", maxValues, maxConstraints)
			return
		}
		for _, key := range keys {
			f.Text("slurm.any_label", key, 1, maxKey)
		}
		spec.Shape.Constraints = append(spec.Shape.Constraints, fsm.Constraint{Key: keys[0], Op: fsm.AnyExists, Values: keys[1:]})
	}
}

// admitSlurm also keeps a job that does not say how it shares, such as a stored one of 0.11.0,
// off the node of an exclusive one.
func admitSlurm(s *Admitter, _ string, spec *fsm.Spec, prefix string) *problem.Error {
	if spec.Shape.Sharing == 0 && spec.Shape.IsSlurm() {
		spec.Shape.Sharing = fsm.Shared
	}
	if spec.Shape.Sharing == fsm.Exclusive && couldEvadeQuota(s.Host.State, &spec.Shape) {
		spec.Shape.Sharing = fsm.Shared
	}
	if spec.Slurm == nil || spec.Slurm.Group == 0 {
		return nil
	}
	if !slices.ContainsFunc(spec.RunAs.Account.Groups, func(g fsm.HostGroup) bool { return g.ID == spec.Slurm.Group }) {
		return problem.InvalidAt(prefix+"slurm.group", "%d is not a supplementary group of your host account: see holdfast whoami", spec.Slurm.Group)
	}
	return nil
}

// couldEvadeQuota reports whether an exclusive job could block CPUs that its quota does not count.
// Nodes that are closed or lost may be back when it starts.
func couldEvadeQuota(state *fsm.State, shape *fsm.Shape) bool {
	n, _ := fsm.FindNamespace(state, fsm.NamespaceName(shape.Namespace))
	if n.Quota.CPUMillis == 0 {
		return false
	}
	isLarger := func(w fsm.WorkerView) bool {
		return w.TotalCPUMillis/1000 > int64(shape.CPUMillis)/1000 // a job reserves whole CPUs
	}
	for _, node := range state.Nodes() {
		w, registered := state.Worker(node.ID)
		w.Disk.Full = false
		if registered && !node.Removed && isLarger(w) && w.CouldRun(shape) {
			return true
		}
	}
	pool, _ := pools.For(pools.All(state), shape)
	return isLarger(pool.Record.Worker()) && pool.Misfit(shape) == ""
}

// ExclusiveWarnings says if admission has made an exclusive job share its node.
func ExclusiveWarnings(asked *client.JobSpec, plan *fsm.JobPlan) []string {
	refused := 0
	for i := range asked.Steps {
		if job := asked.Steps[i].Slurm; job != nil && job.Exclusive {
			refused++
		}
	}
	for i := 0; i < len(plan.Steps) && refused > 0; i++ {
		if plan.Steps[i].Template().Shape.Sharing == fsm.Exclusive {
			refused--
		}
	}
	if refused == 0 {
		return nil
	}
	return []string{"--exclusive: the job may share a node that has more CPUs than it reserves, because namespace " + plan.Namespace +
		" has a CPU quota: choose nodes of one size with -p, -C, -w or --mincpus"}
}

func showSlurm(spec *fsm.Spec, t *client.TaskSpec) {
	if spec.Slurm == nil {
		return
	}
	// The digest is left out, since it would let a colleague test guesses at the script.
	t.Slurm = &client.SlurmJob{Group: spec.Slurm.Group, Exclusive: spec.Shape.Sharing == fsm.Exclusive, Strict: spec.StrictSlurm}
	for _, c := range spec.Shape.Constraints {
		if c.Op == fsm.AnyExists {
			t.Slurm.AnyLabel = append(t.Slurm.AnyLabel, c.Key+"|"+strings.Join(c.Values, "|"))
		}
	}
}
