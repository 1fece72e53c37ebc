package sandbox

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/mounttable"
)

// maxCovers keeps the descriptors of a request within one message.
const maxCovers = 32

// hiddenDir is one of HostAccount.Hidden that exists.
type hiddenDir struct {
	name, real string // as given, and without links
	location   mounttable.Location
}

// findHidden resolves the account's hidden directories, and refuses a grant inside one.
func (t *accountTree) findHidden(grants []Mount) error {
	a := t.account
	for _, name := range a.Hidden {
		real := name // if its links cannot be followed
		if !t.isOmitted(name, grants) {
			resolved, err := a.resolve(name)
			// A home that is not mounted may hang or fail without stopping the task.
			isNear := func(m Mount) bool {
				return linux.Within(name, m.Source) || linux.Within(m.Source, name) || linux.Within(m.Source, a.Home)
			}
			if err == nil {
				real = resolved
			} else if slices.ContainsFunc(grants, isNear) {
				return err
			}
		}
		if real != "" {
			t.hidden = append(t.hidden, hiddenDir{name, real, t.host.Locate(real)})
		}
	}
	for i, m := range grants {
		if name := t.hiding(m.Source); name != "" {
			return invalid(fmt.Sprintf("Mounts[%d].Source", i), "%s is hidden from tasks, since it may hold your sign-in", name)
		}
	}
	return nil
}

// isOmitted reports whether a host path is on an unresponsive file system that holds no grant.
func (t *accountTree) isOmitted(name string, grants []Mount) bool {
	return slices.ContainsFunc(t.account.Unresponsive, func(point string) bool {
		return linux.Within(name, point) && !slices.ContainsFunc(grants, func(m Mount) bool { return linux.Within(m.Source, point) })
	})
}

// hiding returns the hidden directory that a host path lies in under any name, or "".
func (t *accountTree) hiding(source string) string {
	location := t.host.Locate(source)
	for _, dir := range t.hidden {
		if _, inside := location.Within(dir.location); inside || linux.Within(source, dir.real) {
			return dir.name
		}
	}
	return ""
}

// resolve returns the path of a directory without links, or "" if the account reaches none there.
func (a *HostAccount) resolve(dir string) (string, error) {
	found := make(chan string, 1)
	_, _, err := openInTime(Mount{Source: dir}, func() (int, bool, error) {
		return -1, false, a.call(func() error {
			// Unlike EvalSymlinks, this reports a loop of links as ELOOP.
			if _, err := os.Stat(dir + "/"); err != nil {
				return err
			}
			real, err := filepath.EvalSymlinks(dir)
			found <- real
			return err
		})
	})
	switch {
	case err == nil:
		return <-found, nil
	case isUnreachable(err):
		return "", nil
	}
	return "", fmt.Errorf("look for the hidden directory %s: %w", dir, err)
}

func isUnreachable(err error) bool { return blamesPath(err) || errors.Is(err, unix.ELOOP) }

// hiddenTargets returns where the mounts would show a hidden directory, in ascending order.
func (t *accountTree) hiddenTargets() (targets []string) {
	for _, m := range t.mounts {
		if m.source == "" {
			continue
		}
		for _, dir := range t.hidden {
			rest, inside := dir.location.Within(t.host.Locate(m.source))
			if inside && t.showing(m.Target+rest).file == m.file {
				targets = append(targets, m.Target+rest)
			}
		}
	}
	slices.Sort(targets)
	return targets
}

// addCovers puts a placeholder over each of hiddenTargets, after all other mounts.
func (t *accountTree) addCovers() error {
	var covered []string
	for _, target := range t.hiddenTargets() {
		if linux.WithinAny(target, covered) {
			continue
		}
		err := t.findDirectory(target)
		switch {
		case isUnreachable(err):
			continue
		case err != nil:
			return fmt.Errorf("look for the hidden directory %s: %w", target, err)
		case len(covered) == maxCovers:
			return invalid("Mounts", "they show the hidden directories in more than %d places", maxCovers)
		}
		if err := t.addPlaceholder(target); err != nil {
			return err
		}
		covered = append(covered, target)
	}
	return nil
}
