package supervisor

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"syscall"
)

// tasksDir has an empty file for each running task of a step, named by its process ID. Variables
// do not identify a task that has cleared them, or overwritten them by setting its title.
const tasksDir = Dir + "/tasks/"

func recordTask(pid int) {
	_ = os.WriteFile(tasksDir+strconv.Itoa(pid), nil, 0o600) // most tasks are found without it
}

func forgetTask(pid int) { os.Remove(tasksDir + strconv.Itoa(pid)) }

// announceTask is for a task whose srun stays.
func announceTask(pid int) {
	recordTask(pid)
	_ = tell("relay", fmt.Sprint(pid, os.Getpid())) // without a supervisor, there is no second signal
}

// dropRelayed follows the end of such a task.
func (s *supervisor) dropRelayed(task int) {
	delete(s.relayed, task)
	forgetTask(task)
}

// addApart is for an srun that has called leaveGroup. It may have ended since.
func (s *supervisor) addApart(srun, task int) {
	s.apart[srun] = task
	if s.sruns[srun] == nil {
		s.endTasks(srun)
	}
}

// endTasks follows the end of an srun. If that was killed, its tasks may still run.
func (s *supervisor) endTasks(srun int) {
	forgetTask(srun)
	if task := s.apart[srun]; task > 1 {
		signalAll([]int{task}, syscall.SIGKILL)
		forgetTask(task)
	}
	delete(s.apart, srun)
	for task, parent := range s.relayed {
		if parent != srun {
			continue
		}
		if !s.stopping {
			signalAll([]int{-task}, syscall.SIGKILL)
		}
		s.dropRelayed(task)
	}
}

// stepProcesses returns the tasks of all steps, and the processes that have inherited their variables.
func stepProcesses() []int {
	pids := processesWith("SLURM_STEP_ID")
	tasks, _ := os.ReadDir(tasksDir) // see recordTask
	for _, task := range tasks {
		if pid := number(task.Name()); pid > 1 && !slices.Contains(pids, pid) {
			pids = append(pids, pid)
		}
	}
	return pids
}
