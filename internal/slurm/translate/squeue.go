package translate

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"holdfast/client"
)

// SqueueOptions are for NewParser.
const SqueueOptions = `jobs|j= user|users|u= me states|t= partition|p= name|n= account|A= nodelist|w= array|r noheader|h long|l
	format|o= Format|O= sort|S= steps|s start all|a clusters|cluster|M= local noconvert version|V
	qos|q= licenses!|L= priority!|P federation! sibling!`

const (
	queueFormat     = "%.18i %.9P %.8j %.8u %.2t %.10M %.6D %R"
	longQueueFormat = "%.18i %.9P %.8j %.8u %.8T %.10M %.9l %.6D %R"
	startFormat     = "%.18i %.9P %.8j %.8u %.2t %.19S %.6D %20Y %R"
	dateLayout      = "Mon Jan 02 15:04:05 2006"
)

func variable(name, fallback string) func(*Row) string {
	return func(r *Row) string { return r.variable(name, fallback) }
}

func queueFields() []field[Row] {
	return []field[Row]{
		{'i', "jobarrayid", "JOBID", (*Row).ID},
		{'A', "jobid", "JOBID", (*Row).queueID},
		{'F', "arrayjobid", "ARRAY_JOB_ID", func(r *Row) string { return itoa(r.Number()) }},
		{'K', "arraytaskid", "ARRAY_TASK_ID", (*Row).indexText},
		{'j', "name", "NAME", (*Row).Name},
		{'P', "partition", "PARTITION", (*Row).partition},
		{'u', "username", "USER", (*Row).User},
		{'U', "userid", "UID", variable("JOB_UID", "")},
		{'G', "groupid", "GROUP", variable("JOB_GID", "")},
		{'t', "statecompact", "ST", (*Row).code},
		{'T', "state", "STATE", func(r *Row) string { return r.State }},
		{'r', "reason", "REASON", (*Row).reason},
		{'R', "reasonlist", "NODELIST(REASON)", func(r *Row) string {
			if reason := r.reason(); reason != "None" {
				return "(" + reason + ")"
			}
			return r.nodeList()
		}},
		{'N', "nodelist", "NODELIST", (*Row).nodeList},
		{'B', "batchhost", "EXEC_HOST", func(r *Row) string { return cmp.Or(r.batchHost(), "n/a") }},
		{'M', "timeused", "TIME", func(r *Row) string { return shortTime(r.elapsed()) }},
		{'l', "timelimit", "TIME_LIMIT", func(r *Row) string { return limitText(r.limit(), shortTime, "UNLIMITED") }},
		{'L', "timeleft", "TIME_LEFT", func(r *Row) string {
			return limitText(r.limit(), func(limit time.Duration) string { return shortTime(max(0, limit-r.elapsed())) }, "UNLIMITED")
		}},
		{'V', "submittime", "SUBMIT_TIME", func(r *Row) string { return timeText(r.Job.SubmittedAt, "N/A") }},
		{'S', "starttime", "START_TIME", func(r *Row) string { return timeText(r.expectedStart(), "N/A") }},
		{'e', "endtime", "END_TIME", func(r *Row) string { return timeText(r.expectedEnd(), "N/A") }},
		{'D', "numnodes", "NODES", (*Row).nodeCount},
		{'C', "numcpus", "CPUS", func(r *Row) string { return itoa(r.cpus()) }},
		{'c', "mincpus", "MIN_CPUS", func(r *Row) string { return itoa(r.cpusOnNode()) }},
		{'m', "minmemory", "MIN_MEMORY", func(r *Row) string {
			if perCPU := number(r.variable("MEM_PER_CPU", "")); perCPU > 0 {
				return sizeText(perCPU)
			}
			return r.memoryOnNode()
		}},
		{'b', "tres-per-node gres", "TRES_PER_NODE", func(r *Row) string {
			if gpus := r.Job.Spec.Devices["gpu"]; gpus > 0 {
				return "gres:gpu:" + itoa(gpus)
			}
			return "N/A"
		}},
		{'a', "account", "ACCOUNT", variable("JOB_ACCOUNT", "(null)")},
		{'q', "qos", "QOS", variable("JOB_QOS", "normal")},
		{'k', "comment", "COMMENT", variable("JOB_COMMENT", "(null)")},
		{'E', "dependency", "DEPENDENCY", (*Row).dependency},
		{'f', "feature", "FEATURES", variable("JOB_CONSTRAINTS", "(null)")},
		{'o', "command", "COMMAND", variable("JOB_COMMAND", "(null)")},
		{'Z', "workdir", "WORK_DIR", func(r *Row) string { return r.Job.Spec.WorkDir }},
		{'Q', "prioritylong", "PRIORITY", func(r *Row) string { return itoa(r.Job.Steps[0].Priority) }},
		{'p', "priority", "PRIORITY", func(r *Row) string { return fmt.Sprintf("%.2f", float64(r.Job.Steps[0].Priority)/100) }},
		{'v', "reservation", "RESERVATION", constant[Row]("(null)")},
		{'Y', "schednodes", "SCHEDNODES", constant[Row]("(null)")},
		{'y', "nice", "NICE", func(r *Row) string { return itoa(r.nice()) }},
		{0, "numtasks", "TASKS", (*Row).tasks},
		{0, "tres-alloc tres", "TRES_ALLOC", (*Row).tres},
		{0, "cluster", "CLUSTER", constant[Row](ClusterName)},
		{0, "exit_code", "EXIT_CODE", (*Row).exitText},
		{0, "restartcnt", "RESTART_COUNT", func(r *Row) string { return itoa(r.restarts()) }},
		{0, "stdout", "STDOUT", func(r *Row) string { return r.file("JOB_STDOUT") }},
		{0, "stderr", "STDERR", func(r *Row) string { return r.file("JOB_STDERR") }},
	}
}

func (r *Row) dependency() string {
	if r.Job.Steps[0].WaitingFor.Is(client.WaitNeeds, client.WaitNever) {
		return r.variable("JOB_DEPENDENCY", "(null)")
	}
	return "(null)"
}

// expectedStart is that of --begin for a row that waits for it.
func (r *Row) expectedStart() time.Time {
	if why := r.Job.Steps[0].WaitingFor; r.State == Pending && why.Is(client.WaitBegin) {
		at, _ := time.Parse(time.RFC3339, why.Subject) // zero is shown as unknown
		return at
	}
	return r.start()
}

// WriteQueue prints rows as squeue does.
func WriteQueue(out io.Writer, options Options, rows []Row) error {
	format := queueFormat
	switch {
	case options.Has("start"):
		format = startFormat
		rows = slices.DeleteFunc(rows, func(r Row) bool { return r.State != Pending })
	case options.Has("long"):
		format = longQueueFormat
	}
	columns, err := chooseColumns(options, format, queueFields())
	if err != nil {
		return err
	}
	if rows, err = sortRows(rows, cmp.Or(options.Value("sort"), "P,t"), queueFields(), sortKey); err != nil {
		return err
	}
	if options.Has("long") && !options.Has("noheader") {
		fmt.Fprintln(out, time.Now().Format(dateLayout))
	}
	return writeTable(out, columns, rows, !options.Has("noheader"))
}

// sortRows takes the letters of fields, each after "-" if it descends.
func sortRows[T any](rows []T, order string, fields []field[T], keyOf func(*T, field[T]) string) ([]T, error) {
	positions := make([]int, len(rows))
	for i := range positions {
		positions[i] = i
	}
	texts := make([]string, len(rows))
	for _, key := range slices.Backward(strings.Split(order, ",")) {
		letter := strings.TrimLeft(key, "+-")
		at := slices.IndexFunc(fields, func(f field[T]) bool { return string(f.letter) == letter })
		if at < 0 {
			return nil, fmt.Errorf("cannot sort by %.20q", key)
		}
		sign := 1
		if key[0] == '-' {
			sign = -1
		}
		for i := range rows {
			texts[i] = keyOf(&rows[i], fields[at])
		}
		slices.SortStableFunc(positions, func(a, b int) int { return sign * strings.Compare(texts[a], texts[b]) })
	}
	sorted := make([]T, len(rows))
	for i, position := range positions {
		sorted[i] = rows[position]
	}
	return sorted, nil
}

// sortKey pads numbers, so that they sort as text.
func sortKey(r *Row, f field[Row]) string {
	switch f.letter {
	case 'P', 't':
		return f.value(r)
	case 'i':
		return fmt.Sprintf("%020d%020d", r.Number(), r.Indexes[0])
	case 'M':
		return fmt.Sprintf("%020d", r.elapsed())
	case 'l':
		return fmt.Sprintf("%020d", cmp.Or(r.limit(), maxTime))
	case 'L':
		return fmt.Sprintf("%020d", max(0, cmp.Or(r.limit(), maxTime)-r.elapsed()))
	case 'V':
		return timeKey(r.Job.SubmittedAt)
	case 'S':
		return timeKey(r.expectedStart())
	case 'e':
		return timeKey(r.expectedEnd())
	case 'm':
		return fmt.Sprintf("%020d", r.Job.Spec.Resources.MemoryBytes)
	}
	return padNumber(f.value(r))
}

func padNumber(text string) string {
	if n, err := strconv.ParseUint(text, 10, 64); err == nil {
		return fmt.Sprintf("%020d", n)
	}
	return text
}

// timeKey does not depend on SLURM_TIME_FORMAT. An unknown time comes last.
func timeKey(t time.Time) string {
	if t.IsZero() {
		return "N/A"
	}
	return t.UTC().Format(timeLayout)
}
