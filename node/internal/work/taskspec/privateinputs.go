package taskspec

import (
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
)

// A task's uploaded inputs and its standard input belong to its owner. Whoever has a blob's digest can
// download it or name it in a spec, so the digests are what is kept from others: a response shows them only
// through ShowTo, and messages and audit records have only their first 12 digits.

// withheldContent is shown in place of a digest. A copy of such a spec is refused, instead of running without the content.
const withheldContent = "(private)"

const withheldAdvice = "was withheld, because only a task's owner and admins may read its inputs: upload your own copy"

// MayReadInputs reports whether a caller may read the uploaded inputs and standard input of an owner's work.
func MayReadInputs(c *pipeline.Caller, namespace, owner string) bool {
	return c.Principal == owner || c.IsAdminIn(fsm.NamespaceName(namespace))
}

// ShowTo is Show for a response to a caller.
func ShowTo(c *pipeline.Caller, owner string, spec *fsm.Spec) *client.TaskSpec {
	t := Show(spec)
	if MayReadInputs(c, spec.Shape.Namespace, owner) {
		return t
	}
	if hasStdin(spec) {
		t.Stdin, t.StdinBase64, t.StdinBlob = "", nil, withheldContent
	}
	for i, in := range t.Inputs {
		if in.Blob != "" {
			t.Inputs[i].Blob = withheldContent
		}
	}
	return t
}

func hasStdin(spec *fsm.Spec) bool { return len(spec.Stdin) > 0 || spec.StdinBlob != "" }

// HasPrivateInputs reports whether some task of a plan gets an upload or standard input.
func HasPrivateInputs(plan *fsm.JobPlan) bool {
	isUpload := func(in fsm.Input) bool { return in.Blob != "" && in.Remote == nil }
	return slices.ContainsFunc(plan.Steps, func(step fsm.StepPlan) bool {
		spec := step.Template()
		ofItems := spec.Items != nil && len(spec.Items.Content) > 0
		ofFoundItems := step.Late != nil && slices.ContainsFunc(step.Late.Inputs, isUpload)
		return hasStdin(spec) || slices.ContainsFunc(spec.Inputs, isUpload) || ofItems || ofFoundItems
	})
}
