package mcpserver

import (
	"context"
	"fmt"
	"strings"

	"holdfast/client/lazyregexp"
)

// This file warns a gather of what its directory holds of earlier sweeps.

// maxNamed bounds the names in one warning.
const maxNamed = 10

var itemDirectoryName = lazyregexp.New(`^[0-9]{4,}-[A-Za-z0-9._=+-]{0,64}$`)

// occupants are the items' directories that a gather has found.
type occupants struct {
	names      map[string]bool
	incomplete bool     // the directory has more entries than were listed
	entered    []string // those that it has written into
}

// listOccupants finds none for a caller who may not list files.
func (c *collector) listOccupants(ctx context.Context) {
	if !c.may(ctx, "list-workspace-files", c.workspace) {
		return
	}
	listing, err := c.ListWorkspaceFiles(ctx, c.workspace, c.Directory, 1)
	if err != nil {
		c.warn("The directory could not be checked for the files of earlier sweeps: %v", explain(err))
		return
	}
	c.earlier = occupants{names: map[string]bool{}, incomplete: listing.Truncated}
	for _, entry := range listing.Entries {
		isDirectory := entry.Type == "directory" || entry.TargetType == "directory"
		if isDirectory && itemDirectoryName.MatchString(entry.Name) {
			c.earlier.names[entry.Name] = true
		}
	}
}

// warning is "" for a directory without occupants. A retry is meant to go beside its first sweep.
func (o *occupants) warning(isRetry bool) string {
	if len(o.names) == 0 && !o.incomplete {
		return ""
	}
	text := fmt.Sprintf("The directory already held the directories of %d items", len(o.names))
	if o.incomplete {
		text += " among the entries that could be listed"
	}
	if len(o.entered) == 0 {
		text += ", and this call wrote into none of them."
	} else {
		text += fmt.Sprintf(", and this call wrote into %d of them, replacing files of the same name: %s.", len(o.entered), nameSome(o.entered))
	}
	if isRetry && len(o.entered) == 0 {
		return text
	}
	return text + " An item that two sweeps ran under different indexes is there twice. Give each sweep its own directory, unless it has retry_of."
}

func nameSome(names []string) string {
	if more := len(names) - maxNamed; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNamed], ", "), more)
	}
	return strings.Join(names, ", ")
}
