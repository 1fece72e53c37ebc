package blobs

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/bucket/buckettest"
)

func TestAnotherBucketMustHaveTheChunks(t *testing.T) {
	s, other := newWithBucket(t), &buckettest.Bucket{Name: "other"}
	s.intercept.Store(new(func(w http.ResponseWriter, r *http.Request) bool {
		toOther := strings.HasPrefix(r.URL.Path, "/other")
		if toOther {
			other.ServeHTTP(w, r)
		}
		return toOther
	}))
	to := func(edit func(*S3Config)) fsm.ChangeSettings {
		config := s.config
		edit(&config)
		text, err := json.Marshal(config)
		s.ok(err)
		return fsm.ChangeSettings{Set: []fsm.Setting{{Name: s3Setting.Name, JSON: string(text)}}}
	}
	expect := func(what string, change fsm.ChangeSettings, want string) {
		t.Helper()
		if err := s.CheckBucketChange(t.Context(), change); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %s", what, err, want)
		}
	}
	const accepted = "<nil>"
	move := to(func(c *S3Config) { c.Bucket = "other" })
	unset := fsm.ChangeSettings{Set: []fsm.Setting{{Name: s3Setting.Name}}}
	expect("without chunks", move, accepted)
	expect("no bucket without chunks", unset, accepted)

	var keys []string
	for _, data := range []string{"first", "second"} {
		chunk := blob.ChunkOf([]byte(data))
		s.ok(s.putChunk(t.Context(), team, chunk.Digest, []byte(data), s.proposeBlob))
		keys = append(keys, s.keyOf(chunk))
	}
	expect("an empty bucket", move, "lacks 2 chunk(s)")
	expect("no bucket", unset, "could no longer be read")
	expect("a rollback to none", fsm.ChangeSettings{Replace: true}, "could no longer be read")
	expect("a mistyped bucket", to(func(c *S3Config) { c.Bucket = "typo" }), "cannot tell")
	expect("other credentials", to(func(c *S3Config) { c.Secret = "system.unset" }), accepted)
	expect("another setting", fsm.ChangeSettings{Set: []fsm.Setting{{Name: directSetting.Name, JSON: "true"}}}, accepted)

	for i, want := range []string{"lacks 1 chunk(s)", accepted} {
		object, _ := s.inBucket.Get(keys[i])
		other.Put(keys[i], object)
		expect("after a copy", move, want)
	}
}
