package partitions

import (
	"cmp"
	"slices"

	"holdfast/client"
	"holdfast/fsm"
)

// UnderQuota returns partitions whose time limits are no longer than a namespace allows.
func UnderQuota(list []client.Partition, q fsm.Quota) []client.Partition {
	most := client.Duration(q.MaxTimeout)
	if most == 0 {
		return list
	}
	list = slices.Clone(list)
	for i := range list {
		p := &list[i]
		p.MaxTime = min(cmp.Or(p.MaxTime, most), most)
		p.Time = min(p.Time, most)
	}
	return list
}
