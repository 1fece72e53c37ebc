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
	"holdfast/internal/lazyregexp"
	"holdfast/internal/slurm/stepd"
)

const (
	// Label marks a step as a Slurm job. Its value is the partition.
	Label = "slurm.partition"
	// ClusterName is what scripts and reports call the cluster.
	ClusterName = "holdfast"

	// maxNameBytes is the limit of a job.
	maxNameBytes    = 128
	defaultPriority = 50
)

// Submission is all that decides about a job.
type Submission struct {
	Options     Options // from every source
	Script      *Script // nil if Interactive
	Arguments   []string
	Interactive bool // the job waits for stepd.StepCommand, which runs Arguments
	Allocation  bool // it is Interactive, but waits for stepd.AllocationCommand instead

	Cluster *client.PartitionList
	Host    string // the submitter's
	Dir     string // of the submission
	Home    string // the submitter's HOME, which may lead to the account's through a link
	Umask   int
	UID     int // the submitter's
	GID     int // the submitter's current one
	Limits  stepd.Limits
	Environ []string // NAME=VALUE

	// ParentEnviron is set inside a job. It also has the variables that describe that job, which --export can name.
	ParentEnviron []string

	// LoginEnviron returns the variables of a fresh login, for jobs that do not export all.
	LoginEnviron func() []string
	// Resolve follows the links in the path of a directory.
	Resolve func(dir string) (string, error)
	// Element turns the SLURM_JOB_ID of an element into its array and index.
	Element func(Ref) (Ref, error)

	// Cautions are set by Job. They warn of what is harmless to most scripts, so they must not get in the way of a job's ID.
	Cautions []string
}

// isStep reports whether the job is that of an srun, and so is one step.
func (s *Submission) isStep() bool { return s.Interactive && !s.Allocation }

// builder makes a job for one partition. It keeps the first error, and goes on with harmless values.
type builder struct {
	*Submission
	partition client.Partition
	nodes     []client.PartitionNode // on which the job could run
	step      client.StepSpec
	env       map[string]string
	settings  stepd.Settings
	slurm     client.SlurmJob
	cautions  []string
	warnings  []string
	err       error

	size        int64 // the number of nodes
	largestSize int64 // that fit tries
	tasks       int64 // on all nodes
	cpus        int64 // on each
}

func (b *builder) fail(err error) { b.err = cmp.Or(b.err, err) }

func (b *builder) check(o Option, err error) {
	if err != nil {
		b.fail(o.Errorf("%w", err))
	}
}

// Job returns the job, and warnings for its submitter. Of several partitions it takes the first that fits.
func (s *Submission) Job() (*client.JobSpec, []string, error) {
	if err := checkSupported(s.Options); err != nil {
		return nil, nil, err
	}
	if s.Cluster.HostAccount == nil {
		return nil, nil, errors.New("a job runs as your account on the nodes, and you have none: an admin can run 'holdfast user update YOU --host-account NAME', or start 'holdfast dev' with --host-account")
	}
	partitions, err := s.partitions()
	if err != nil {
		return nil, nil, err
	}
	for _, p := range partitions {
		b := s.fit(p)
		job := b.build()
		if b.err == nil {
			s.Cautions = b.cautions
			return job, b.warnings, nil
		}
		err = cmp.Or(err, b.err)
	}
	return nil, nil, err
}

func (s *Submission) partitions() (chosen []client.Partition, err error) {
	all := s.Cluster.Partitions
	o, _ := s.Options.Last("partition")
	if o.Value == "" {
		return all[:1], nil
	}
	for name := range strings.SplitSeq(o.Value, ",") {
		if i := slices.IndexFunc(all, func(p client.Partition) bool { return p.Name == name }); i >= 0 {
			chosen = append(chosen, all[i])
		}
	}
	if _, once := s.noRequeue(); once { // a preemption would end it
		risk := map[bool]int{true: 1}
		slices.SortStableFunc(chosen, func(a, b client.Partition) int { return risk[a.Preemptible] - risk[b.Preemptible] })
	}
	if len(chosen) > 0 {
		return chosen, nil
	}
	var names []string
	for _, p := range all {
		names = append(names, p.Name)
	}
	return nil, o.Errorf("invalid partition: pass -p with one of %s, or have an admin add it to the setting slurm.partitions", strings.Join(names, ", "))
}

// build completes the job of fit.
func (b *builder) build() *client.JobSpec {
	if b.err != nil {
		return nil
	}
	name := b.Options.Value("job-name")
	b.describe(name)
	b.formGang()
	b.checkScript()
	b.checkReplacedPath()
	b.chooseTime()
	b.chooseArray()
	b.chooseSignal()
	b.chooseRequeue()
	b.choosePriority()
	b.choosePaths()
	b.chooseDisk()
	b.chooseGrants()
	if b.err != nil {
		return nil // before the requests for dependencies
	}
	b.chooseStart()
	b.pack()
	b.checkPathEncoding()
	b.checkExpiry()
	b.step.Env = b.env
	b.step.Labels = map[string]string{Label: b.partition.Name}
	b.step.AllowHosts = b.partition.AllowHosts
	shown := strings.ToValidUTF8(printable(name)[:min(len(printable(name)), maxNameBytes)], "")
	return &client.JobSpec{Name: shown, Steps: []client.StepSpec{b.step}, Held: b.Options.Has("hold")}
}

// checkExpiry warns of a credential that ends soon, or before an interactive job's time limit.
func (b *builder) checkExpiry() {
	expiry := b.Cluster.Expiry
	if expiry == nil {
		return
	}
	if expiry.Soon || b.Interactive && time.Until(expiry.At) < time.Duration(b.step.Timeouts.Run) {
		b.cautions = append(b.cautions, fmt.Sprintf("your sign-in or token expires at %s, which ends srun and sbatch --wait but no batch job: see docs/run/slurm.md#a-lasting-credential",
			timeText(expiry.At, "")))
	}
}

// describe sets the variables that do not depend on resources.
func (b *builder) describe(name string) {
	account := b.Cluster.HostAccount
	for variable, value := range map[string]string{
		"JOB_NAME": name, "JOB_PARTITION": b.partition.Name, "CLUSTER_NAME": ClusterName, "SUBMIT_DIR": b.Dir, "SUBMIT_HOST": b.Host,
		"JOB_USER": account.Name, "JOB_UID": itoa(account.UID), "JOB_GID": itoa(account.GID),
		"JOB_ACCOUNT": b.Options.Value("account"), "JOB_QOS": b.Options.Value("qos"), "JOB_COMMENT": b.Options.Value("comment"),
		"JOB_CONSTRAINTS": b.Options.Value("constraint"), "JOB_DEPENDENCY": b.shownDependency(), "WCKEY": b.Options.Value("wckey"),
	} {
		if value != "" {
			b.env["SLURM_"+variable] = value
		}
	}
	isCurrent := func(g client.HostGroup) bool { return int64(g.ID) == int64(b.GID) }
	if int64(b.UID) == int64(account.UID) && slices.ContainsFunc(account.Groups, isCurrent) {
		b.slurm.Group, b.env["SLURM_JOB_GID"] = uint32(b.GID), itoa(b.GID)
	}
}

// checkScript refuses a script that has only another scheduler's directives.
func (b *builder) checkScript() {
	if b.Script == nil {
		return
	}
	switch foreign := b.Script.foreign; {
	case foreign == nil || b.Options.Has("ignore-pbs"):
	case len(b.Script.Options) == 0:
		b.fail(foreign)
	default:
		b.warnings = append(b.warnings, foreign.Error())
	}
}

var (
	pathAssignmentPattern = lazyregexp.New(`^\s*(?:export\s+)?PATH=(.*)`)
	slurmCommandPattern   = lazyregexp.New(`^[^#]*\b(srun|sbatch|scontrol|scancel)\s`)
)

// checkReplacedPath warns of a script that takes the job's Slurm commands out of its PATH, and then uses one.
func (b *builder) checkReplacedPath() {
	if b.Script == nil {
		return
	}
	replacedAt := 0
	for i, line := range strings.Split(b.Script.Text, "\n") {
		if m := pathAssignmentPattern().FindStringSubmatch(line); m != nil {
			keepsCommands := strings.Contains(m[1], "PATH") || strings.Contains(m[1], Dir)
			if !keepsCommands {
				replacedAt = i + 1
			}
		}
		if replacedAt == 0 {
			continue
		}
		if m := slurmCommandPattern().FindStringSubmatch(line); m != nil {
			b.warnings = append(b.warnings, fmt.Sprintf("%s:%d: this PATH may lack the job's %s: put %s/bin first in it", b.Script.Name, replacedAt, m[1], Dir))
			return
		}
	}
}

func (b *builder) chooseArray() {
	o, ok := b.Options.Last("array")
	if !ok {
		return
	}
	ranges, limit, limited := strings.Cut(o.Value, "%")
	indexes, err := ParseIndexes(strings.TrimSuffix(ranges, ","))
	if err != nil || len(indexes) == 0 {
		b.check(o, cmp.Or(err, errors.New("names no index")))
		return
	}
	if limited {
		n, err := strconv.ParseUint(strings.TrimSuffix(limit, "]"), 10, 31)
		if err != nil {
			b.check(o, errors.New("after % comes the most elements that run at once"))
		}
		b.step.MaxParallel = int(min(n, maxElements))
	}
	b.step.Array = formatRuns(indexes, true)
	b.env["SLURM_ARRAY_TASK_COUNT"], b.env["SLURM_ARRAY_TASK_STEP"] = itoa(len(indexes)), itoa(stepOf(indexes))
	b.env["SLURM_ARRAY_TASK_MIN"], b.env["SLURM_ARRAY_TASK_MAX"] = itoa(indexes[0]), itoa(indexes[len(indexes)-1])
}

func (b *builder) chooseSignal() {
	o, ok := b.Options.Last("signal")
	if !ok {
		return
	}
	m := signalPattern().FindStringSubmatch(o.Value)
	if m == nil {
		b.check(o, errors.New("want [B:]SIGNAL[@SECONDS]"))
		return
	}
	name, err := SignalName(m[2])
	b.check(o, err)
	target := "steps"
	if strings.ContainsAny(m[1], "Bb") {
		target = "batch"
	}
	b.settings.Signal, b.settings.SignalTarget, b.settings.SignalSeconds = name, target, number(cmp.Or(m[3], "60"))
}

func (s *Submission) noRequeue() (Option, bool) {
	o, _ := s.Options.Last("requeue", "no-requeue")
	return o, o.Name == "no-requeue"
}

func (b *builder) chooseRequeue() {
	_, once := b.noRequeue()
	b.step.Preemptible, b.settings.Requeue = b.partition.Preemptible, !once && !b.Interactive
	if !b.settings.Requeue {
		b.step.OnLost = "fail"
	}
}

// choosePriority lets a nice job yield to its owner's others.
func (b *builder) choosePriority() {
	o, ok := b.Options.Last("nice")
	if !ok {
		return
	}
	nice, err := strconv.Atoi(cmp.Or(b.Options.Value("nice"), "100"))
	if err != nil || nice < 0 {
		b.check(o, errors.New("want a number that is not negative"))
	}
	b.step.Priority = new(priorityOf(nice))
}
