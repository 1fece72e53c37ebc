package translate

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/internal/slurm/stepd"
)

// nicePerPriority is how much of a nice value makes one step of a job's priority.
const nicePerPriority = 100

// ErrUnsupportedUpdate is for a field that Slurm may be able to change.
var ErrUnsupportedUpdate = errors.New("scontrol update takes JobId, with TimeLimit or Nice; see also 'holdfast job update'")

// Update is what scontrol update asks for.
type Update struct {
	IDs []string

	limit    time.Duration // 0 keeps it, and maxTime is none
	relative bool          // limit is added, and may be negative
	nice     *int
}

// ParseUpdate reads the words after "update". Even after an error, the result has all IDs.
func ParseUpdate(words []string) (u Update, err error) {
	changes := false
	for i := 0; i < len(words); i++ {
		field, value, hasValue := strings.Cut(words[i], "=")
		name := strings.ToLower(field)
		if sign := name[max(len(name)-1, 0):]; sign == "+" || sign == "-" {
			name, value = name[:len(name)-1], sign+value
		}
		switch {
		case name == "job" || name == "jobid":
			if !hasValue && i+1 < len(words) {
				i++
				value = words[i]
			}
			u.IDs = append(u.IDs, value)
		case len(name) > len("time") && strings.HasPrefix("timelimit", name):
			changes = true
			err = cmp.Or(err, u.setLimit(value))
		case name == "nice":
			changes = true
			if !hasValue {
				value = "100"
			}
			err = cmp.Or(err, u.setNice(value))
		default:
			err = cmp.Or(err, fmt.Errorf("%.60q: %w", words[i], ErrUnsupportedUpdate))
		}
	}
	if err == nil && (len(u.IDs) == 0 || !changes) {
		err = errors.New("no changes specified: write JobId=ID, and then TimeLimit=TIME or Nice=N")
	}
	return u, err
}

func (u *Update) setLimit(value string) error {
	text, lowers := strings.CutPrefix(value, "-")
	raises := false
	if !lowers {
		text, raises = strings.CutPrefix(text, "+")
	}
	limit, err := stepd.ParseTime(text)
	if err != nil {
		return fmt.Errorf("invalid TimeLimit value %.40q: %w", value, err)
	}
	u.relative = lowers || raises
	isZero := limit == 0 && strings.Trim(text, "0:-") == ""
	switch {
	case limit == 0 && (isZero || u.relative):
		return fmt.Errorf("invalid TimeLimit value %.40q: want at least a minute, or UNLIMITED", value)
	case lowers:
		u.limit = -limit
	default:
		u.limit = cmp.Or(limit, maxTime) // an update cannot remove a timeout
	}
	return nil
}

func (u *Update) setNice(value string) error {
	nice, err := strconv.ParseInt(value, 10, 32)
	if err != nil {
		return fmt.Errorf("invalid Nice value %.40q: want a whole number", value)
	}
	u.nice = new(int(nice))
	return nil
}

// priorityOf rounds a nice value away from 0, so that any has an effect.
func priorityOf(nice int) int {
	size := min(max(nice, -nice), nicePerPriority*defaultPriority)
	steps := (size + nicePerPriority - 1) / nicePerPriority
	if nice < 0 {
		return defaultPriority + steps
	}
	return defaultPriority - steps
}

// For returns the request for a job, given its unfinished rows.
func (u *Update) For(rows []Row, cluster *client.PartitionList) (update client.JobUpdate, err error) {
	job := &rows[0]
	current, limit := cmp.Or(job.limit(), maxTime), u.limit
	switch {
	case u.relative && current == maxTime:
		return update, fmt.Errorf("job %d has no time limit to add to or take from: give the limit itself", job.Number())
	case u.relative && current+limit <= 0:
		return update, fmt.Errorf("the decrement leaves no time of job %d's limit, %s", job.Number(), longTime(current))
	case u.relative:
		limit = min(current+limit, maxTime)
	}
	update.Timeout = client.Duration(limit)
	if u.nice != nil {
		update.Priority = new(priorityOf(*u.nice))
	}
	if cluster.Operator {
		return update, nil
	}
	denied := func(what string) error {
		return fmt.Errorf("%s for job %d: only an operator can %s", "Access/permission denied", job.Number(), what)
	}
	runs := slices.ContainsFunc(rows, func(r Row) bool { return r.State != Pending })
	most := longestLimit(cluster, job.partition())
	switch {
	case limit > current && runs:
		return update, denied("raise the time limit of a running job")
	case limit > current && limit > most:
		return update, denied(fmt.Sprintf("raise a time limit beyond that of partition %s, %s", job.partition(), longTime(most)))
	case u.nice != nil && *u.nice < 0:
		return update, denied("set a negative Nice")
	}
	return update, nil
}

// longestLimit is maxTime for a partition that has no limit, or has been removed.
func longestLimit(cluster *client.PartitionList, partition string) time.Duration {
	for _, p := range cluster.Partitions {
		if p.Name == partition && p.MaxTime != 0 {
			return time.Duration(p.MaxTime)
		}
	}
	return maxTime
}
