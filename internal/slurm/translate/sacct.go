package translate

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"holdfast/internal/lazyregexp"
)

// SacctOptions are for NewParser.
const SacctOptions = `jobs|j= user|uid|u= allusers|a state|s= partition|r= name= accounts|A= nodelist|N= starttime|S= endtime|E=
	allocations|X format|fields|o= brief|b long|l noheader|n parsable|p parsable2|P delimiter= units= noconvert array
	clusters|cluster|M= allclusters|L local duplicates|D helpformat|e version|V federation!`

const (
	accountingFormat = "JobID,JobName,Partition,Account,AllocCPUS,State,ExitCode"
	briefFormat      = "JobID,State,ExitCode"
	longFormat       = "JobID,JobIDRaw,JobName,Partition,MaxRSS,NTasks,AllocCPUS,Elapsed,State,ExitCode,ReqMem,ReqTRES,AllocTRES"
)

// ofJob makes a value empty in the row of a step.
func ofJob(value func(*Row) string) func(*Row) string {
	return func(r *Row) string {
		if r.isStep() {
			return ""
		}
		return value(r)
	}
}

func withStep(id func(*Row) string) func(*Row) string {
	return func(r *Row) string {
		if r.isStep() {
			return id(r) + "." + r.stepID()
		}
		return id(r)
	}
}

// accountingColumns have Slurm's default widths. unit is that of --units, or "".
func accountingColumns(unit string) []column[Row] {
	size := func(bytes int64, fallback string) string {
		if i := strings.Index("KMGT", unit); unit != "" && i >= 0 {
			return strings.TrimSuffix(fmt.Sprintf("%.2f", float64(bytes)/float64(int64(1024)<<(10*i))), ".00") + unit
		}
		return fallback
	}
	cpus := func(r *Row) string { return itoa(r.cpus()) }
	cpuTime := func(r *Row) time.Duration { return r.elapsed().Truncate(time.Second) * time.Duration(r.cpus()) }
	submitted := func(r *Row) string {
		if r.isStep() {
			return timeText(r.start(), "Unknown")
		}
		return timeText(r.Job.SubmittedAt, "Unknown")
	}
	right := func(name string, width int, value func(*Row) string) column[Row] {
		return column[Row]{field: field[Row]{header: name, value: value}, width: width, right: !strings.HasPrefix(name, "JobID")}
	}
	columns := []column[Row]{
		right("Account", 10, variable("JOB_ACCOUNT", "")),
		right("AllocCPUS", 10, cpus),
		right("AllocNodes", 10, (*Row).nodeCount),
		right("AllocTRES", 10, func(r *Row) string {
			if r.start().IsZero() {
				return ""
			}
			return r.tres()
		}),
		right("Cluster", 10, constant[Row](ClusterName)),
		right("Comment", 14, ofJob(variable("JOB_COMMENT", ""))),
		right("CPUTime", 10, func(r *Row) string { return longTime(cpuTime(r)) }),
		right("CPUTimeRAW", 10, func(r *Row) string { return itoa(int64(cpuTime(r) / time.Second)) }),
		right("DerivedExitCode", 15, ofJob((*Row).derivedExit)),
		right("Elapsed", 10, func(r *Row) string { return longTime(r.elapsed()) }),
		right("ElapsedRaw", 10, func(r *Row) string { return itoa(int64(r.elapsed() / time.Second)) }),
		right("Eligible", 19, submitted),
		right("End", 19, func(r *Row) string { return timeText(r.end(), "Unknown") }),
		right("ExitCode", 8, (*Row).exitText),
		right("GID", 6, ofJob(variable("JOB_GID", ""))),
		right("JobID", 12, withStep((*Row).ID)),
		right("JobIDRaw", 12, withStep((*Row).rawID)),
		right("JobName", 10, func(r *Row) string { return cmp.Or(ofJob((*Row).Name)(r), r.stepName()) }),
		right("MaxRSS", 10, func(r *Row) string {
			peak := r.Task.Usage.MemoryPeakBytes
			if !r.isBatch || peak == 0 {
				return ""
			}
			return size(peak, itoa(peak>>10)+"K")
		}),
		right("NCPUS", 10, cpus),
		right("NNodes", 8, (*Row).nodeCount),
		right("NodeList", 15, func(r *Row) string { return cmp.Or(r.nodeList(), "None assigned") }),
		right("NTasks", 8, (*Row).stepTasks),
		right("Partition", 10, ofJob((*Row).partition)),
		right("QOS", 10, ofJob(variable("JOB_QOS", "normal"))),
		right("Reason", 22, ofJob((*Row).reason)),
		right("ReqCPUS", 8, cpus),
		right("ReqMem", 10, ofJob(func(r *Row) string { return size(r.memoryBytes(), r.memory()) })),
		right("ReqNodes", 8, (*Row).nodeCount),
		right("ReqTRES", 10, ofJob((*Row).tres)),
		right("Start", 19, func(r *Row) string { return timeText(r.start(), "Unknown") }),
		right("State", 10, (*Row).accountedState),
		right("Submit", 19, submitted),
		right("Timelimit", 10, ofJob(func(r *Row) string { return limitText(r.limit(), longTime, "UNLIMITED") })),
		right("TimelimitRaw", 10, ofJob(func(r *Row) string {
			return limitText(r.limit(), func(d time.Duration) string { return itoa(int64(d / time.Minute)) }, "UNLIMITED")
		})),
		right("TotalCPU", 10, func(r *Row) string {
			used := time.Duration(r.Task.Usage.CPUSeconds * float64(time.Second))
			if used == 0 || used >= time.Hour {
				return longTime(used)
			}
			return fmt.Sprintf("%s.%03d", longTime(used)[3:], used.Milliseconds()%1000)
		}),
		right("UID", 6, ofJob(variable("JOB_UID", ""))),
		right("User", 9, ofJob((*Row).User)),
		right("WorkDir", 20, ofJob(func(r *Row) string { return r.Job.Spec.WorkDir })),
	}
	// Reports often ask for these. Slurm too leaves them empty where it does not measure them.
	for name := range strings.FieldsSeq("AveCPU AveDiskRead AveDiskWrite AveRSS AveVMSize MaxDiskRead MaxDiskWrite MaxVMSize SystemCPU UserCPU") {
		columns = append(columns, right(name, 10, constant[Row]("")))
	}
	return columns
}

func (r *Row) accountedState() string {
	if r.State == Completing || r.State == Timeout && r.isBatch {
		return Cancelled
	}
	return r.State
}

// AccountingFields returns the names that sacct's --format takes.
func AccountingFields() (names []string) {
	for _, c := range accountingColumns("") {
		names = append(names, c.header)
	}
	slices.Sort(names)
	return names
}

// chooseAccounting reads a list such as JobID,state%20. A name may be abbreviated.
func chooseAccounting(options Options) (columns []column[Row], err error) {
	names := options.List("format")
	switch {
	case len(names) > 0:
	case options.Has("brief"):
		names = strings.Split(briefFormat, ",")
	case options.Has("long"):
		names = strings.Split(longFormat, ",")
	default:
		names = strings.Split(accountingFormat, ",")
	}
	all := accountingColumns(strings.ToUpper(options.Value("units")))
	for _, item := range names {
		name, width, hasWidth := strings.Cut(strings.ToLower(item), "%")
		i := slices.IndexFunc(all, func(c column[Row]) bool { return strings.HasPrefix(strings.ToLower(c.header), name) })
		if i < 0 {
			return nil, fmt.Errorf("invalid field requested: %.40q; sacct --helpformat lists them", item)
		}
		c := all[i]
		if n, err := strconv.Atoi(width); hasWidth && err == nil {
			c.width, c.right = min(max(n, -n, 0), maxWidth), n > 0
		}
		columns = append(columns, c)
	}
	return columns, nil
}

// WriteAccounting prints rows as sacct does.
func WriteAccounting(out io.Writer, options Options, rows []Row) error {
	columns, err := chooseAccounting(options)
	if err != nil {
		return err
	}
	layout, parsable := options.Last("parsable", "parsable2")
	w := bufio.NewWriter(out) // Flush reports what failed before
	writeLine := func(text func(column[Row]) string) {
		for i, c := range columns {
			switch {
			case !parsable:
				_, _ = w.WriteString(pad(text(c), c.width, c.right) + " ")
			case layout.Name == "parsable2" && i == len(columns)-1:
				_, _ = w.WriteString(text(c))
			default:
				_, _ = w.WriteString(text(c) + cmp.Or(options.Value("delimiter"), "|"))
			}
		}
		_ = w.WriteByte('\n')
	}
	writeRow := func(r Row) {
		writeLine(func(c column[Row]) string {
			text := printable(c.value(&r))
			if !parsable && c.width > 0 && utf8.RuneCountInString(text) > c.width {
				return pad(text, c.width-1, false) + "+"
			}
			return text
		})
	}
	if !options.Has("noheader") {
		writeLine(func(c column[Row]) string { return c.header })
		if !parsable {
			writeLine(func(c column[Row]) string { return strings.Repeat("-", c.width) })
		}
	}
	for _, r := range rows {
		if r.showsJob() || options.Has("allocations") {
			writeRow(r)
		}
		if options.Has("allocations") {
			continue
		}
		for _, step := range r.Steps() {
			writeRow(step)
		}
	}
	return w.Flush()
}

var offsetPattern = lazyregexp.New(`^now(?:([+-]\d{1,6})([a-z]*))?$`)

// ParseMoment reads the value of --starttime or --endtime, in now's time zone.
func ParseMoment(text string, now time.Time) (time.Time, error) {
	midnight := time.Date(now.Year(), now.Month(), now.Day(), 0, 0, 0, 0, now.Location())
	lower := strings.ToLower(text)
	if days, ok := map[string]int{"today": 0, "midnight": 0, "yesterday": -1, "tomorrow": 1}[lower]; ok {
		return midnight.AddDate(0, 0, days), nil
	}
	if m := offsetPattern().FindStringSubmatch(lower); m != nil {
		unit, ok := map[string]time.Duration{"": time.Second, "second": time.Second, "minute": time.Minute, "hour": time.Hour, "day": day, "week": 7 * day}[strings.TrimSuffix(m[2], "s")]
		if ok {
			return offsetBy(now, number(m[1]), unit), nil
		}
	}
	for _, layout := range []string{timeLayout, "2006-01-02T15:04", "2006-01-02", "01/02/06-15:04:05", "01/02/06-15:04", "01/02/06", "010206"} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t, nil
		}
	}
	for _, layout := range []string{"01/02", "0102"} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t.AddDate(now.Year(), 0, 0), nil
		}
	}
	for _, layout := range []string{"15:04:05", "15:04"} {
		if t, err := time.ParseInLocation("2006-01-02 "+layout, now.Format("2006-01-02 ")+text, now.Location()); err == nil {
			return t, nil
		}
	}
	return time.Time{}, fmt.Errorf("invalid time %.40q: want a form such as 2026-03-01, 2026-03-01T08:00 or now-2days", text)
}

// InStates returns the rows that waited, ran or ended in one of some states from start to end, whatever their state is now.
func InStates(rows []Row, states []string, start, end time.Time) []Row {
	overlaps := func(from, to time.Time) bool {
		return !from.IsZero() && !from.Truncate(time.Second).After(end) && (to.IsZero() || !to.Before(start))
	}
	return slices.DeleteFunc(rows, func(r Row) bool {
		return !slices.ContainsFunc(states, func(state string) bool {
			switch state {
			case Pending:
				return overlaps(r.Job.SubmittedAt, cmp.Or(r.start(), r.end()))
			case Running:
				return overlaps(r.start(), r.end())
			}
			return r.State == state && (r.end().IsZero() || overlaps(r.end(), r.end()))
		})
	})
}

// AsksAboutSteps reports whether sacct is to show how srun's steps have ended.
func AsksAboutSteps(options Options, refs []Ref) bool {
	columns, _ := chooseAccounting(options) // WriteAccounting reports it
	return slices.ContainsFunc(columns, func(c column[Row]) bool { return c.header == "DerivedExitCode" }) ||
		slices.ContainsFunc(refs, func(r Ref) bool { return r.Step != "" && r.Step != "batch" })
}

// Between returns the rows that waited or ran at some time from start to end. Either may be zero.
func Between(rows []Row, start, end time.Time) []Row {
	return slices.DeleteFunc(rows, func(r Row) bool {
		endedBefore := !r.end().IsZero() && r.end().Before(start)
		submittedAfter := !end.IsZero() && r.Job.SubmittedAt.Truncate(time.Second).After(end)
		return endedBefore || submittedAfter
	})
}
