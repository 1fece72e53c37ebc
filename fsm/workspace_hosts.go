package fsm

import (
	"fmt"
	"slices"
)

// MaxAllowHosts bounds Spec.AllowHosts.
const MaxAllowHosts = 64

// MaxDenyAddresses bounds Spec.DenyAddresses, which is searched for every connection.
const MaxDenyAddresses = 256

// WorkspaceHosts returns the hosts that a durable workspace with this task may reach now.
// The task's own spec has those that it was submitted with.
func WorkspaceHosts(r Reader, key string, task TaskID) (hosts []string, known bool) {
	spec, known := CurrentWorkspaceSpec(r, key, task)
	return spec.AllowHosts, known
}

// CurrentWorkspaceSpec returns the spec of a durable workspace with this task, as SetWorkspaceHosts has left it.
func CurrentWorkspaceSpec(r Reader, key string, task TaskID) (spec Spec, known bool) {
	w, _ := Workspaces.Get(r, key)
	state, durable := WorkspaceStates.Get(r, key)
	if !durable || w.Task != task || Unmarshal(state.Spec, &spec) != nil {
		return Spec{}, false
	}
	return spec, true
}

// SetWorkspaceHosts replaces the hosts in a workspace's spec, which its later tasks and
// its forks inherit. Task and Old are what the policy was asked about.
type SetWorkspaceHosts struct {
	Key   string   `cbor:"1,keyasint"`
	Task  TaskID   `cbor:"2,keyasint"`
	Old   []string `cbor:"3,keyasint,omitempty"`
	Hosts []string `cbor:"4,keyasint,omitempty"`

	SetDenied bool     `cbor:"92,keyasint,omitempty"` // Denied replaces Spec.DenyAddresses
	Denied    []string `cbor:"93,keyasint,omitempty"`
}

func (c *SetWorkspaceHosts) featureLevel() uint32 {
	if c.SetDenied || len(c.Denied) > 0 {
		return DenyAddressesLevel
	}
	return HostsLevel
}

func (c *SetWorkspaceHosts) validate() error {
	if len(c.Hosts) > MaxAllowHosts {
		return fmt.Errorf("a workspace has up to %d hosts", MaxAllowHosts)
	}
	if len(c.Denied) > MaxDenyAddresses {
		return fmt.Errorf("a workspace has up to %d denied addresses", MaxDenyAddresses)
	}
	for _, host := range slices.Concat(c.Hosts, c.Denied) {
		if err := validateText("host", host, 1, maxHostBytes); err != nil {
			return err
		}
	}
	return nil
}

// CmdSetWorkspaceHosts applies SetWorkspaceHosts.
var CmdSetWorkspaceHosts = DefineCommand(107, "set_workspace_hosts", HostsLevel, func(tx *Tx, c *SetWorkspaceHosts) Result {
	w, ok := Workspaces.Get(tx, c.Key)
	if !ok {
		return refuse(CodeNotFound, "workspace %.130q does not exist", c.Key)
	}
	state, durable := WorkspaceStates.Get(tx, c.Key)
	var spec Spec
	if !durable || Unmarshal(state.Spec, &spec) != nil {
		return refuse(CodeConflict, "workspace %q was started before the cluster was upgraded: stop and start it first", w.Name)
	}
	if w.Task != c.Task || !slices.Equal(spec.AllowHosts, c.Old) {
		return refuse(CodeConflict, "workspace %q was restarted or given other hosts meanwhile: try again", w.Name)
	}
	spec.AllowHosts = c.Hosts
	if c.SetDenied {
		spec.DenyAddresses = c.Denied
	}
	encoded, err := Marshal(spec)
	if err != nil || len(encoded) > MaxSpecBytes {
		return refuse(CodeInvalid, "with these hosts the spec of workspace %q would exceed %d bytes", w.Name, MaxSpecBytes)
	}
	state.Spec = encoded
	WorkspaceStates.Put(tx, state)
	return Result{}
})
