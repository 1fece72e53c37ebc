package blobs

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/internal/units"
	"holdfast/node/internal/framework/pipeline"
)

const acceptLossAdvice = "or give them up with --accept-data-loss (accept_data_loss) on 'holdfast settings set' or 'unset'"

// CheckBucketChange refuses a valid change of the settings after which storage.s3 would not have all chunks that are in a bucket.
func (s *Store) CheckBucketChange(ctx context.Context, change fsm.ChangeSettings) error {
	var next S3Config
	at := slices.IndexFunc(change.Set, func(row fsm.Setting) bool { return row.Name == s3Setting.Name })
	switch {
	case at < 0 && !change.Replace:
		return nil
	case at >= 0 && change.Set[at].JSON != "":
		if err := json.Unmarshal([]byte(change.Set[at].JSON), &next); err != nil {
			return err
		}
	}
	if err := s.host.Barrier(ctx); err != nil {
		return err
	}
	view := s.host.State.View()
	current := s3Setting.Get(view)
	inherited, _ := s3Setting.Inherited(view)
	takesOver := current.URL == "" && next.isSameBucket(inherited) // the restore has dealt with what is missing
	if next.isSameBucket(current) || takesOver {
		return nil
	}
	missing := map[string]int64{} // sizes by key; borrowed chunks are read from the original's bucket
	for b := range fsm.Blobs.Scan(view, "", "") {
		if b.S3Dir == s.host.ClusterID {
			missing[s3Key(b)] = b.Size
		}
	}
	if len(missing) == 0 {
		return nil
	}
	if next.URL == "" {
		return pipeline.Errorf(client.CodeConflict, "storage.s3: stored files have %s in the bucket, and could no longer be read: keep the setting, %s", describeChunks(missing), acceptLossAdvice)
	}
	dir := s3Key(fsm.Blob{S3Dir: s.host.ClusterID})
	err := s.listOther(ctx, next, dir, func(key string, _ time.Time) { delete(missing, key) })
	switch {
	case err != nil:
		return pipeline.Errorf(client.CodeConflict, "storage.s3: cannot tell whether the new bucket has the stored files (%v): correct the value, %s", err, acceptLossAdvice)
	case len(missing) > 0:
		return pipeline.Errorf(client.CodeConflict, "storage.s3: the new bucket lacks %s of stored files: copy the objects under %s there while no work runs, %s", describeChunks(missing), dir, acceptLossAdvice)
	}
	return nil
}

func (c S3Config) isSameBucket(other S3Config) bool {
	return strings.TrimRight(c.URL, "/") == strings.TrimRight(other.URL, "/") && c.Bucket == other.Bucket
}

// listOther lists a bucket that is not in use.
func (s *Store) listOther(ctx context.Context, setting S3Config, prefix string, each func(key string, written time.Time)) error {
	config, err := setting.Resolve(s.host)
	if err != nil {
		return err
	}
	other, err := s3.Open(config)
	if err != nil {
		return err
	}
	defer other.Close()
	return other.List(ctx, prefix, each)
}

func describeChunks(sizes map[string]int64) string {
	var bytes int64
	for _, size := range sizes {
		bytes += size
	}
	return fmt.Sprintf("%d chunk(s) (%s)", len(sizes), units.FormatSize(bytes))
}
