package fsm

import (
	"cmp"
	"slices"
	"strings"
)

const (
	maxWorkspaceSaves = 1000 // per namespace
	maxBuildCache     = 5000 // further saves per namespace

	// BuildCachePrefix starts the names of the saves in which builds cache their steps.
	BuildCachePrefix = "build-cache-"
	// BuildImagePrefix starts the names of those that only hold an image while a build runs.
	BuildImagePrefix = BuildCachePrefix + "image-"
)

// WorkspaceSave is a save that is kept until it is deleted, with the spec that it ran with.
type WorkspaceSave struct {
	Namespace string `cbor:"1,keyasint"`
	Name      string `cbor:"2,keyasint"`
	Owner     string `cbor:"3,keyasint"`
	Workspace string `cbor:"4,keyasint"`
	Blob      string `cbor:"5,keyasint"`
	Spec      []byte `cbor:"6,keyasint,omitempty"`
	CreatedAt int64  `cbor:"7,keyasint,omitempty"`
	Recovered bool   `cbor:"8,keyasint,omitempty"`
	Memory    string `cbor:"90,keyasint,omitempty"` // an image of the same instant as Blob
	// Losses are passed on to the workspaces that start from it.
	Losses LossTimes `cbor:"460,keyasint,omitzero"`
}

func (s *WorkspaceSave) featureLevel() uint32 {
	return max(levelIf(s.Memory != "", RuntimeLevel), levelIf(s.Losses != LossTimes{}, RealLossLevel))
}

// WorkspaceSaves is keyed by namespace/name.
var WorkspaceSaves = DefineTable(Table[WorkspaceSave]{
	Name: "workspace_saves", Section: 169, Level: WorkspaceLevel, Backup: BackupMerge, Namespaced: true, Refs: WorkspaceSave.addRefs,
	Key: func(s WorkspaceSave) string { return s.Namespace + "/" + s.Name },
})

// ValidateSaveName checks the name of a save.
func ValidateSaveName(name string) error { return validateDNSLabel("save", name) }

func (s *WorkspaceSave) validate() error { return ValidateSaveName(s.Name) }

// InBuildCache reports whether a save may be replaced and evicted, from BuildLevel on.
func (s WorkspaceSave) InBuildCache() bool { return strings.HasPrefix(s.Name, BuildCachePrefix) }

func putWorkspaceSave(tx *Tx, s *WorkspaceSave) Result {
	cached := func(s WorkspaceSave) bool { return tx.cluster.Level >= BuildLevel && s.InBuildCache() }
	old, exists := WorkspaceSaves.Get(tx, s.Namespace+"/"+s.Name)
	if exists && (!cached(old) || old.Owner != s.Owner) {
		return refuse(CodeExists, "save %q already exists: delete it, or choose another name", s.Name)
	}
	if cached(*s) {
		if cache := WorkspaceSaves.List(tx, s.Namespace+"/"+BuildCachePrefix); !exists && len(cache) >= maxBuildCache {
			oldest := slices.MinFunc(cache, func(a, b WorkspaceSave) int { return cmp.Compare(a.CreatedAt, b.CreatedAt) })
			WorkspaceSaves.Delete(tx, oldest.Namespace+"/"+oldest.Name)
		}
	} else if len(slices.DeleteFunc(WorkspaceSaves.List(tx, s.Namespace+"/"), cached)) >= maxWorkspaceSaves {
		return refuse(CodeConflict, "namespace %q has %d named saves: delete some first", s.Namespace, maxWorkspaceSaves)
	}
	s.CreatedAt = tx.Now()
	WorkspaceSaves.Put(tx, *s)
	_, r := FindBlob(tx, s.Namespace, s.Blob)
	return r
}

// CmdPutWorkspaceSave stores a WorkspaceSave.
var CmdPutWorkspaceSave = DefineCommand(172, "put_workspace_save", WorkspaceLevel, putWorkspaceSave)

// CmdReplaceWorkspaceSave stores a WorkspaceSave, in place of its owner's of the same name if there is one.
var CmdReplaceWorkspaceSave = DefineCommand(85, "replace_workspace_save", 6, func(tx *Tx, s *WorkspaceSave) Result {
	key := s.Namespace + "/" + s.Name
	if old, exists := WorkspaceSaves.Get(tx, key); exists && old.Owner == s.Owner {
		WorkspaceSaves.Delete(tx, key) // a refusal undoes this
	}
	return putWorkspaceSave(tx, s)
})

// RenewBuildSave makes an entry of the build cache the newest, and so the last to be evicted.
type RenewBuildSave struct {
	Namespace string `cbor:"1,keyasint"`
	Name      string `cbor:"2,keyasint"`
}

// CmdRenewBuildSave applies RenewBuildSave.
var CmdRenewBuildSave = DefineCommand(126, "renew_build_save", 6, func(tx *Tx, c *RenewBuildSave) Result {
	s, ok := WorkspaceSaves.Get(tx, c.Namespace+"/"+c.Name)
	if !ok || !s.InBuildCache() {
		return refuse(CodeNotFound, "the build cache has no save %.70q", c.Name)
	}
	s.CreatedAt = tx.Now()
	WorkspaceSaves.Put(tx, s)
	return Result{}
})

// DeleteWorkspaceSave removes a named save.
type DeleteWorkspaceSave struct {
	Namespace string `cbor:"1,keyasint"`
	Name      string `cbor:"2,keyasint"`
	Owner     string `cbor:"3,keyasint,omitempty"` // if set, the save must be this principal's
}

// CmdDeleteWorkspaceSave applies DeleteWorkspaceSave.
var CmdDeleteWorkspaceSave = DefineCommand(173, "delete_workspace_save", WorkspaceLevel, func(tx *Tx, c *DeleteWorkspaceSave) Result {
	if s, ok := WorkspaceSaves.Get(tx, c.Namespace+"/"+c.Name); !ok || c.Owner != "" && c.Owner != s.Owner {
		return refuse(CodeNotFound, "save %.70q does not exist", c.Name)
	}
	WorkspaceSaves.Delete(tx, c.Namespace+"/"+c.Name)
	return Result{}
})
