package volumes

import (
	"encoding/json"
	"slices"
	"sync"

	"holdfast/client"
	"holdfast/fsm"
)

// RebindTemplatesOnRestore adds a step to every restore in this process, however often it is called.
// The state machine binds restored work to renamed volumes, but cannot read a template's spec.
var RebindTemplatesOnRestore = sync.OnceFunc(func() { fsm.OnRestore(rebindTemplates) })

func rebindTemplates(tx *fsm.Tx, own, backup fsm.View) error {
	for t := range fsm.Templates.Scan(tx, "", "") {
		var spec client.TaskSpec
		if _, had := fsm.Templates.Get(own, fsm.Templates.Key(t)); had || json.Unmarshal(t.Spec, &spec) != nil {
			continue
		}
		before := slices.Clone(spec.Volumes)
		for i, mount := range before {
			if v, r := fsm.FindVolume(backup, t.Namespace, mount.Name); r.Code == fsm.OK {
				spec.Volumes[i].Name = fsm.RestoredVolumeName(own, backup, v)
			}
		}
		if !slices.Equal(before, spec.Volumes) {
			t.Spec, _ = json.Marshal(spec) // it was decoded from JSON
			fsm.Templates.Put(tx, t)
		}
	}
	return nil
}
