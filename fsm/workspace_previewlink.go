package fsm

import "time"

// MaxPreviewLife is the longest that a preview link lasts.
const MaxPreviewLife = 7 * 24 * time.Hour

// PreviewRevocation ends the earlier preview links of a workspace. Links are not
// stored: each holds the At that was in force when it was made.
type PreviewRevocation struct {
	Namespace string `cbor:"1,keyasint"`
	Workspace string `cbor:"2,keyasint"`
	At        int64  `cbor:"3,keyasint"`
}

// PreviewRevocations is keyed by namespace/workspace.
var PreviewRevocations = DefineTable(Table[PreviewRevocation]{
	Name: "preview_revocations", Section: 176, Level: 3, Backup: BackupMerge,
	Key: func(r PreviewRevocation) string { return r.Namespace + "/" + r.Workspace },
})

// RevokePreviews ends all preview links of a workspace.
type RevokePreviews struct {
	Namespace string `cbor:"1,keyasint"`
	Workspace string `cbor:"2,keyasint"`
}

func (c *RevokePreviews) validate() error { return ValidateWorkspaceName(c.Workspace) }

// CmdRevokePreviews also drops the revocations that have outlived their workspaces.
// Below feature level 4 it drops old ones too, although E2B's traffic tokens do not expire.
var CmdRevokePreviews = DefineCommand(176, "revoke_previews", 3, func(tx *Tx, c *RevokePreviews) Result {
	key := c.Namespace + "/" + c.Workspace
	if _, ok := Workspaces.Get(tx, key); !ok {
		return refuse(CodeNotFound, "workspace %q does not exist", c.Workspace)
	}
	last, _ := PreviewRevocations.Get(tx, key)
	for r := range PreviewRevocations.Scan(tx, "", "") {
		old := r.Namespace + "/" + r.Workspace
		expired := tx.cluster.Level < lastingRevocationLevel && tx.Now()-r.At > 2*int64(MaxPreviewLife)
		if _, ok := Workspaces.Get(tx, old); !ok || expired {
			PreviewRevocations.Delete(tx, old)
		}
	}
	PreviewRevocations.Put(tx, PreviewRevocation{c.Namespace, c.Workspace, max(tx.Now(), last.At+1)})
	return Result{}
})
