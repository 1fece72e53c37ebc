package urlinput

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"path"
	"strings"

	"github.com/minio/minio-go/v7"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/problem"
	"holdfast/node/internal/share"
)

const (
	// A server holds a listing in memory, so it counts as many lookups.
	maxListedObjects = 100_000
	maxListedBytes   = 16 << 20 // of keys and versions
	listingCost      = 64

	listingBytes = 96 << 20 // of all that a server makes at a time, without the large ones
	// What an object takes beside its name: in a listing, and as the pin and the item of an array.
	listedObjectBytes   = 192
	expandedObjectBytes = 512

	// maxObjectBytes keeps the sum of all sizes from overflowing.
	maxObjectBytes = 1 << 46
)

// object is an entry of a prefix's listing, which is a JSON array.
type object struct {
	Name    string `json:"n"` // below the prefix; "" stands for a Remote that is one object
	Size    int64  `json:"s"`
	Version string `json:"v"`
}

// list returns the objects whose keys start with a prefix and match. Their names are their whole keys.
// It asks reserve for the memory of each. ctx must have a pageMeter.
func (p *Pinner) list(ctx context.Context, bucket, prefix string, match func(key string) bool, reserve func(object) error) (objects []object, _ fsm.RemoteAccess, _ error) {
	c, access, err := p.openBucket(bucket)
	if err != nil {
		return nil, access, err
	}
	bytes := 0
	err = c.Walk(ctx, prefix, func(info minio.ObjectInfo) error {
		marksDirectory := strings.HasSuffix(info.Key, "/") && info.Size == 0
		if marksDirectory || !match(info.Key) {
			return nil
		}
		o := object{Name: info.Key, Size: info.Size, Version: objectPin(info, access).Version}
		if err := checkKey(o.Name); err != nil {
			return refusal{err}
		}
		if !strings.HasPrefix(o.Name, prefix) || o.Size < 0 || o.Size > maxObjectBytes || o.Version == "" || len(o.Version) > maxVersionBytes {
			return refuse("the bucket's entry for %.200q is not valid", o.Name)
		}
		if err := reserve(o); err != nil {
			return err
		}
		objects = append(objects, o)
		bytes += len(o.Name) + len(o.Version)
		if len(objects) > maxListedObjects || bytes > maxListedBytes {
			return refuse("it has more than %d objects, or %d MiB of names: choose a longer prefix", maxListedObjects, maxListedBytes>>20)
		}
		return nil
	})
	if err != nil {
		return nil, access, bucketError(err, access)
	}
	if len(objects) == 0 {
		return nil, access, refuse("no object matches it")
	}
	return objects, access, nil
}

func (p *Pinner) lookUpPrefix(ctx context.Context, url string) (found pin, _ error) {
	bucket, prefix := splitS3(url)
	account := p.listings.NewAccount(p.Namespace)
	defer account.Close()
	objects, access, err := p.list(withPageMeter(ctx, account), bucket, prefix, func(string) bool { return true }, func(o object) error {
		return account.Reserve(ctx, int64(len(o.Name)+len(o.Version)+listedObjectBytes))
	})
	if err != nil {
		return found, err
	}
	for i := range objects {
		objects[i].Name = objects[i].Name[len(prefix):]
		found.Size += objects[i].Size
	}
	if err := checkTree(objects); err != nil {
		return found, err
	}
	stored, err := blobs.Feature.Of(p.host).Put(ctx, p.Namespace, func(w io.Writer) error { return writeListing(w, objects) })
	if err != nil {
		return found, problem.From(err)
	}
	found.Ranges, found.Access = true, []fsm.RemoteAccess{access}
	found.Version, found.listing = stored.Digest, stored.Digest
	return found, nil
}

// writeListing encodes one object at a time, because escapes can make a name six times as long.
// There must be at least one.
func writeListing(w io.Writer, objects []object) error {
	out := bufio.NewWriter(w) // Flush returns its first error
	separator := byte('[')
	for _, o := range objects {
		entry, err := json.Marshal(o)
		if err != nil {
			return err
		}
		_ = out.WriteByte(separator)
		_, _ = out.Write(entry)
		separator = ','
	}
	_ = out.WriteByte(']')
	return out.Flush()
}

// checkTree refuses objects that cannot all be files, such as a and a/b.
func checkTree(objects []object) error {
	files := map[string]bool{}
	for _, o := range objects {
		files[o.Name] = true
	}
	for _, o := range objects {
		for dir := path.Dir(o.Name); dir != "."; dir = path.Dir(dir) {
			if files[dir] {
				return refuse("%.200q is both an object and a directory: name the objects one by one", dir)
			}
		}
	}
	return nil
}

// matcher returns a function that matches whole keys. Only ** stands for several directories.
func matcher(pattern string) (func(key string) bool, error) {
	within, err := blob.Matcher(pattern) // it also matches what is below a match
	anyDepth := strings.Contains(pattern, "**")
	return func(key string) bool {
		return (anyDepth || strings.Count(key, "/") == strings.Count(pattern, "/")) && within(key)
	}, err
}

// Expand looks up the objects that an s3:// pattern matches, or all below a prefix, and returns their URLs.
func (p *Pinner) Expand(ctx context.Context, pattern string) ([]string, error) {
	urls, err := p.expand(ctx, pattern)
	return urls, explain(&fsm.Remote{URL: pattern}, err)
}

func (p *Pinner) expand(ctx context.Context, pattern string) (urls []string, _ error) {
	r, _, err := Parse(pattern)
	if err != nil {
		return nil, refusal{err}
	}
	bucket, key := splitS3(r.URL)
	prefix, match := key, func(string) bool { return true }
	switch {
	case !IsS3(r) || r.SHA256 != "" || !IsPrefix(r) && !blob.IsPattern(key):
		return nil, refuse("want an s3:// URL with * or ?, or one that ends with /")
	case blob.IsPattern(key):
		prefix = key[:strings.IndexAny(key, `*?[\`)]
		if match, err = matcher(key); err != nil {
			return nil, refusal{err}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	release, err := p.lookups.Take(ctx, share.Claim{Namespace: p.Namespace, Amount: listingCost}, lookupTimeout)
	if err != nil {
		return nil, err
	}
	defer release()
	pages := p.listings.NewAccount(p.Namespace)
	defer pages.Close()
	objects, access, err := p.list(withPageMeter(ctx, pages), bucket, prefix, match, func(o object) error {
		// The request keeps them. It has each name twice: as it is here, and in a URL.
		return share.AccountOf(ctx).Reserve(ctx, int64(2*len(o.Name)+len(o.Version)+expandedObjectBytes))
	})
	if err != nil {
		return nil, err
	}
	accesses := []fsm.RemoteAccess{access}
	for _, o := range objects {
		url := s3Scheme + bucket + "/" + o.Name
		p.remember(pin{Remote: fsm.Remote{URL: url, Version: o.Version, Size: o.Size, Ranges: true, Access: accesses}})
		urls = append(urls, url)
	}
	return urls, nil
}
