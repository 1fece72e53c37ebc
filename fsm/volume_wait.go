package fsm

import (
	"slices"
	"time"
)

// A task that waits for a volume is out of its line, like one that waits for a retry. No
// command is needed until the volume or its node changes, or a timeout ends.

// maxVolumeWait is when a waiter looks again without a known reason.
const maxVolumeWait = MaxRetryBackoff

// volumeWaiter is a queued task that waits for one of its mounts.
type volumeWaiter struct {
	Task      TaskID     `cbor:"1,keyasint"`
	Volume    string     `cbor:"2,keyasint"` // its key
	Mode      VolumeMode `cbor:"3,keyasint,omitempty"`
	Placement placement  `cbor:"4,keyasint,omitempty"` // when it began to wait
}

var volumeWaiters = DefineTable(Table[volumeWaiter]{
	Name: "volume_waiters", Section: 136, Level: VolumeHistoryLevel, Backup: BackupReplace,
	Key: func(w volumeWaiter) string { return w.Task.String() },
})

// awaitFiles postpones a ready task whose volumes or working copy keep it from every node. If
// that ends sooner than expected, wake gives the rest of the pause back to its queue timeout.
func (m *machine) awaitFiles(t *task) {
	m.leaveLine(t)
	t.waited += m.now - t.dueAt
	pause := homeRecheck
	watchesVolumes := len(t.shape.Volumes) > 0 && m.cluster.Level >= VolumeHistoryLevel
	if watchesVolumes {
		for _, mount := range t.shape.Volumes {
			v, _ := FindVolume(m, NamespaceName(t.shape.Namespace), mount.Name)
			if where, until := m.volumeWait(t, mount.Mode, v); until > pause {
				pause = min(until, maxVolumeWait)
				volumeWaiters.Put(m, volumeWaiter{t.id, v.Key(), mount.Mode, where})
			}
		}
	}
	t.dueAt = m.now + int64(pause)
	if watchesVolumes || m.cluster.Level >= WaitCodeLevel {
		t.dueAt = m.postponeUntil(t, pause)
	}
	m.place(t)
}

// volumeWait returns for how long a task has to wait for a volume, unless it or a node changes.
func (m *machine) volumeWait(t *task, mode VolumeMode, v Volume) (placement, time.Duration) {
	record := m.joinVolume(v)
	where, _ := m.volumePlacement(t, mode, record)
	switch {
	case where == placeAfterWait:
		return where, m.waitForHome(t, v.Copy.Node, v.AwaySince) - durationBetween(v.AwaySince, m.now)
	case where == placeLater && !(record.WriterStopping && v.SaveError != ""): // that writer's end changes neither
		return where, maxVolumeWait
	}
	return where, 0
}

// wakeVolumeWaiters follows a batch of commands, which found some tables.
func (m *machine) wakeVolumeWaiters(before View) {
	if volumeWaiters.Len(m) == 0 {
		return
	}
	nodeChanged := slices.ContainsFunc(m.changes, func(c Change) bool { return c.Kind == ChangeNode })
	if !nodeChanged && !Volumes.Changed(before, m.tables) {
		return
	}
	for w := range volumeWaiters.Scan(m, "", "") {
		v, _ := Volumes.Get(m, w.Volume)
		t := m.tasks.get(w.Task)
		if t == nil {
			m.wake(w)
			continue
		}
		if where, wait := m.volumeWait(t, w.Mode, v); where != w.Placement || wait <= 0 {
			m.wake(w)
		}
	}
}

func (m *machine) wake(w volumeWaiter) {
	volumeWaiters.Delete(m, w.Task.String())
	t := m.tasks.get(w.Task)
	if t == nil || t.state != Queued || t.ready || t.dueAt <= m.now {
		return
	}
	m.endPause(t)
	m.place(t)
}
