package partitions

import (
	"testing"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/settings"
)

func TestWhatOlderServersCannotReadNeedsTheLevel(t *testing.T) {
	const refused, old, recent = 0, fsm.BaseFeatureLevel, fsm.SlurmLevel
	for fields, want := range map[string]uint32{
		`"time":"4h"`: old, `"time":"4:00:00"`: recent, `"time":"n/a","max_time":"infinite"`: recent, `"tmp":"1GiB"`: recent, `"slurm_rules":true`: recent,
		`"strict":true`: fsm.StrictSlurmLevel, `"tmp":"1GiB"},{"name":"b","strict":true`: fsm.StrictSlurmLevel, `"strict":false`: old,
		`"time":"2-0","max_time":"24h"`: refused, `"time":"soon"`: refused, `"tmp":"1"`: refused, `"time_zone":"Nowhere"`: refused, `"nosuch":1`: refused,
	} {
		var got uint32
		row, err := settings.Parse(setting.Name, []byte(`[{"name":"a",`+fields+`}]`))
		if err == nil {
			got = settings.FeatureLevel(row)
		}
		if got != want {
			t.Errorf("%s: level %d, %v", fields, got, err)
		}
	}
}

func TestStrictImpliesSlurmRules(t *testing.T) {
	for _, strict := range []bool{false, true} {
		if got := (entry{Partition: client.Partition{Strict: strict}}).partition(); got.SlurmRules != strict {
			t.Errorf("with strict %t, slurm_rules is %t", strict, got.SlurmRules)
		}
	}
}
