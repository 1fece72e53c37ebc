package fsm

import (
	"cmp"
	"strconv"
)

const (
	// MaxJobsSetting names the setting that bounds a namespace's unfinished jobs.
	MaxJobsSetting = "jobs.max_unfinished"
	// DefaultMaxJobs is its default.
	DefaultMaxJobs = 10_000

	// The last tenth of those jobs, and reservedJobBytes beyond maxActiveJobBytes, are kept
	// for owners who have less than a tenth of that reserve.
	reservedJobBytes = maxActiveJobBytes / 10
)

// admitJob checks that a namespace can take another unfinished job of an owner.
func (m *machine) admitJob(p *JobPlan, owner string) Result {
	if r := m.planFitsNamespace(p); r.Code != OK {
		return r
	}
	n, _ := FindNamespace(m, p.Namespace)
	count, cost := int64(0), p.cost()
	for a := range activeJobs.Scan(m, n.Name+"/", "") {
		count, cost = count+1, cost+a.Cost
	}
	beyondOldBounds := m.cluster.Level < SlurmLevel && (count >= maxActiveJobs || cost > maxActiveJobBytes)
	if count >= cmp.Or(n.Quota.QueuedTasks, unlimited) || beyondOldBounds {
		return refuse(CodeQueueFull, "namespace %q is at its limit with %d unfinished jobs: wait, or cancel some", n.Name, count)
	}
	limit := m.maxJobs()
	switch {
	case m.cluster.Level < SlurmLevel || count < limit-limit/10 && cost <= maxActiveJobBytes:
		return Result{}
	case count < limit && cost <= maxActiveJobBytes+reservedJobBytes && m.hasFewJobs(p, owner, max(limit/100, 1)):
		return Result{}
	case cost > maxActiveJobBytes:
		return refuse(CodeQueueFull, "namespace %q is at its limit of %d MiB with %d unfinished jobs: wait, cancel some, or use fewer variables", n.Name, maxActiveJobBytes>>20, count)
	}
	return refuse(CodeQueueFull, "namespace %q has %d of %d unfinished jobs, and keeps the last tenth for users who have few: wait, use an array, or have an admin raise the setting %s",
		n.Name, count, limit, MaxJobsSetting)
}

func (m *machine) maxJobs() int64 {
	setting, _ := SettingValues.Get(m, MaxJobsSetting)
	limit, _ := strconv.ParseInt(setting.JSON, 10, 64) // 0 if it is not set
	return cmp.Or(limit, DefaultMaxJobs)
}

// hasFewJobs reports whether an owner may put a job into the namespace's reserve.
func (m *machine) hasFewJobs(p *JobPlan, owner string, most int64) bool {
	count, cost := int64(1), p.cost()
	for a := range activeJobs.Scan(m, p.Namespace+"/", "") {
		if j, _ := Jobs.Get(m, a.ID.Key()); j.Owner == owner {
			count, cost = count+1, cost+a.Cost
		}
		if count > most || cost > reservedJobBytes/10 {
			return false
		}
	}
	return true
}
