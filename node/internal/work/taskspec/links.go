package taskspec

import (
	"maps"
	"path"
	"slices"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/storage/workdir"
)

func convertLinks(t *client.TaskSpec, spec *fsm.Spec, f *problem.Faults) {
	if len(t.Links) > client.MaxLinks {
		f.Add("links", "has %d, at most %d", len(t.Links), client.MaxLinks)
		return
	}
	for _, at := range slices.Sorted(maps.Keys(t.Links)) {
		name := path.Clean(t.Links[at])
		absolute(f, "links", at)
		switch {
		case !blob.ValidName(name):
			f.Add("links", "%.200q must be a relative path inside the working directory", name)
		case blob.Within(at, workdir.Path):
			f.Add("links", "%.200q is in the working directory: put that link into an input", at)
		case slices.ContainsFunc(spec.Links, func(l fsm.Link) bool { return blob.Within(at, l.Path) }):
			f.Add("links", "%.200q is inside another link", at)
		}
		spec.Links = append(spec.Links, fsm.Link{Path: at, Name: name})
	}
}

func showLinks(spec *fsm.Spec, t *client.TaskSpec) {
	if len(spec.Links) > 0 {
		t.Links = map[string]string{}
	}
	for _, link := range spec.Links {
		t.Links[link.Path] = link.Name
	}
}
