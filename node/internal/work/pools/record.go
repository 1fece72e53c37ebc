package pools

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"holdfast/fsm"
	"holdfast/internal/units"
)

// Changes returns the commands that bring the pools' records up to date, deletions first.
func Changes(state *fsm.State) (changes []fsm.SetPool) {
	declared := All(state)
	for _, record := range fsm.Pools.List(state, "") {
		if !slices.ContainsFunc(declared, func(p Pool) bool { return p.Name == record.Name }) {
			changes = append(changes, fsm.SetPool{Pool: fsm.PoolRecord{Name: record.Name}, Delete: true})
		}
	}
	if len(declared) == 0 {
		return changes
	}
	workers := state.PlanView(0, 0).Workers
	for _, p := range declared {
		record, hasWorkers := p.observe(workers)
		switch {
		case hasWorkers && !reflect.DeepEqual(record, p.Record):
			changes = append(changes, fsm.SetPool{Pool: record})
		case !hasWorkers && p.seen() && p.Record.EmptySince == 0:
			changes = append(changes, fsm.SetPool{Pool: p.Record, Empty: true})
		}
	}
	return changes
}

// observe adds the pool's current workers to its record. The first after an empty
// time starts a new record, because the pool's machines may have changed.
func (p Pool) observe(workers []fsm.WorkerView) (record fsm.PoolRecord, hasWorkers bool) {
	if p.Record.EmptySince == 0 {
		record = p.Record
	}
	record.Name = p.Name
	abilities := map[string]bool{}
	for _, a := range record.Abilities {
		abilities[a] = true
	}
	admitsAll := p.seen() && p.Record.EmptySince == 0 && len(fsm.NamespacesOf(record.Abilities)) == 0
	labels := p.workerLabels()
	for _, w := range workers {
		if !containsAll(w.Labels, labels) {
			continue
		}
		hasWorkers = true
		admitsAll = admitsAll || len(w.Namespaces) == 0
		record.CPUMillis = max(record.CPUMillis, w.TotalCPUMillis)
		record.MemoryBytes = max(record.MemoryBytes, w.TotalMemoryBytes)
		record.DiskBytes = max(record.DiskBytes, w.Disk.TotalBytes)
		for _, a := range w.Abilities {
			if len(abilities) < fsm.MaxPoolAbilities {
				abilities[a] = true
			}
		}
	}
	if admitsAll {
		maps.DeleteFunc(abilities, func(a string, _ bool) bool { return strings.HasPrefix(a, fsm.NamespacePrefix) })
	}
	record.Abilities = slices.Sorted(maps.Keys(abilities))
	return record, hasWorkers
}

// seen reports whether the pool has had a worker.
func (p Pool) seen() bool { return p.Record.Name != "" }

// Misfit says why the pool's workers cannot run a shape, as in "have only 1 GiB of memory, ...".
// It returns "" if they can, or if the pool has never had one.
func (p Pool) Misfit(s *fsm.Shape) string {
	r, idle := p.Record, p.Record.Worker()
	idle.Devices.Waiver = p.waiver
	switch lack := idle.Lacks(s); {
	case !p.seen():
	case lack.Has(fsm.LackNamespace):
		return "do not admit namespace " + fsm.NamespaceName(s.Namespace)
	case lack.Has(fsm.LackOffer):
		kind := idle.Devices.ForOneTask.Lacks(s.Devices)
		return fmt.Sprintf("have %d %s devices, the task wants %d", idle.Devices.ForOneTask.Count(kind), kind, s.Devices.Count(kind))
	case lack.Has(fsm.LackCPU):
		return fmt.Sprintf("have only %d CPU millis, the task wants %d", r.CPUMillis, s.CPUMillis)
	case lack.Has(fsm.LackMemory):
		return fmt.Sprintf("have only %s of memory, the task wants %s", units.FormatSize(r.MemoryBytes), units.FormatSize(int64(s.ReservedBytes())))
	case lack.Has(fsm.LackKeptCPU | fsm.LackKeptMemory):
		return fmt.Sprintf("keep %d%% of their CPUs and memory for tasks with a device", fsm.DeviceOfferOf(r.Abilities).ReservePercent)
	case lack.Has(fsm.LackDisk):
		return fmt.Sprintf("have only %s of disk, the task wants %s", units.FormatSize(r.DiskBytes), units.FormatSize(s.DiskBytes))
	case lack.Has(fsm.LackAbility):
		return "lack ability " + idle.MissingAbility(s)
	}
	return ""
}
