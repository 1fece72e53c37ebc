package stepd

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
)

// runLocally serves the commands that need no server.
func runLocally(name string, args []string, env environ) (handled bool, err error) {
	if name == "scancel" && IsTrue(os.Getenv("SCANCEL_INTERACTIVE")) {
		return false, nil // the whole binary asks
	}
	if name == "scancel" && len(args) == 1 && env.isThisJob(args[0]) {
		if !env.passesCancelFilters(parseEnviron(os.Environ())) {
			return true, nil
		}
		return true, stop("cancel")
	}
	if name == "scancel" {
		return cancelOwnSteps(args, env)
	}
	if name == "salloc" {
		return true, refuse("salloc is not available inside a job: use srun or sbatch")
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
	case verb == "requeue" && env.isThisJob(topic) && subject == "":
		return true, requeue()
	case verb == "update":
		return updateJob(args, env), nil
	case verb == "write" && topic == "batch_script" && env.isThisJob(subject):
		return true, writeScript(subject, args[len(args)-1])
	}
	return false, nil
}

// updateJob handles a new name or comment of the job itself. That is bookkeeping, which a job can do without.
func updateJob(args []string, env environ) (handled bool) {
	for field, value := range parseEnviron(args) {
		switch strings.ToLower(field) {
		case "job", "jobid":
			handled = env.isThisJob(value) || value != "" && value == env["SLURM_ARRAY_JOB_ID"]
		case "jobname", "name", "comment", "mailtype", "mailuser":
		default:
			return false
		}
	}
	handled = handled && !slices.ContainsFunc(args, func(word string) bool { return strings.EqualFold(word, "nice") })
	if handled {
		fmt.Fprintln(os.Stderr, "scontrol: warning: the update has no effect: a job keeps its name and comment")
	}
	return handled
}

// writeScript takes the last argument, which is the job's ID unless a file is named.
func writeScript(id, file string) error {
	script, err := os.ReadFile(scriptFile)
	switch {
	case err != nil:
		return err
	case file == "-":
		_, err = os.Stdout.Write(script)
		return err
	case file == id:
		file = "slurm-" + id + ".sh"
	}
	return os.WriteFile(file, script, 0o666)
}

func (e environ) isThisJob(id string) bool {
	return id != "" && (id == e["SLURM_JOB_ID"] || id == e["SLURM_ARRAY_JOB_ID"]+"_"+e["SLURM_ARRAY_TASK_ID"])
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
	if self := awaitMembership(); self.Rank > 0 {
		_, err := self.Ask(0, askTell+" "+verb)
		return err
	}
	return tell(verb, "")
}

// signalFromOutside exits with 1 if no process got the signal.
func signalFromOutside(name, target string) error {
	sent := sendEverywhere(name, target)
	if !sent {
		return exitCode(1)
	}
	return nil
}
