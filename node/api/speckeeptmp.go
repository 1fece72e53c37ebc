package api

import (
	"holdfast/client"
	"holdfast/fsm"
)

func init() {
	addSpecField(specField{
		convert: func(t *client.TaskSpec, spec *fsm.Spec, _ *faults) { spec.KeepTmp = t.KeepTmp },
		show:    func(spec *fsm.Spec, t *client.TaskSpec) { t.KeepTmp = spec.KeepTmp },
	})
}
