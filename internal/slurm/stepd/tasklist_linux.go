package stepd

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

// announceTask follows the start of a step's task.
func announceTask(pid int) {
	_ = os.WriteFile(tasksDir+strconv.Itoa(pid), nil, 0o600) // most tasks are found without it
	_ = tell("relay", fmt.Sprint(pid, os.Getpid()))          // without a supervisor, there is no second signal
}

// announceLaunch follows the start of a step's last task, on any node.
func announceLaunch() {
	_ = tell("launched", os.Getpid()) // it fails only as the job ends
}

// dropRelayed follows the end of such a task.
func (s *supervisor) dropRelayed(task int) {
	delete(s.relayed, task)
	os.Remove(tasksDir + strconv.Itoa(task))
}

// endTasks follows the end of an srun. If that was killed, its tasks may still run.
func (s *supervisor) endTasks(srun int) {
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
	tasks, _ := os.ReadDir(tasksDir) // see announceTask
	for _, task := range tasks {
		if pid := number(task.Name()); pid > 1 && !slices.Contains(pids, pid) {
			pids = append(pids, pid)
		}
	}
	return pids
}
