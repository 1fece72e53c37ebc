package partitions

import (
	"strings"
	"testing"

	"holdfast/fsm"
	"holdfast/node/internal/framework/settings"
	"holdfast/node/internal/framework/statetest"
)

func TestFieldIsCheckedWhenItIsNewOrChanged(t *testing.T) {
	for field, want := range map[string]string{
		`"allow_hosts":["two words"]`:                  "allow_hosts",
		`"paths":["/proc/data"]`:                       "paths",
		`"grace":"2h"`:                                 "grace",
		`"constraints":[{"key":"a\tb","op":"exists"}]`: "constraints",
	} {
		r := statetest.New(t)
		check := func(list string) (fsm.Setting, error) {
			row, err := settings.Parse(setting.Name, []byte(strings.ReplaceAll(list, "FIELD", field)))
			if err != nil {
				t.Fatal(err)
			}
			return row, settings.CheckChange(r.Host().State, row)
		}
		stored, err := check(`[{"name":"p",FIELD}]`)
		if err == nil || !strings.HasPrefix(err.Error(), "p: "+want) {
			t.Errorf("%s: %v", field, err)
		}
		r.Must(fsm.CmdChangeSettings, fsm.ChangeSettings{Set: []fsm.Setting{stored}})
		if _, err := check(`[{"name":"q","allow_hosts":["*.example.com"],"paths":["/lab:rw","/opt/apps","/work","/tmp/lab"],"gpus":8},{"name":"p","home":"ro",FIELD}]`); err != nil {
			t.Errorf("the stored %s blocks another change: %v", field, err)
		}
		if _, err := check(`[{"name":"p",FIELD},{"name":"q",FIELD}]`); err == nil {
			t.Errorf("%s is accepted in a new partition", field)
		}
	}
}

func TestDefaultThatAJobCanReplaceIsAccepted(t *testing.T) {
	state := statetest.New(t).Host().State
	for _, field := range []string{`"time":"99999h"`, `"max_time":"99999h"`, `"gpus":100`} {
		row, err := settings.Parse(setting.Name, []byte(`[{"name":"p",`+field+`}]`))
		if err != nil {
			t.Fatal(err)
		}
		if err := settings.CheckChange(state, row); err != nil {
			t.Errorf("%s: %v", field, err)
		}
	}
}
