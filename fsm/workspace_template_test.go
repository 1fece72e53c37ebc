package fsm

import (
	"fmt"
	"testing"

	"holdfast/chaos/suite"
)

func TestNamespaceHoldsASuiteOfTemplates(t *testing.T) {
	suite.Mark(t, suite.RaceIfFull)
	for _, c := range []struct {
		level           uint32
		specBytes, want int
	}{{4, 100, 200}, {5, 100, 2500}, {5, MaxTemplateBytes, 512}} {
		r := newRig(t, Limits{})
		r.node("n1", func(n *Node) { n.FeatureLevel = FeatureLevel })
		r.ok(CmdSetFeatureLevel, SetFeatureLevel{c.level})
		template := func(i int) Template {
			return Template{Namespace: "default", Name: fmt.Sprint("task-", i), Spec: make([]byte, c.specBytes)}
		}
		for i := range c.want {
			r.ok(CmdCreateTemplate, template(i))
		}
		if got := r.do(CmdCreateTemplate, template(c.want)); got.Code != CodeConflict {
			t.Errorf("level %d, template %d: %+v", c.level, c.want+1, got)
		}
		r.ok(CmdReplaceTemplate, ReplaceTemplate{Template: template(0)})
		if images := maxImages(c.level); images < 2*c.want {
			t.Errorf("level %d allows %d images for %d templates", c.level, images, c.want)
		}
	}
}
