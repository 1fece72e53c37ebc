package bucketoutput

import (
	"bufio"
	"context"
	"errors"
	"io"
	"io/fs"
	"strings"
	"sync"

	"holdfast/fsm"
)

// withdrawals takes manifests away before an object that they list is replaced. It makes each
// request once, and is safe for concurrent use.
type withdrawals struct {
	*directory
	done sync.Map // a func() error for each listing
	read sync.Map // a func() (sharedObjects, error) for each prefix
}

// listing is the manifest of some task.
type listing struct {
	prefix string
	task   fsm.TaskID
}

func (w *withdrawals) before(ctx context.Context, name string, old found) error {
	if !old.exists || name == ManifestName {
		return nil
	}
	elements := strings.SplitAfter(w.prefix+name, "/")
	for depth := range elements { // any directory above it may be that of a task that has spared it
		prefix := strings.Join(elements[:depth], "")
		once, _ := w.read.LoadOrStore(prefix, sync.OnceValues(func() (sharedObjects, error) { return w.readShared(ctx, prefix) }))
		shared, err := once.(func() (sharedObjects, error))()
		if err == nil && shared.names[nameHash(strings.Join(elements[depth:], ""))] {
			err = w.withdrawOnce(ctx, listing{prefix, shared.task})
		}
		if err != nil {
			return err
		}
	}
	if old.batch == "" {
		return nil
	}
	listed := listing{w.prefix, old.task}
	if old.owner != (owner{}) && old.owner.depth < len(elements) { // its task's directory may be above or below this one
		listed.prefix = strings.Join(elements[:len(elements)-1-old.owner.depth], "")
	}
	return w.withdrawOnce(ctx, listed)
}

func (w *withdrawals) withdrawOnce(ctx context.Context, listed listing) error {
	once, _ := w.done.LoadOrStore(listed, sync.OnceValue(func() error { return w.withdrawManifest(ctx, listed) }))
	return once.(func() error)()
}

// sharedObjects is what a manifest of kindSharingManifest lists.
type sharedObjects struct {
	task  fsm.TaskID
	names map[uint64]bool // by nameHash
}

// readShared finds nothing in a directory that has no such manifest, or that the key may not read.
func (d *directory) readShared(ctx context.Context, prefix string) (sharedObjects, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	its := d.at(prefix)
	manifest, err := its.lookUp(ctx, ManifestName)
	if isRefusal(err) {
		return sharedObjects{}, nil
	}
	if err != nil || manifest.kind != kindSharingManifest {
		return sharedObjects{}, err
	}
	body, err := d.bucket.Get(ctx, prefix+ManifestName)
	if errors.Is(err, fs.ErrNotExist) { // another batch has withdrawn it
		return sharedObjects{}, nil
	}
	if err != nil {
		return sharedObjects{}, err
	}
	defer body.Close()
	shared := sharedObjects{manifest.task, map[uint64]bool{}}
	lines := bufio.NewReaderSize(body, maxLineBytes)
	for range maxEntries {
		e, err := readEntry(lines, its.url)
		if err == io.EOF || errors.Is(err, errDamaged) {
			break
		}
		if err != nil {
			return sharedObjects{}, err
		}
		shared.names[nameHash(e.Name)] = true
	}
	return shared, nil
}

// at returns another directory of the same bucket.
func (d *directory) at(prefix string) *directory {
	its := *d
	its.url, its.prefix = strings.TrimSuffix(d.url, d.prefix)+prefix, prefix
	return &its
}

// withdrawManifest empties a manifest if the key may not delete it.
func (d *directory) withdrawManifest(ctx context.Context, listed listing) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	its := d.at(listed.prefix)
	manifest, err := its.lookUp(ctx, ManifestName)
	if err != nil || manifest.batch == "" || manifest.task != listed.task {
		return err
	}
	err = d.bucket.Remove(ctx, its.prefix+ManifestName)
	if errors.Is(err, fs.ErrPermission) {
		return d.bucket.Put(ctx, its.prefix+ManifestName, nil)
	}
	return err
}
