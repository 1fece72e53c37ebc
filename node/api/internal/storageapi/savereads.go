package storageapi

import (
	"slices"

	"holdfast/fsm"
	"holdfast/node/api/internal/core"
	"holdfast/node/internal/framework/pipeline"
)

// noteSaveReads records the download of a workspace's files by the digest of their save.
func (s *Routes) noteSaveReads(c *core.Call, digests ...string) {
	holders := map[string][]pipeline.Resource{}
	add := func(digest, kind, name, owner string) {
		if slices.Contains(digests, digest) {
			holders[digest] = append(holders[digest], pipeline.Resource{Kind: kind, Name: name, Owner: owner})
		}
	}
	for w := range fsm.Workspaces.Scan(s.state, c.Namespace+"/", "") {
		add(w.Blob, "workspace", w.Name, w.Owner)
	}
	for save := range fsm.WorkspaceSaves.Scan(s.state, c.Namespace+"/", "") {
		add(save.Blob, "save", save.Name, save.Owner)
	}
	for _, objects := range holders {
		s.pipe.NoteSharedRead(c.Caller, c.Op.ID, objects)
	}
}
