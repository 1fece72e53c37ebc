package deploy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// peersScript prints the address book of a server that holds stored files and has not
// heard of its own removal, and nothing for any other.
const peersScript = `cd /var/lib/holdfast && [ ! -e removed ] && [ -n "$(ls blobs 2>/dev/null | head -n 1)" ] && cat peers.json || true`

// checkStoppedPurge guards a purge when no listed server can be asked. A stopped
// server may hold the only copy of a file that the unlisted nodes need.
func (f *Fleet) checkStoppedPurge(ctx context.Context) error {
	return f.each(f.where((*machine).isServer), func(m *machine) error {
		ctx, cancel := context.WithTimeout(ctx, actionTimeout)
		defer cancel()
		out, err := m.root(ctx, "", "sh", "-c", peersScript)
		if err != nil {
			return fmt.Errorf("look for stored files: %w", err)
		}
		var peers map[string]string
		_ = json.Unmarshal([]byte(out), &peers) // empty if there is nothing to guard
		for id, addr := range peers {
			if !f.lists(id) {
				return fmt.Errorf("it holds stored files of a cluster that has other nodes, such as %s, and may have the only copy of some: "+
					"start it and run 'holdfast nodes remove', or list every host. If it was removed while it was down, pass --accept-data-loss", addr)
			}
		}
		return nil
	})
}

// unsavedScript prints the address book of a node that has not heard of its own removal
// and has a workspace's working copy that is not marked as saved, and nothing for any other.
const unsavedScript = `cd "$1" && [ ! -e removed ] || exit 0
for volume in workspaces/*.img; do
  if [ -e "$volume" ] && [ ! -e "${volume%.img}.saved" ]; then
    cat peers.json 2>/dev/null || echo '{}'
    exit
  fi
done`

// checkUnsavedWorkspaces guards the purge of stopped nodes whose cluster may live on.
// Stopping a node saves its workspaces, so what is still unsaved exists only there.
func (f *Fleet) checkUnsavedWorkspaces(ctx context.Context) error {
	return f.each(f.machines, func(m *machine) error {
		ctx, cancel := context.WithTimeout(ctx, actionTimeout)
		defer cancel()
		out, err := m.root(ctx, "", "sh", "-c", unsavedScript, "sh", m.dataDir())
		if err != nil {
			return fmt.Errorf("look for unsaved workspaces: %w", err)
		}
		if strings.TrimSpace(out) == "" || f.listsWholeCluster(out) {
			return nil
		}
		return errors.New("it may have the only copy of a workspace's files, so nothing was purged: start it with 'holdfast deploy up' and run " +
			"'holdfast nodes remove', which says what is unsaved. To give those files up, pass --accept-data-loss")
	})
}

// listsWholeCluster reports whether the fleet has every node of an address book.
func (f *Fleet) listsWholeCluster(addressBook string) bool {
	var peers map[string]string
	if json.Unmarshal([]byte(addressBook), &peers) != nil {
		return false
	}
	for id := range peers {
		if !f.lists(id) {
			return false
		}
	}
	return slices.ContainsFunc(f.machines, (*machine).isServer)
}
