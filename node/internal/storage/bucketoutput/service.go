package bucketoutput

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strings"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/lifetime"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/share"
	"holdfast/node/internal/storage/urlinput"
)

const (
	parallelRequests = 8   // of one call
	serverRequests   = 256 // of all calls

	requestTimeout = 30 * time.Second
	// completionTimeout is longer, because a service may copy the parts.
	completionTimeout = 15 * time.Minute
	// Together these are less than a client waits for a submission.
	probeTimeout      = 20 * time.Second
	probeAbortTimeout = 5 * time.Second

	// A batch of tasks with the same destination probes it once.
	recentProbes    = 256
	recentProbeTime = 10 * time.Second

	// maxPrefixBytes leaves most of a key to an item's directory and a file's name.
	maxPrefixBytes = 512

	// The metadata of an object.
	taskField   = "Holdfast-Task"
	markerField = "Holdfast-Upload"
	ownerField  = "Holdfast-Owner"
	rowsField   = "Holdfast-Rows"
	kindField   = "Holdfast-Kind"
	sourceField = "Holdfast-Source"
)

// Service is a server's part.
type Service struct {
	host     *feature.Host
	inputs   *urlinput.Service
	connect  func(urlinput.Reader, fsm.RemoteAccess, string) (*s3.Bucket, error)
	requests *share.Pool
	probed   *lru.Cache[probe, time.Time]
}

// Feature provides the Service.
var Feature = feature.Define(func(h *feature.Host) (*Service, error) {
	inputs := urlinput.Feature.Of(h)
	probed, err := lru.New[probe, time.Time](recentProbes)
	s := &Service{host: h, inputs: inputs, connect: inputs.Connect, requests: share.NewPool("requests about outputs in buckets", serverRequests), probed: probed}
	h.Lead(s.abortDuty())
	return s, err
})

// ParseURL checks a destination, and returns it with its last slash.
func ParseURL(text string) (string, error) {
	url := strings.TrimSuffix(text, "/") + "/"
	_, prefix := urlinput.SplitS3(url)
	switch {
	case !strings.HasPrefix(text, "s3://"):
		return "", errors.New("must look like s3://BUCKET/PREFIX/")
	case !isText(prefix) || len(prefix) > maxPrefixBytes:
		return "", fmt.Errorf("needs a prefix of at most %d bytes of UTF-8, without control characters", maxPrefixBytes)
	case blob.IsPattern(prefix) || strings.ContainsAny(prefix, "{}"):
		return "", errors.New("takes no patterns, and no placeholders but a schedule's {date} and {time}: each task of an array gets its own directory anyway")
	}
	_, _, err := urlinput.Parse(url)
	return url, err
}

// directory is a prefix in a bucket, with a client for it.
type directory struct {
	*Service
	namespace string
	url       string // ends with a slash
	prefix    string
	bucket    *s3.Bucket
}

// open makes no request. Its error is that of urlinput.Service.Connect.
func (s *Service) open(reader urlinput.Reader, access fsm.RemoteAccess, url string) (*directory, error) {
	name, prefix := urlinput.SplitS3(url)
	bucket, err := s.connect(reader, access, name)
	return &directory{s, reader.Namespace, url, prefix, bucket}, err
}

// forEach makes some requests side by side, within the namespace's share. After an error it starts no
// more, but lets the others finish, so that their outcome is known.
func (d *directory) forEach(ctx context.Context, count int, timeout time.Duration, request func(ctx context.Context, i int) error) error {
	group, unfailed := errgroup.WithContext(ctx)
	group.SetLimit(parallelRequests)
	for i := range count {
		group.Go(func() error {
			if err := unfailed.Err(); err != nil {
				return err
			}
			release, err := d.requests.Take(unfailed, share.Claim{Namespace: d.namespace}, share.MaxWait)
			if err != nil {
				return err
			}
			defer release()
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			return request(ctx, i)
		})
	}
	return group.Wait()
}

// errEnough ends a listing early.
var errEnough = errors.New("enough has been listed")

// list visits at most limit of the objects whose names have a prefix, and reports whether that was all.
func (d *directory) list(ctx context.Context, prefix string, limit int, each func(name, etag string)) (complete bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	err := d.inputs.Walk(ctx, d.namespace, d.bucket, d.prefix+prefix, func(info minio.ObjectInfo) error {
		each(strings.TrimPrefix(info.Key, d.prefix), strings.Trim(info.ETag, `"`))
		limit--
		if limit <= 0 {
			return errEnough
		}
		return nil
	})
	if errors.Is(err, errEnough) {
		return false, nil
	}
	return err == nil, err
}

// found is what a bucket has under a name.
type found struct {
	exists bool
	size   int64
	etag   string
	batch  string // the ID of the batch that wrote it, or "" if no task did
	task   fsm.TaskID
	owner  owner
	rows   string // see RowsFunc; release 0.10.0 wrote none
	kind   objectKind
	source string // of kindUnchangedInput; see sourceOf
}

// marker ties a batch's ID to an object's key, so that a user's copy of the object does not count as a task's.
func (d *directory) marker(batch, name string) string {
	sum := sha256.Sum256([]byte(d.url + name))
	return fmt.Sprintf("%s.%x", batch, sum[:8])
}

func (d *directory) lookUp(ctx context.Context, name string) (found, error) {
	info, err := d.bucket.Stat(ctx, d.prefix+name)
	if s3.StatusOf(err) == http.StatusNotFound || errors.Is(err, fs.ErrNotExist) {
		return found{}, nil
	}
	if err != nil {
		return found{}, err
	}
	marker := info.UserMetadata[markerField]
	batch, _, _ := strings.Cut(marker, ".")
	object := found{exists: true, size: info.Size, etag: strings.Trim(info.ETag, `"`)}
	if marker == d.marker(batch, name) {
		object.batch, object.owner = batch, parseOwner(info.UserMetadata[ownerField])
		object.rows, object.kind = info.UserMetadata[rowsField], objectKind(info.UserMetadata[kindField])
		object.source = info.UserMetadata[sourceField]
		object.task, _ = fsm.ParseTaskID(info.UserMetadata[taskField]) // it was written with the marker
	}
	return object, nil
}

// isRefusal reports whether a bucket has responded, and will respond alike until its key or its rights change.
func isRefusal(err error) bool { return isRefusalStatus(s3.StatusOf(err)) }

func isRefusalStatus(status int) bool {
	return status >= 300 && status < 500 && status != http.StatusTooManyRequests && status != http.StatusRequestTimeout
}

// explain describes a bucket's error for the users of a namespace.
func explain(err error, access fsm.RemoteAccess) string {
	switch {
	case s3.CodeOf(err) == minio.NoSuchBucket:
		return "the bucket does not exist"
	case s3.Advice(err) != "":
		return fmt.Sprintf("secret %q: %s", access.Secret, s3.Advice(err))
	case isRefusal(err):
		return fmt.Sprintf("the bucket refuses it with status %d (%.40q): check the key in secret %q, and its rights", s3.StatusOf(err), s3.CodeOf(err), access.Secret)
	}
	return fmt.Sprintf("%.200v", urlinput.WithoutURL(err))
}

type probe struct {
	namespace  lifetime.ID
	url        string
	keyVersion int64 // when it was created
}

// Probe proves that a submitter's namespace can write below a URL, without writing an object. It returns
// what that takes. Its error is one of the Pinner's policy, or has client.CodeInvalid unless a later try may succeed.
func (s *Service) Probe(ctx context.Context, pinner *urlinput.Pinner, url string) (fsm.RemoteAccess, error) {
	name, prefix := urlinput.SplitS3(url)
	bucket, access, err := openFor(pinner, name)
	if err != nil {
		return access, err
	}
	secret, _ := fsm.Secrets.Get(s.host.State, fsm.SecretKey(pinner.Namespace, access.Secret))
	asked := probe{lifetime.Of(s.host.State, pinner.Namespace), url, secret.Current().CreatedAt}
	if at, known := s.probed.Get(asked); known && time.Since(at) < recentProbeTime {
		return access, nil
	}
	d := &directory{s, pinner.Namespace, url, prefix, bucket}
	err = d.forEach(ctx, 1, probeTimeout, func(ctx context.Context, _ int) error { return d.tryRights(ctx) })
	switch {
	case err == nil:
		s.probed.Add(asked, time.Now())
		return access, nil
	case errors.As(err, new(*share.FullError)):
		return access, problem.Overloaded(err)
	case errors.Is(err, errUnreadable):
		return access, pipeline.Errorf(client.CodeInvalid, "the key in secret %q can write to %s, but not read there: allow that too, because the results are read with it", access.Secret, url)
	case isRefusal(err), urlinput.IsFinal(err), errors.Is(err, errAnonymous):
		return access, pipeline.Errorf(client.CodeInvalid, "cannot write to %s: %s; 'holdfast doctor bucket' tries each kind of request", url, explain(err, access))
	}
	return access, pipeline.Errorf(client.CodeSourceFailed, "cannot write to %s now: %s; try again later", url, explain(err, access))
}

// openFor is pinner.OpenBucket with an error for the API.
func openFor(pinner *urlinput.Pinner, name string) (*s3.Bucket, fsm.RemoteAccess, error) {
	bucket, access, err := pinner.OpenBucket(name)
	if err != nil && !errors.As(err, new(*problem.Error)) {
		err = pipeline.Errorf(client.CodeInvalid, "%v", err)
	}
	return bucket, access, err
}

var errAnonymous = errors.New("its secret is anonymous: store a key that may write")

var errUnreadable = errors.New("the key may not read")

// tryRights lists, begins an upload, sends a part, aborts it, and reads.
func (d *directory) tryRights(ctx context.Context) error {
	const name = ownPrefix + "probe"
	if d.bucket.Anonymous() {
		return errAnonymous
	}
	if _, err := d.list(ctx, name, 1, func(string, string) {}); err != nil {
		return err
	}
	upload, _, err := d.bucket.BeginUpload(ctx, d.prefix+name, "", nil)
	if err != nil {
		return err
	}
	_, partErr := d.bucket.TryPart(ctx, d.prefix+name, upload)
	aborting, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeAbortTimeout)
	defer cancel()
	abortErr := d.bucket.AbortUpload(aborting, d.prefix+name, upload)
	if !isRefusal(partErr) { // a worker waits an outage out
		partErr = nil
	}
	if err := cmp.Or(partErr, abortErr); err != nil {
		return err
	}
	return d.tryReading(ctx, name)
}

// tryReading looks up a name that has no object. Amazon S3 also refuses that to a key that may read,
// if it may list only some prefixes. So a refusal counts only if the key can list at the bucket's top.
func (d *directory) tryReading(ctx context.Context, name string) error {
	if _, err := d.bucket.Stat(ctx, d.prefix+name); s3.StatusOf(err) != http.StatusForbidden {
		return nil
	}
	top := *d
	top.prefix = ""
	_, err := top.list(ctx, name, 1, func(string, string) {})
	if isRefusal(err) {
		return nil
	}
	return cmp.Or(err, errUnreadable)
}
