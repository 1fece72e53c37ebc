// Package cromwell turns a call of Cromwell's config backend into a task, and brings back its files.
//
// Cromwell prepares a directory with inputs/ and execution/, and takes the file execution/rc as the
// call's end. So rc is written last, and holds a number only if the call's script has written that.
// launch.sh runs in the task, around the script. The package starts no goroutines.
package cromwell

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/internal/atomicfile"
	"holdfast/internal/lazyregexp"
	"holdfast/internal/units"
)

//go:embed launch.sh
var launchScript string

const (
	recordName = "holdfast.json"
	// noImage is cromwell.conf's default for the attribute docker.
	noImage = "none"
)

// Call is a call's directory, and what is recorded there.
type Call struct {
	Dir  string `json:"-"`    // absolute
	Name string `json:"name"` // of that directory in /work
	Task string `json:"task"`
	// Ticket makes the download part of the upload's file operation.
	Ticket string `json:"ticket,omitempty"`
}

// New returns a call that has no task yet. taskDir is where its script expects dir.
func New(dir, taskDir string) (*Call, error) {
	name, inWork := strings.CutPrefix(taskDir, "/work/")
	if !inWork || !blob.ValidName(name) {
		return nil, fmt.Errorf(`%q is not a directory below /work: set dockerRoot = "/work" in Cromwell's configuration`, taskDir)
	}
	dir, err := filepath.Abs(dir)
	return &Call{Dir: dir, Name: name}, err
}

// Load returns a call that has been submitted. Otherwise its error wraps fs.ErrNotExist.
func Load(dir string) (*Call, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	c := &Call{Dir: dir}
	text, err := os.ReadFile(filepath.Join(dir, recordName))
	if err == nil {
		err = json.Unmarshal(text, c)
	}
	if err != nil {
		return nil, fmt.Errorf("read the record of the call in %s: %w", dir, err)
	}
	return c, nil
}

// Submitted records the call's task for Load.
func (c *Call) Submitted(task, ticket string) error {
	c.Task, c.Ticket = task, ticket
	text, _ := json.Marshal(c) // only strings
	return atomicfile.WriteFile(filepath.Join(c.Dir, recordName), text)
}

// ID is the job ID for Cromwell, which passes nothing else to a check. It has no quote or space.
func (c *Call) ID() string { return c.Task + ":" + (&url.URL{Path: c.Dir}).EscapedPath() }

// TaskOf returns the task in an ID.
func TaskOf(id string) string {
	task, _, _ := strings.Cut(id, ":")
	return task
}

// Find is Load for an ID.
func Find(id string) (*Call, error) {
	_, escaped, found := strings.Cut(id, ":")
	dir, err := url.PathUnescape(escaped)
	if !found || err != nil {
		return nil, fmt.Errorf("%q is not an ID from holdfast cromwell submit, such as t12:/DIR", id)
	}
	return Load(dir)
}

// Output is the task's only output.
func (c *Call) Output() string { return c.Name + "/execution" }

func (c *Call) execution(name string) string { return filepath.Join(c.Dir, "execution", name) }

// Prepare completes a spec with the call's command and files. temp must last until they are uploaded.
func (c *Call) Prepare(spec *client.TaskSpec, shell, temp string) error {
	if spec.Image == noImage {
		spec.Image = ""
	}
	spec.NoEntrypoint = spec.Image != ""
	spec.Command = []string{"/bin/bash", "-c", launchScript, "cromwell", shell, "/work/" + c.Name}
	spec.Outputs = []string{c.Output()}
	copied := filepath.Join(temp, "execution")
	spec.Inputs = append(spec.Inputs, client.Input{Path: copied, Name: c.Output(), Declared: true})
	inputs := filepath.Join(c.Dir, "inputs")
	if _, err := os.Stat(inputs); !errors.Is(err, fs.ErrNotExist) {
		spec.Inputs = append(spec.Inputs, client.Input{Path: inputs, Name: c.Name + "/inputs", Declared: true})
	}
	return c.copyExecution(copied)
}

// copyExecution leaves out the logs that grow during the upload. It gives the rest one time, so
// that the spec stays the same when Cromwell writes them again.
func (c *Call) copyExecution(to string) error {
	if err := os.CopyFS(to, os.DirFS(c.execution("."))); err != nil {
		return fmt.Errorf("copy %s: %w", c.execution("."), err)
	}
	for _, name := range controlFiles {
		if err := os.RemoveAll(filepath.Join(to, name)); err != nil {
			return err
		}
	}
	fixed := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	return filepath.WalkDir(to, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.Type() == fs.ModeSymlink {
			return err
		}
		return os.Chtimes(name, fixed, fixed)
	})
}

var diskSize = lazyregexp.New(`(?i)(?:^|[\s,])([0-9.]+)\s*([KMGT]i?B?|B)?\b`)

// DiskBytes adds up the sizes in the attribute disks, as in "local-disk 10 HDD, /data 2 TiB". The default unit is GiB.
func DiskBytes(disks string) (total int64, _ error) {
	for _, match := range diskSize().FindAllStringSubmatch(disks, -1) {
		size, err := units.ParseSize(match[1] + cmp.Or(match[2], "GiB"))
		if err != nil {
			return 0, err
		}
		total += size
	}
	if total <= 0 {
		return 0, fmt.Errorf(`%q has no size: write "local-disk 10 HDD" or "10 GiB"`, disks)
	}
	return total, nil
}
