package stepd

import (
	"encoding/json"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"holdfast/internal/gang"
	"holdfast/internal/gang/remote"
	"holdfast/internal/shell"
)

// This file has how the supervisors of a job on several nodes work together. All but the first are its followers.

// The questions that a supervisor takes from the job's other nodes.
const (
	askTell    = "tell"    // the rest is a request, as in its control pipe
	askSend    = "send"    // the rest is a signal's name and its target; the response is whether anything got it
	askEnviron = "environ" // the response has the variables of readNodeEnviron, separated by NUL
	askOutcome = "outcome" // the job is over; the rest is whether it has got SIGTERM, and the response is a nodeOutcome in JSON
)

const (
	// stoppingOutcomeTimeout is how long a job that is stopping waits for its followers, which may be the reason.
	stoppingOutcomeTimeout = 2 * time.Second
	// blameTimeout is how long the cluster has to end a job for the failure of a follower.
	blameTimeout = 20 * time.Second
)

// follower is the further state of such a supervisor.
type follower struct {
	outcomes   chan nodeOutcome
	over       bool // the first node has its outcome
	terminated bool // its own node has sent SIGTERM
}

// awaitMembership returns that of the job which this process is in, once it has started.
func awaitMembership() gang.Member {
	awaitSupervisor()
	job, _ := readDefaults() // it is written before that
	return job.membership()
}

// sendEverywhere is sendHere on each of the job's nodes.
func sendEverywhere(name, target string) (sent bool) {
	self := awaitMembership()
	_, script := awaitSupervisor()
	settings, _ := readSettings() // it is written before the job starts
	target = settings.signalTarget(target)
	responses := make([]string, self.Size)
	var asking sync.WaitGroup
	for rank := range self.Size {
		if rank != self.Rank && (rank == 0 || target == "steps") {
			asking.Go(func() { responses[rank], _ = self.Ask(rank, askSend+" "+name+" "+target) }) // a node that has gone ends the job
		}
	}
	sent = sendHere(name, target, script)
	asking.Wait()
	return sent || slices.Contains(responses, "true")
}

// signalStepOnFirst is signalStep on any other node.
func signalStepOnFirst(m gang.Member, name string, step int) error {
	conn, err := m.Dial(0)
	if err != nil {
		return err
	}
	status, err := remote.Start(conn, remote.Request{Command: StepSignalCommand(name, strconv.Itoa(step))}, remote.Streams{Stderr: os.Stderr}).Wait()
	if err != nil || status == 0 {
		return err
	}
	return exitCode(shell.ExitCode(status))
}

// listen returns a function that starts to serve the job's other nodes, if it has any.
func (s *supervisor) listen() (serve func(), _ error) {
	if s.member.Size == 1 {
		return func() {}, nil
	}
	if err := os.Symlink(Program, rshLink); err != nil {
		return nil, err
	}
	s.follower.outcomes = make(chan nodeOutcome, 1)
	listener, err := s.member.Listen()
	environ := s.env.withSubmitters(s.Environ).list()
	return func() { go listener.Serve(environ, s.respond) }, err
}

// respond has a goroutine for each question. Requests go through the control pipe, behind those of this node's processes.
func (s *supervisor) respond(question string, respond func(string)) {
	switch verb, argument, _ := strings.Cut(question, " "); verb {
	case askTell:
		s.queueRequest(argument)
		respond("")
	case askSend:
		name, target, _ := strings.Cut(argument, " ")
		respond(strconv.FormatBool(sendHere(name, target, s.script)))
	case askEnviron:
		respond(strings.Join(os.Environ(), "\x00"))
	case askOutcome:
		s.queueRequest("outcome " + argument)
		text, _ := json.Marshal(<-s.follower.outcomes) // it has only plain values
		respond(string(text))
		s.queueRequest("delivered")
	}
}

// tellMember does not wait, since the node may be cut off.
func (s *supervisor) tellMember(rank int, request string) {
	go func() { _, _ = s.member.Ask(rank, askTell+" "+request) }() // a node that has gone ends the job
}

// tellFollowers does nothing in a follower.
func (s *supervisor) tellFollowers(request string) {
	for rank := 1; s.member.Rank == 0 && rank < s.member.Size; rank++ {
		s.tellMember(rank, request)
	}
}

// collectOutcomes returns those of all nodes, by rank. A job cannot succeed without them, so it waits until it is stopped.
func (s *supervisor) collectOutcomes(terms <-chan os.Signal) []nodeOutcome {
	outcomes := make([]nodeOutcome, s.member.Size)
	outcomes[0] = s.outcome()
	question := askOutcome + " " + strconv.FormatBool(s.termSent)
	arrivals := make(chan func(), s.member.Size)
	for rank := 1; rank < s.member.Size; rank++ {
		outcomes[rank].Refused = "srun: error: " + s.env.nodeNames()[rank] + " has not said how its tasks have ended"
		go func() {
			text, err := s.member.Ask(rank, question)
			arrivals <- func() {
				if err == nil {
					_ = json.Unmarshal([]byte(text), &outcomes[rank]) // an invalid one leaves the refusal
				}
			}
		}()
	}
	var timeout <-chan time.Time
	for missing := s.member.Size - 1; missing > 0; {
		if s.stopping && timeout == nil {
			timeout = time.After(stoppingOutcomeTimeout)
		}
		select {
		case arrival := <-arrivals:
			arrival()
			missing--
		case <-terms:
			s.stopping = true
		case <-timeout:
			return outcomes
		}
	}
	return outcomes
}

// awaitBlame follows a memory kill on another node, whose supervisor now fails. Only that node
// knows whether the job or the machine was out of memory, so its report must be the one that ends the job.
func (s *supervisor) awaitBlame(terms <-chan os.Signal) {
	if s.stopping {
		return
	}
	select {
	case <-terms:
	case <-time.After(blameTimeout):
	}
}

func (s *supervisor) serveFollower(verb, argument string) {
	switch verb {
	case "tasks":
		s.addRemoteStep(argument)
	case "signal-tasks":
		step, signal, _ := strings.Cut(argument, " ")
		for _, t := range s.sruns {
			if t.number == number(step) {
				s.signalTasks(t, syscall.Signal(number(signal)))
			}
		}
	case "signal-steps":
		sendHere(argument, "steps", 0)
	case "stopping":
		s.stopping = true
	case "terminate":
		s.followTerm()
	case "outcome":
		if argument == "true" { // it may have overtaken that request
			s.followTerm()
		}
		select {
		case s.follower.outcomes <- s.outcome():
		default: // only the job itself can have asked twice
		}
	case "delivered":
		s.follower.over = true
		s.endFollower()
	}
}

func (s *supervisor) followTerm() {
	s.stopping = true
	if !s.termSent {
		s.sendTerm()
	}
}

// addRemoteStep takes the process of runRemoteTasks, and its step's number.
func (s *supervisor) addRemoteStep(request string) {
	process, step, _ := strings.Cut(request, " ")
	pid := number(process)
	await, err := watchProcess(pid)
	if err != nil { // it has ended already, and may have left something
		await = func() {}
	}
	s.sruns[pid] = &turn{pid: pid, number: number(step)}
	go s.awaitSrun(pid, await)
}

// stopFollower follows SIGTERM. If the whole job is stopping, the first node decides when the tasks get which signal,
// and the script may still start steps. If it has not said so after a third of the grace, it is gone, or this node stops alone.
func (s *supervisor) stopFollower() {
	s.follower.terminated = true
	s.endFollower()
	s.after(s.Grace/3, func() {
		if s.stopping {
			return
		}
		s.stopping, s.termSent = true, true
		signalAll(s.groups(), syscall.SIGTERM)
		s.awaitRemains()
	})
}

// endFollower lets the supervisor exit if the job is over, and its node has said so too or must blame a memory kill.
func (s *supervisor) endFollower() {
	if !s.follower.over || !s.follower.terminated && memoryKills() == 0 {
		return
	}
	if !s.stopping { // as on the first node, what the script has left gets no grace
		signalAll(s.groups(), syscall.SIGKILL)
	}
	s.awaitRemains()
}

func (f *follower) verdict() exitCode {
	switch {
	case memoryKills() > 0:
		return killedCode
	case !f.over:
		return terminatedCode
	}
	return 0
}
