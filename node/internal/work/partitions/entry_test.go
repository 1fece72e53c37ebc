package partitions

import (
	"testing"

	"holdfast/client"
	"holdfast/node/internal/framework/settings"
)

func TestWhichEntriesAreValid(t *testing.T) {
	for fields, valid := range map[string]bool{
		`"time":"4h"`: true, `"time":"4:00:00"`: true, `"time":"n/a","max_time":"infinite"`: true, `"tmp":"1GiB"`: true, `"slurm_rules":true`: true,
		`"strict":true`: true, `"tmp":"1GiB"},{"name":"b","strict":true`: true, `"strict":false`: true,
		`"time":"2-0","max_time":"24h"`: false, `"time":"soon"`: false, `"tmp":"1"`: false, `"time_zone":"Nowhere"`: false, `"nosuch":1`: false,
	} {
		if _, err := settings.Parse(setting.Name, []byte(`[{"name":"a",`+fields+`}]`)); (err == nil) != valid {
			t.Errorf("%s: %v", fields, err)
		}
	}
}

// scontrol update of 0.14.0 checks for an operator only if a partition is strict.
func TestEveryPartitionIsListedAsStrict(t *testing.T) {
	for _, e := range []entry{builtIn, {Partition: client.Partition{Name: "short"}}} {
		if got := e.partition(); !got.Strict {
			t.Errorf("got %+v", got)
		}
	}
}
