package mcpserver

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"strconv"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/work/sessions"
)

// This file copies the outputs of a task or a sweep into a workspace. Each archive is streamed
// as it is stored, and unpacked in a directory that its names and links cannot leave.

const (
	// collectTime is when a call begins no further item, since most clients give up after a minute.
	collectTime = 40 * time.Second
	// maxCollectFailures ends a call whose items all fail alike, as on a full disk.
	maxCollectFailures = 10
	// maxCollectItems is what one listing of a directory shows. Only a job from elsewhere has more than maxItems.
	maxCollectItems = 10_000
)

type collectArgs struct {
	OutputsOf string `json:"outputs_of,omitempty" jsonschema:"The task_id of a finished task or sweep"`
	Directory string `json:"directory,omitempty" jsonschema:"For outputs_of; default outputs/TASK_ID"`
	Cursor    string `json:"cursor,omitempty" jsonschema:"To continue a copy"`
}

type collectReport struct {
	Directory   string   `json:"directory,omitempty"`
	FirstFile   string   `json:"first_file,omitempty"`
	ItemsCopied int      `json:"items_copied,omitempty"`
	NextCursor  string   `json:"next_cursor,omitempty"`
	Warnings    []string `json:"warnings,omitempty"`
}

func (r *collectReport) warn(format string, args ...any) {
	text, _ := firstBytes(fmt.Sprintf(format, args...), maxItemOutputBytes)
	r.Warnings = append(r.Warnings, toolTerms.Replace(text))
}

func (a writeArgs) check() error {
	switch {
	case a.OutputsOf == "" && a.Files == nil, a.OutputsOf != "" && len(a.Files) > 0:
		return errors.New("give either files or outputs_of")
	case a.OutputsOf == "" && a.collectArgs != collectArgs{}:
		return errors.New("directory and cursor are only for outputs_of: give each of files its whole path")
	}
	return nil
}

// collector is one call's copy.
type collector struct {
	*call
	workspace string
	until     time.Time
	unstamped bool     // the workspace cannot store stampKey
	empty     []string // the directories of items without files
	writeReport
}

func (c *call) collect(ctx context.Context, a writeArgs, workDir string) (_ writeReport, err error) {
	to := collector{call: c, workspace: a.Workspace, until: time.Now().Add(collectTime)}
	to.Directory, err = resolve(workDir, cmp.Or(a.Directory, "outputs/"+a.OutputsOf))
	if err != nil {
		return writeReport{}, err
	}
	if isSweep(a.OutputsOf) {
		err = to.copySweep(ctx, a.OutputsOf, a.Cursor)
	} else {
		err = to.copyTask(ctx, a.OutputsOf)
	}
	return to.writeReport, err
}

func (c *collector) copyTask(ctx context.Context, id string) error {
	t, err := c.Get(ctx, id)
	switch {
	case err != nil:
		return err
	case t.Workspace != "":
		return c.copyCommand(ctx, t)
	case !t.Terminal():
		return fmt.Errorf("task %s is still %s: wait for it with get_task", id, t.State)
	case t.State != "succeeded":
		c.warn("Task %s did not succeed, so its files may be incomplete.", id)
	case t.Result != nil && t.Result.Message != "":
		c.warn("%s", t.Result.Message)
	}
	outputs, err := c.Outputs(ctx, t.ID)
	stored, ok := outputs[t.ID]
	if !ok {
		return cmp.Or(err, fmt.Errorf("task %s has no output files: it named none in outputs, or they were not stored or have expired", id))
	}
	_, err = c.copyArchive(ctx, &stored, c.Directory)
	return err
}

func (c *collector) copySweep(ctx context.Context, id, cursor string) error {
	from, err := strconv.ParseUint("0"+cursor, 10, 63)
	if err != nil {
		return errors.New("cursor must be the next_cursor of an earlier result")
	}
	j, err := c.Job(ctx, id)
	switch {
	case err != nil:
		return err
	case len(j.Steps) != 1:
		return fmt.Errorf("job %s has several steps, so it is no sweep: give the task_id of one of its tasks", id)
	case !j.Steps[0].HasOutputs:
		return fmt.Errorf("sweep %s keeps no files: submit it again with outputs", id)
	case j.Tasks.Total > maxCollectItems:
		return fmt.Errorf("job %s has %d tasks, and a call gathers at most %d: the user can download them with holdfast job files", id, j.Tasks.Total, maxCollectItems)
	}
	results, err := c.findResults(ctx, j)
	if err != nil {
		return err
	}
	if len(results.items) == 0 {
		return fmt.Errorf("nothing was copied, because no item of sweep %s has succeeded. %s", id, results.describeGaps(j))
	}
	// An empty archive finds a fault of the workspace or the directory once, and not for each item.
	if err := c.WriteWorkspaceArchive(ctx, c.workspace, c.Directory, blob.Bytes(nil)); err != nil {
		return err
	}
	if err := c.checkOccupants(ctx, results); err != nil {
		return fmt.Errorf("nothing was copied, because %w", err)
	}
	c.copyItems(ctx, results.items, int64(from))
	if c.NextCursor == "" { // a client may run two such calls at once
		if err := c.checkOccupants(ctx, results); err != nil {
			return fmt.Errorf("%d items were copied, but now %w", c.ItemsCopied, err)
		}
	}
	job := c.findJob(j.ID)
	for _, note := range c.repeatedRetryNotes(&job) {
		c.warn("Of sweep %s: %s.", j.ID, note)
	}
	if len(c.empty) > 0 {
		c.warn("%d items succeeded, but have no files: %s.", len(c.empty), nameSome(c.empty))
	}
	if len(results.items) < j.Tasks.Total {
		c.failed = true
		c.warn("%s", results.describeGaps(j))
	}
	for _, warning := range j.Warnings {
		c.warn("%s", warning)
	}
	return nil
}

// copyItems copies results from an index on.
func (c *collector) copyItems(ctx context.Context, items []itemResult, from int64) {
	failures := 0
	for _, item := range items {
		index := item.index
		if index < from {
			continue
		}
		tried := c.ItemsCopied + failures
		late := tried > 0 && time.Now().After(c.until)
		if late || tried == maxItems || failures == maxCollectFailures {
			c.NextCursor = strconv.FormatInt(index, 10)
			c.warn("The copy is not complete: repeat this call with cursor %s.", c.NextCursor)
			return
		}
		files, err := c.copyItem(ctx, item)
		if err != nil {
			failures++
			c.failed = true
			c.warn("%s (task %s) is missing or incomplete: %v", item.directory, item.id, explain(err))
			continue
		}
		c.ItemsCopied++
		if files == 0 {
			c.empty = append(c.empty, item.directory)
		}
	}
}

// copyItem marks the item's directory with its sweep, unless the workspace's file system has no attributes.
func (c *collector) copyItem(ctx context.Context, item itemResult) (files int, err error) {
	dir := path.Join(c.Directory, item.directory)
	if !c.unstamped {
		options := sessions.OptionsOf(ctx)
		options.Metadata = &client.FileMetadata{stampKey: item.sweep}
		files, err = c.copyArchive(sessions.WithOptions(ctx, options), item.outputs, dir)
		if err == nil {
			return files, nil
		}
	}
	files, err = c.copyArchive(ctx, item.outputs, dir)
	c.unstamped = c.unstamped || err == nil && c.ItemsCopied == 0
	return files, err
}

var unsafeInName = lazyregexp.New(`[^A-Za-z0-9._=+-]+`)

// itemDirectory is unique in its sweep, sorts in the order of the items, and needs no quotes in a shell.
func itemDirectory(index int64, item string) string {
	return fmt.Sprintf("%04d-%.64s", index, unsafeInName().ReplaceAllString(item, "_"))
}

func (c *collector) copyArchive(ctx context.Context, stored *client.Blob, dir string) (files int, _ error) {
	if stored == nil {
		return 0, errors.New("its outputs have expired, or were not stored")
	}
	return c.unpack(ctx, dir, func() (io.ReadCloser, error) { return c.OpenBlob(ctx, *stored) })
}

// unpack writes a tar archive into a directory of the workspace, and returns the number of its files.
func (c *collector) unpack(ctx context.Context, dir string, open func() (io.ReadCloser, error)) (int, error) {
	var files int
	var first string
	err := c.WriteWorkspaceArchive(ctx, c.workspace, dir, func(w io.Writer) error {
		content, err := open()
		if err != nil {
			return err
		}
		defer content.Close()
		files, first, err = countFiles(io.TeeReader(content, w))
		return err
	})
	if err != nil {
		return 0, err
	}
	c.Written += files
	if c.FirstFile == "" && files > 0 {
		c.FirstFile = path.Join(dir, first)
	}
	return files, nil
}

// countFiles reads all of a tar archive, and counts what is not a directory.
func countFiles(content io.Reader) (count int, first string, _ error) {
	for archive := tar.NewReader(content); ; {
		h, err := archive.Next()
		if err == io.EOF {
			_, err = io.Copy(io.Discard, content)
			return count, first, err
		}
		if err != nil {
			return count, first, err
		}
		if h.Typeflag != tar.TypeDir {
			count++
			first = cmp.Or(first, h.Name)
		}
	}
}
