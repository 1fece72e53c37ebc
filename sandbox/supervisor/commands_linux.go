package supervisor

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path"
	"slices"
	"strings"
	"syscall"
)

// runCommand is one of linkedCommands. A job has no way to the cluster, so they know only the job itself.
func runCommand(name string, args []string) error {
	if handled, err := runLocally(name, args, parseEnviron(os.Environ())); handled {
		return err
	}
	err := fmt.Errorf("'%s %s' is not available inside a job: run it where you submit", name, strings.Join(args, " "))
	onlyReads := name == "scontrol" && slices.Contains(args, "show") || slices.Contains([]string{"squeue", "sacct", "sinfo", "sacctmgr", "sshare"}, name)
	if onlyReads {
		return err
	}
	return refusal{err}
}

// runLocally serves the commands that need no server.
func runLocally(name string, args []string, env environ) (handled bool, err error) {
	if name == "scancel" && len(args) == 1 && env.isThisJob(args[0]) {
		return true, stop("cancel")
	}
	if name != "scontrol" {
		return false, nil
	}
	words := slices.DeleteFunc(slices.Clone(args), func(word string) bool { return strings.HasPrefix(word, "-") })
	words = append(strings.Fields(strings.ReplaceAll(strings.Join(words, " "), "=", " ")), "", "", "")
	switch verb, topic, subject := words[0], words[1], words[2]; {
	case verb == "show" && strings.HasPrefix(topic, "hostname") && !strings.Contains(subject, "["):
		_, err = fmt.Println(strings.ReplaceAll(cmp.Or(subject, env["SLURM_JOB_NODELIST"]), ",", "\n"))
		return true, err
	case verb == "show" && strings.HasPrefix(topic, "job") && env.isThisJob(subject):
		return true, showJob(env)
	case verb == "requeue" && env.isThisJob(topic) && subject == "":
		return true, requeue()
	}
	return false, nil
}

func (e environ) isThisJob(id string) bool {
	return id != "" && (id == e["SLURM_JOB_ID"] || id == e["SLURM_ARRAY_JOB_ID"]+"_"+e["SLURM_ARRAY_TASK_ID"])
}

func showJob(e environ) error {
	supervisor, _ := awaitSupervisor()
	dir, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", supervisor))
	if err != nil {
		return err
	}
	log := e.fileName(e["SLURM_JOB_STDOUT"])
	if !path.IsAbs(log) {
		log = dir + "/" + log
	}
	_, err = fmt.Print(strings.Join([]string{
		"JobId=" + e["SLURM_JOB_ID"] + " JobName=" + e["SLURM_JOB_NAME"],
		"UserId=" + e["SLURM_JOB_USER"] + "(" + e["SLURM_JOB_UID"] + ")",
		"JobState=RUNNING Reason=None",
		"Restarts=" + cmp.Or(e["SLURM_RESTART_COUNT"], "0"),
		"Partition=" + e["SLURM_JOB_PARTITION"],
		"NodeList=" + e["SLURM_JOB_NODELIST"],
		"NumNodes=1 NumCPUs=" + e["SLURM_CPUS_ON_NODE"],
		"Command=" + cmp.Or(e["SLURM_JOB_COMMAND"], "(null)"),
		"WorkDir=" + dir,
		"StdOut=" + log,
	}, "\n   "), "\n\n")
	return err
}

func requeue() error {
	settings, err := readSettings()
	if err != nil {
		return err
	}
	if !settings.Requeue {
		return errors.New("the job has --no-requeue, or is interactive: Requested operation is presently disabled")
	}
	return stop("requeue")
}

// stop has the supervisor end the job, and outlives the signal that follows.
func stop(verb string) error {
	signal.Ignore(syscall.SIGTERM)
	return tell(verb, "")
}

// signalFromOutside exits with 1 if no process got the signal.
func signalFromOutside(name, target string) error {
	_, script := awaitSupervisor()
	sent := send(name, target, script)
	if !sent {
		return exitCode(1)
	}
	return nil
}
