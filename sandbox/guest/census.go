package guest

import (
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

const (
	censusInterval = time.Second
	// quietTicks, in hundredths of a second, is the CPU time that idle processes may use each second.
	quietTicks = 2
)

// census is one look at the user's processes.
type census struct {
	at      time.Time
	stopped []int // by a signal
	ticks   int64 // their CPU time, with that of the children that they have waited for
}

func takeCensus(pids []int) census {
	c := census{at: time.Now()}
	for _, pid := range pids {
		stat := readSmall(fmt.Sprintf("/proc/%d/stat", pid))
		// These follow the name, which may contain anything: see proc_pid_stat(5).
		const state, utime, cstime = 0, 11, 14
		fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
		if len(fields) <= cstime {
			continue // it has exited
		}
		if fields[state] == "T" {
			c.stopped = append(c.stopped, pid)
		}
		for _, field := range fields[utime : cstime+1] {
			ticks, _ := strconv.ParseInt(field, 10, 64) // gVisor writes only numbers there
			c.ticks += ticks
		}
	}
	return c
}

// quietSince reports whether the processes have been idle. The sum falls when one that has worked exits.
func (c census) quietSince(earlier census) bool {
	used := c.ticks - earlier.ticks
	return used >= 0 && float64(used) <= quietTicks*c.at.Sub(earlier.at).Seconds()
}

// quietFlag tells the node that the processes are idle. It cannot see that by the sandbox's CPU
// time, which includes the agent's watch over the memory.
type quietFlag struct {
	atomic.Bool
	changed chan struct{} // capacity 1
}

func (q *quietFlag) set(quiet bool) {
	if q.Swap(quiet) == quiet {
		return
	}
	select {
	case q.changed <- struct{}{}:
	default:
	}
}
