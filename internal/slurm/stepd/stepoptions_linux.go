package stepd

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"holdfast/internal/gang"
)

// stepOptions are those of srun inside a job. Each has its spellings, and then "=" if it needs a value or "?" if it may have one.
const stepOptions = `ntasks|n= ntasks-per-node|tasks-per-node= nodes|N= cpus-per-task|c= output|o= error|e= input|i= open-mode= chdir|D= export=
	label|l overlap overcommit|O time|t= gres= gpus|G= gpus-per-node= gpus-per-task=
	unbuffered|u quiet|Q verbose|v exclusive? exact whole oversubscribe|s pty job-name|J= partition|p= account|A= qos|q= constraint|C= comment=
	mem= mem-per-cpu= mem-per-gpu= gres-flags= cpus-per-gpu= gpu-bind= mem-bind= mpi= jobid= cpu-bind|cpu_bind= cpu-freq= hint= threads-per-core=
	ntasks-per-core= distribution|m= nodelist|w= exclude|x= relative|r= wait|W= kill-on-bad-exit|K? no-kill? k d= preserve-env|E propagate? mail-type= mail-user=
	disable-status|X threads|T= slurmd-debug= acctg-freq= gpu-freq= network= profile= ntasks-per-socket= accel-bind=`

// findOption takes a letter or, if long is set, any unique prefix of a name. kind is the option's suffix in stepOptions.
func findOption(spelling string, long bool) (name, kind string, err error) {
	matches := 0
	for option := range strings.FieldsSeq(stepOptions) {
		bare := strings.TrimRight(option, "=?")
		spellings := strings.Split(bare, "|")
		if slices.Contains(spellings, spelling) && long == (len(spelling) > 1) {
			return spellings[0], option[len(bare):], nil
		}
		if long && slices.ContainsFunc(spellings, func(s string) bool { return len(s) > 1 && strings.HasPrefix(s, spelling) }) {
			name, kind = spellings[0], option[len(bare):]
			matches++
		}
	}
	if matches != 1 {
		return "", "", fmt.Errorf("the option %q is ambiguous, or not supported inside a job", spelling)
	}
	return name, kind, nil
}

// readOptions follows getopt_long, and returns the last value of each option. The command line's parser would make every job start late: see the package's comment.
func readOptions(words []string) (given environ, rest []string, err error) {
	given, rest = environ{}, slices.Clone(words)
	for len(rest) > 0 && len(rest[0]) > 1 && rest[0][0] == '-' {
		word := rest[0]
		if word == "--" {
			return given, rest[1:], nil
		}
		long := word[1] == '-'
		spelling, value, hasValue := word[1:2], word[2:], len(word) > 2
		if long {
			spelling, value, hasValue = strings.Cut(word[2:], "=")
		}
		name, kind, err := findOption(spelling, long)
		switch {
		case err != nil:
			return nil, nil, err
		case kind == "" && hasValue && long:
			return nil, nil, fmt.Errorf("--%s takes no value", name)
		case kind == "" && hasValue: // further letters
			given[name], rest[0] = "", "-"+value
		case kind != "=" || hasValue:
			given[name], rest = value, rest[1:]
		case len(rest) == 1:
			return nil, nil, fmt.Errorf("%s needs a value", word)
		default:
			given[name], rest = rest[1], rest[2:]
		}
	}
	return given, rest, nil
}

// step is a call of srun inside a job.
type step struct {
	given   environ // its options
	command []string
	tasks   int
	cpus    int  // of each task
	ownCPUs bool // it names them itself

	shares  []*share // one for each of its nodes
	choice  nodeChoice
	cyclic  bool          // neighbouring ranks are on different nodes
	limit   time.Duration // from --time, or 0
	warning string

	// These are set once it has its turn.
	job         gang.Member
	nodeNames   []string      // the job's
	nodeID      int           // the index of this node's share, or -1
	gpus        []string      // by local rank; see gpusOf
	grace       time.Duration // the job's
	callersPath string        // for a task without PATH
	submitted   []string      // the names of the node's variables that the submitter has replaced

	status      int  // the worst wait status of its tasks so far
	outOfMemory bool // one on another node was killed for that
}

// newStep takes the names of the job's nodes, and the devices of each.
func newStep(given environ, command []string, env environ, nodes []string, devices map[string]int64) (*step, error) {
	if len(command) == 0 {
		return nil, errors.New("no command was given")
	}
	own := cmp.Or(given["cpus-per-task"], env["SRUN_CPUS_PER_TASK"])
	cpus := cmp.Or(own, env["SLURM_CPUS_PER_TASK"], "1")
	s := &step{given: given, command: command, cpus: number(cpus), ownCPUs: own != "", nodeNames: nodes}
	if err := s.layOut(env); err != nil {
		return nil, err
	}
	if s.cpus < 1 || s.cpus > number(env["SLURM_CPUS_ON_NODE"]) {
		return nil, reject("the job has %s CPU(s)%s, and the step asks for %s", env["SLURM_CPUS_ON_NODE"], s.onEachNode(), cpus)
	}
	if s.tasks > 1 {
		if err := s.fitTasks(env); err != nil {
			return nil, err
		}
	}
	var err error
	if s.limit, err = ParseTime(cmp.Or(given["time"], "0")); err != nil {
		return nil, reject("--time: %w", err)
	}
	return s, s.requireDevices(devices)
}

// onEachNode follows an amount in a message.
func (s *step) onEachNode() string {
	if len(s.nodeNames) == 1 {
		return ""
	}
	return " on each node"
}

// local returns this node's share. An srun that only has tasks elsewhere gets the first.
func (s *step) local() *share { return s.shares[max(s.nodeID, 0)] }

// requireDevices checks each option by itself, since they may all describe the same GPUs.
func (s *step) requireDevices(devices map[string]int64) error {
	for _, option := range []string{"gres", "gpus", "gpus-per-node", "gpus-per-task"} {
		list, nodes := s.given[option], int64(1)
		if option != "gres" {
			list = gpuList(list)
		}
		if option == "gpus" {
			nodes = int64(len(s.shares))
		}
		for entry := range strings.SplitSeq(list, ",") {
			for name, count := range deviceCounts(entry) {
				if count > nodes*devices[name] {
					return reject("the step asks for %s:%d, and the job has %d%s: ask sbatch for them too, with --gres", name, count, devices[name], s.onEachNode())
				}
			}
		}
	}
	return nil
}

func (s *step) streams(env environ) streams {
	file := func(option string) string {
		pattern := s.given[option]
		switch strings.ToLower(pattern) {
		case "none":
			return os.DevNull
		case "all", "0":
			return ""
		}
		// In Slurm, the task opens a file that is named for it or its node, in its own directory. srun opens the others.
		if dir := s.given["chdir"]; dir != "" && !strings.HasPrefix(pattern, "/") && isNamedForNode(pattern) {
			return dir + "/" + pattern
		}
		return pattern
	}
	return streams{input: file("input"), output: file("output"), errors: file("error"), mode: cmp.Or(s.given["open-mode"], env["SLURM_OPEN_MODE"])}
}
