package taskspec

import (
	"sync"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
)

// specField is a feature's part of the task spec. Each function is optional, is
// called for every spec, and must be cheap for one that does not use the feature.
type specField struct {
	// convert validates the field and copies it, after the built-in fields.
	// It must not keep the address of an argument or of one of its fields.
	convert func(t *client.TaskSpec, spec *fsm.Spec, f *problem.Faults)
	// admit checks a valid, granted spec against the state. prefix starts the
	// locations in a problem.
	admit func(s *Admitter, principal string, spec *fsm.Spec, prefix string) *problem.Error
	// show copies the field back for a response.
	show func(spec *fsm.Spec, t *client.TaskSpec)
}

// specFields are converted and admitted in this order.
var specFields = []specField{
	{convert: convertMaxCPU, admit: admitCaps, show: showMaxCPU},
	{convert: convertDevices, admit: admitDevices, show: showDevices},
	{convert: convertEgress, show: showEgress},
	{convert: convertDenyAddresses, show: showDenyAddresses},
	{convert: convertServices, show: showServices},
	{convert: convertLostAfter, show: showLostAfter},
	{convert: convertSecretRefs, admit: (*Admitter).admitSecretRefs, show: showSecretRefs},
	{admit: countDisk},
	{convert: convertFilesFrom, show: showFilesFrom}, // before the files, since it needs /work
	{convert: ConvertFiles, admit: admitFiles, show: ShowFiles},
	{convert: convertOutputTo, show: showOutputTo}, // after the outputs
	{convert: convertImage, admit: admitImage, show: showImage},
	{convert: convertVolumes, admit: needLayers, show: showVolumes}, // after the files, which they must not hide
	{convert: convertAwaitBackground, show: showAwaitBackground},
	{convert: convertLinks, show: showLinks},
	{convert: convertStdinWithheld, show: showStdinWithheld},
	{convert: convertKeepTmp, show: showKeepTmp},
	{convert: convertKernelLimits, show: showKernelLimits},
	{convert: convertHostAccount, show: showHostAccount},
	{convert: convertSlurm, admit: admitSlurm, show: showSlurm},
	{convert: convertContainers, show: showContainers},
	{convert: convertJobSocket, show: showJobSocket},
	{admit: DeriveNeeds}, // after the fields that give a spec a disk or inputs
	{convert: convertRetryOptions, show: showRetryOptions},
	{convert: convertPreemptible, show: showPreemptible},
	{convert: convertRuntime, admit: admitRuntime, show: showRuntime},
	{convert: convertBuild, show: showBuild},
	{convert: convertGang, show: showGang}, // after all that it excludes
}

// specConversion holds the arguments of convert. Passing the caller's own to a
// function value would move them to the heap on every submission.
type specConversion struct {
	from   client.TaskSpec
	to     fsm.Spec
	faults problem.Faults
}

var specConversions = sync.Pool{New: func() any { return new(specConversion) }}

func convertSpecFields(t *client.TaskSpec, spec *fsm.Spec, f *problem.Faults) {
	c := specConversions.Get().(*specConversion)
	c.from, c.to, c.faults = *t, *spec, *f
	for _, field := range specFields {
		if field.convert != nil {
			field.convert(&c.from, &c.to, &c.faults)
		}
	}
	*spec, *f = c.to, c.faults
	*c = specConversion{}
	specConversions.Put(c)
}

func (s *Admitter) admitSpecFields(principal string, spec *fsm.Spec, prefix string) *problem.Error {
	for _, field := range specFields {
		if field.admit != nil {
			if p := field.admit(s, principal, spec, prefix); p != nil {
				return p
			}
		}
	}
	return nil
}

func showSpecFields(spec *fsm.Spec, t *client.TaskSpec) {
	for _, field := range specFields {
		if field.show != nil {
			field.show(spec, t)
		}
	}
}
