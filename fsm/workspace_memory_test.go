package fsm

import "testing"

func TestMemoryBelongsToOneSave(t *testing.T) {
	kept := WorkspaceMemory{}.saved(&RecordWorkspaceSave{Blob: "files", Memory: "image", Final: true})
	stale := kept.saved(&RecordWorkspaceSave{Blob: "later files", Automatic: true})
	for name, c := range map[string]struct {
		got         WorkspaceMemory
		image, held string
	}{
		"a stop":                          {kept, "image", "image"},
		"a restart":                       {kept.started("image", true), "image", "image"},
		"a restart with files only":       {kept.started("", true), "", ""},
		"a fork":                          {WorkspaceMemory{}.started("image", false), "image", "image"},
		"a later save":                    {stale, "", "image"},
		"a restart that missed that save": {stale.started("image", true), "", ""},
		"a rescue of the same files":      {kept.saved(&RecordWorkspaceSave{Blob: "files", Final: true}), "", ""},
		"the next image":                  {stale.saved(&RecordWorkspaceSave{Blob: "files", Memory: "next"}), "next", "next"},
	} {
		if c.got.Image() != c.image || c.got.Blob != c.held {
			t.Errorf("%s: %+v, want the image %q and %q held", name, c.got, c.image, c.held)
		}
	}
}
