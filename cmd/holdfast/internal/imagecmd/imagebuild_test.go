package imagecmd

import (
	"testing"

	"holdfast/client"
)

func TestBuildErrorsNameFrom(t *testing.T) {
	p := &client.Problem{Errors: []client.ProblemField{{Location: "body.spec.image"}, {Location: "body.spec.resources.pids"}}}
	if byBuildFlags(p) == nil || p.Errors[0].Location != "FROM" || p.Errors[1].Location != "--pids" {
		t.Errorf("got %+v", p.Errors)
	}
}
