package stepd

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// joinJob becomes srun, with the variables of the job and of a caller outside it.
func joinJob() error {
	packed, err := base64.StdEncoding.DecodeString(os.Getenv(joinVariable))
	if err != nil {
		return err
	}
	caller, err := Unpack(bufio.NewReader(bytes.NewReader(packed)))
	submitters, environErr := os.ReadFile(environFile)
	record, recordErr := ReadRecord()
	if err := cmp.Or(err, environErr, recordErr); err != nil {
		return err
	}
	if _, err := writeStubs(caller.Programs, parseEnviron(caller.Environ)["PATH"]); err != nil {
		return err
	}
	caller.adopt()
	env := jobEnviron().forJoined(strings.Split(string(submitters), "\x00"), caller.Environ)
	delete(env, joinVariable)
	env[joinedVariable] = "1"
	if record.Deadline != 0 {
		env.set("HOLDFAST_DEADLINE SLURM_JOB_END_TIME", strconv.FormatInt(record.Deadline, 10))
	}
	if err := env.enterOrTmp(env["PWD"], "the job"); err != nil {
		return err
	}
	return syscall.Exec(Srun, append([]string{Srun}, caller.Arguments...), env.list())
}

// enterOrTmp changes to the directory of a caller on another machine. Like Slurm, it falls back on /tmp.
func (e environ) enterOrTmp(dir, who string) error {
	if err := os.Chdir(dir); err == nil {
		return nil
	}
	fmt.Fprintf(os.Stderr, "srun: warning: %s cannot enter %s: going to /tmp instead\n", who, dir)
	e["PWD"] = "/tmp"
	return os.Chdir("/tmp")
}

// forJoined returns the variables of an srun that joins the job. As in Slurm, only its caller's give it options.
func (e environ) forJoined(submitters, callers []string) environ {
	env, own := e.withSubmitters(slices.Concat(submitters, callers)), parseEnviron(callers)
	for _, name := range inputNames() {
		delete(env, name)
		if own.has(name) {
			env[name] = own[name]
		}
	}
	return env
}

// hasJoined reports whether this process belongs to a step that was started from outside the job.
func hasJoined() bool { return os.Getenv(joinedVariable) != "" }

// holdAllocation is AllocationCommand. If it ends without an exit code, the supervisor ends the job.
func holdAllocation() error {
	record, err := ReadRecord()
	if err != nil {
		return err
	}
	if err := tell("hold", os.Getpid()); err != nil {
		return err
	}
	if err := json.NewEncoder(os.Stdout).Encode(jobEnviron().forAllocation(record.Node).list()); err != nil {
		return err
	}
	silence := time.NewTicker(allocationTimeout)
	go func() {
		for range silence.C {
			silence.Reset(callerPoll)
			_ = tell("silent", "") // it fails only as the job ends
		}
	}()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); silence.Reset(allocationTimeout) {
		if code := lines.Text(); code != "" {
			return cmp.Or(tell("result", code), tell("finish", ""))
		}
	}
	return exitCode(1)
}

// forAllocation returns the variables that describe the job to a shell outside it.
func (e environ) forAllocation(node string) environ {
	ofTask := strings.Fields("SLURM_NODEID SLURM_PROCID SLURM_LOCALID SLURM_GTIDS SLURM_JOB_GPUS SLURM_GPUS_ON_NODE SLURM_CPUS_ON_NODE SLURM_JOB_END_TIME")
	env := maps.Clone(e)
	maps.DeleteFunc(env, func(name, _ string) bool { return !strings.HasPrefix(name, "SLURM_") || slices.Contains(ofTask, name) })
	if e.membership().Size == 1 {
		env.set("SLURM_NODELIST SLURM_JOB_NODELIST", node)
	}
	return env
}

// checkJobID refuses a --jobid that names another job, which cannot be joined from inside this one.
func (s *step) checkJobID(job environ) error {
	id := s.given["jobid"]
	if id == "" || job.isThisJob(id) || id == job["SLURM_ARRAY_JOB_ID"] {
		return nil
	}
	return refuse("job %.24s cannot be joined from inside another one: run srun --jobid where you submit", id)
}
