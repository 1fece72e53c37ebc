package check

import (
	"time"

	"holdfast/chaos/history"
)

var (
	n1Down = history.Problem{Code: "server_down", Subject: "n1"}
	n3Down = history.Problem{Code: "server_down", Subject: "n3"}
	n1Low  = history.Problem{Code: "disk_low", Subject: "n1"}
)

func (h *hand) status(problems ...history.Problem) *hand {
	return h.add(history.Event{Kind: history.Sample, Node: "n2", Status: &history.Status{Problems: problems}})
}

// outage is a fault of n1, whose disk was low before. Halfway through, the status adds some problems.
func outage(lasts time.Duration, harm func(*hand), problems ...history.Problem) func(*hand) {
	return func(h *hand) {
		h.run.Started = time.Unix(0, 0)
		h.phase(history.Steady).status(n1Low).phase(history.Faulted)
		h.fault(901, "kill").told(history.Bit, 901).status(n1Low)
		harm(h)
		h.pass(lasts/2).status(append(problems, n1Low)...).pass(lasts/2).told(history.Heal, 901)
	}
}

func failedWrite(h *hand) { h.begin(submit("a")).unknown() }
func goodWrite(h *hand)   { h.write("a", "t1", 5) }
func lostAttempt(h *hand) {
	goodWrite(h)
	h.begin(get("t1")).shows(history.View{Task: "t1", State: "queued", Attempt: 1, Lost: 1, Index: 7, Submitted: h.now})
}

var statusExamples = []example{
	{"status-names-faults", "named in time", Held, outage(90*time.Second, failedWrite, n1Down)},
	{"status-names-faults", "named late", Violated, outage(3*time.Minute, failedWrite, n1Down)},
	{"status-names-faults", "only an older problem", Violated, outage(90*time.Second, failedWrite)},
	{"status-names-faults", "another node is named", Violated, outage(90*time.Second, failedWrite, n3Down)},
	{"status-names-faults", "only attempts suffer", Violated, outage(90*time.Second, lostAttempt)},
	{"status-names-faults", "short", NotExercised, outage(5*time.Second, failedWrite)},
	{"status-names-faults", "harmless", NotExercised, outage(90*time.Second, goodWrite)},
	{"status-clears", "only an older problem stays", Held, func(h *hand) {
		h.phase(history.Steady).status(n1Low).phase(history.Healthy).status(n1Low, n1Down).status(n1Low)
	}},
	{"status-clears", "it stays", Violated, func(h *hand) {
		h.phase(history.Steady).status().phase(history.Faulted).status().phase(history.Healthy).status(n1Down).status(n1Down)
	}},
}
