package mcpserver

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/work/workspace"
)

// This file keeps a gather from mixing its items with those of another sweep.

const (
	// maxNamed bounds the names in one message.
	maxNamed = 10
	// stampKey in the metadata of an item's directory has the sweep that the files are from.
	stampKey = "holdfast-sweep"
	// maxListDepth is that of the API.
	maxListDepth = 64
)

// unstampedItem matches the directories of indexes up to maxItems, and so no date.
var unstampedItem = lazyregexp.New(`^(0[0-9]{3}|1000)-[A-Za-z0-9._=+-]{0,64}$`)

// checkOccupants fails if files of another sweep's items would remain in the directory. It looks
// whatever the caller's scopes, so the caller must have written there.
func (c *collector) checkOccupants(ctx context.Context, results sweepResults) error {
	listing, err := c.list(ctx, c.Directory, 1)
	if err != nil {
		return err
	}
	if n := len(listing.Entries); listing.Truncated && (n == 0 || listing.Entries[n-1].Name < ":") { // the digits precede it
		return errors.New("the directory has too many entries to rule out the items of another sweep: give a new directory")
	}
	foreign, replaced := results.sortOccupants(listing.Entries)
	for _, item := range replaced {
		if len(foreign) > 0 {
			break
		}
		whole, err := c.replacesAll(ctx, item)
		if err != nil {
			return err
		}
		if !whole {
			foreign = append(foreign, item.directory)
		}
	}
	if len(foreign) == 0 {
		return nil
	}
	names := ""
	if c.may(ctx, "list-workspace-files", c.workspace) {
		names = " (" + nameSome(foreign) + ")"
	}
	return fmt.Errorf("%s has items of another sweep%s, which would be counted with these: give a new directory, or remove them", c.Directory, names)
}

// sortOccupants returns the directories of other sweeps' items that no result goes into, and the results that go into one.
func (r sweepResults) sortOccupants(entries []client.WorkspaceEntry) (foreign []string, replaced []itemResult) {
	byDirectory := map[string]itemResult{}
	for _, item := range r.items {
		byDirectory[item.directory] = item
	}
	for _, entry := range entries {
		sweep := (*cmp.Or(entry.Metadata, &client.FileMetadata{}))[stampKey]
		item, isReplaced := byDirectory[entry.Name]
		isDirectory := entry.Type == "directory" || entry.TargetType == "directory"
		switch {
		case !isDirectory || slices.Contains(r.family, sweep):
		case sweep != "" && isReplaced:
			replaced = append(replaced, item)
		case sweep != "", unstampedItem.MatchString(entry.Name) && !r.directories[entry.Name]:
			foreign = append(foreign, entry.Name)
		}
	}
	return foreign, replaced
}

// replacesAll reports whether a result has a file for each that is in its directory.
func (c *collector) replacesAll(ctx context.Context, item itemResult) (bool, error) {
	dir := path.Join(c.Directory, item.directory)
	listing, err := c.list(ctx, dir, maxListDepth)
	if err != nil || listing.Truncated || item.outputs == nil {
		return false, err
	}
	remaining := map[string]bool{}
	for _, entry := range listing.Entries {
		if entry.Type != "directory" {
			remaining[entry.Path] = true
		}
	}
	content, err := c.OpenBlob(ctx, *item.outputs)
	if err != nil {
		return false, err
	}
	defer content.Close()
	for archive := tar.NewReader(content); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			_, err = io.Copy(io.Discard, content) // the server would log a download that breaks off
			return len(remaining) == 0, err
		}
		if err != nil {
			return false, err
		}
		delete(remaining, path.Join(dir, h.Name))
	}
}

func (c *collector) list(ctx context.Context, dir string, depth int) (client.WorkspaceListing, error) {
	listing, err := workspace.Feature.Of(c.host).ListFiles(ctx, requestOf(ctx).Caller.Namespace+"/"+c.workspace, dir, depth)
	if err != nil {
		return listing, fmt.Errorf("the directory could not be checked for the items of another sweep: %w", &problem.From(err).Problem)
	}
	return listing, nil
}

func nameSome(names []string) string {
	if more := len(names) - maxNamed; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNamed], ", "), more)
	}
	return strings.Join(names, ", ")
}
