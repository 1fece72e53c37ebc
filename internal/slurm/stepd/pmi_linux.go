package stepd

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
)

// leastPMIDescriptor is above those that shell scripts use by number.
const leastPMIDescriptor = 10

// pmiServer tells the tasks of MPICH and its relatives about each other, in version 1 of the Process
// Management Interface. A request and its response are each a line of NAME=VALUE words.
type pmiServer struct {
	tasks   []io.Writer // by rank
	name    string      // unique in the job, since MPICH names its shared memory after it
	values  environ
	active  map[int]bool // between init and finalize
	waiting int          // at the barrier
	ended   bool         // some task has
}

// newPMIServer takes the result of step.processMapping.
func newPMIServer(tasks int, mapping string) *pmiServer {
	return &pmiServer{tasks: make([]io.Writer, tasks), name: fmt.Sprint("step", os.Getpid()), values: environ{"PMI_process_mapping": mapping}, active: map[int]bool{}}
}

// serve returns an error if the step cannot go on.
func (p *pmiServer) serve(rank int, line string) error {
	request := parseEnviron(strings.Fields(line))
	var response string
	switch command := request["cmd"]; {
	case command == "init" && request["pmi_version"] == "1":
		p.active[rank] = true
		response = "response_to_init pmi_version=1 pmi_subversion=1 rc=0"
	case command == "get_maxes":
		response = "maxes rc=0 kvsname_max=256 keylen_max=64 vallen_max=1024"
	case command == "get_appnum":
		response = "appnum rc=0 appnum=0"
	case command == "get_my_kvsname":
		response = "my_kvsname rc=0 kvsname=" + p.name
	case command == "get_universe_size":
		response = fmt.Sprint("universe_size rc=0 size=", len(p.tasks))
	case command == "put":
		p.values[request["key"]] = request["value"]
		response = "put_result rc=0"
	case command == "get" && p.values.has(request["key"]):
		response = "get_result rc=0 value=" + p.values[request["key"]]
	case command == "get":
		response = "get_result rc=-1 msg=not_found value=unknown"
	case command == "barrier_in":
		return p.enterBarrier()
	case command == "finalize":
		delete(p.active, rank)
		response = "finalize_ack rc=0"
	case command == "abort":
		return fmt.Errorf("task %d has called MPI_Abort with code %s", rank, request["exitcode"])
	default:
		return fmt.Errorf("task %d needs more of MPI than srun has (%.60q): start it with mpirun instead", rank, line)
	}
	fmt.Fprintf(p.tasks[rank], "cmd=%s\n", response) // it fails only if the task has ended
	return nil
}

var errRankMissing = errors.New("a task has ended without MPI_Finalize, and the others would wait for it")

func (p *pmiServer) enterBarrier() error {
	if p.ended {
		return errRankMissing
	}
	p.waiting++
	if p.waiting < len(p.tasks) {
		return nil
	}
	p.waiting = 0
	for _, task := range p.tasks {
		fmt.Fprintln(task, "cmd=barrier_out rc=0")
	}
	return nil
}

// leave notes the end of a task.
func (p *pmiServer) leave(rank int) error {
	p.ended = true
	if p.active[rank] || p.waiting > 0 {
		return errRankMissing
	}
	return nil
}
