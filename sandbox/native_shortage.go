package sandbox

import "holdfast/sandbox/cgroup"

// All commands of a native sandbox share one cgroup, whose counters do not say whose process was
// killed or refused. So a command is blamed for what happened while it ran. But the kernel kills the
// largest process, so beside other processes a command must have had a large one to be blamed for a kill.

const (
	// A process that takes one part in likelyVictimPart of the memory may have been killed.
	likelyVictimPart = 8
	// idleThreads are those of the init and of an idle command.
	idleThreads = 2
)

// shortageWatch has the counters from before a command's start.
type shortageWatch struct {
	refusals     cgroup.RefusalWatch
	claimedKills int64
	execs        int64 // with this one
	alone        bool
	space        SpaceWatch
}

// readCounters precedes the command's start.
func (p *Process) readCounters() {
	s := p.sandbox
	p.watch.execs = s.execs.Add(1)
	s.withGroup(func() {
		p.oomKills = s.group.OOMKills()
		p.watch.refusals = s.rt.cgroups.WatchRefusals(s.group)
		p.watch.claimedKills = s.claimedKills
		threads, counted := s.group.Threads()
		p.watch.alone = s.idle && counted && threads <= idleThreads
	})
	if s.tolerant {
		return
	}
	var files func() Space
	if s.volume != nil {
		files = s.volume.Space
	}
	inMemory := func(name string) func() Space {
		return func() (space Space) {
			s.withGroup(func() { space = s.memoryDir(name) })
			return space
		}
	}
	p.watch.space = StartSpaceWatch(files, inMemory("tmp"), inMemory("dev/shm"))
}

// shortage follows the command's end. largestBytes is the resident peak of one of its processes.
func (p *Process) shortage(largestBytes int64) Shortage {
	s := p.sandbox
	short := Shortage{Space: p.watch.space.Stop()}
	s.withGroup(func() {
		refusal := p.watch.refusals.Refusal(s.group)
		short.PIDs, short.NodePIDs = refusal.Own, describeSharedPIDs(refusal)
		kills := s.group.OOMKills() - p.oomKills
		unclaimed := kills > s.claimedKills-p.watch.claimedKills
		alone := p.watch.alone && s.execs.Load() == p.watch.execs
		certain := kills > 0 && largestBytes > s.limits.MemoryBytes/2
		likely := unclaimed && (alone || largestBytes >= s.limits.MemoryBytes/likelyVictimPart)
		short.Memory = certain || likely
		if certain {
			s.claimedKills++
		}
	})
	return short
}
