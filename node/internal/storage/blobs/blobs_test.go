package blobs

import (
	"bytes"
	"encoding/hex"
	"os"
	"testing"
	"time"
)

// guards P11
func TestGoldenObject(t *testing.T) {
	want := bytes.Repeat([]byte("holdfast "), 1000)
	part := Part{Size: int64(len(want)), Key: mac([]byte("key"), "chunk", "default", "digest")}
	text, err := os.ReadFile("testdata/object-v1.hex")
	if err != nil {
		t.Fatal(err)
	}
	sealed, _ := hex.AppendDecode(nil, bytes.TrimSpace(text))
	if got, err := part.open(nil, bytes.NewReader(sealed)); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("opened %d bytes: %v", len(got), err)
	}
	if fresh, err := part.seal(want); err != nil || len(fresh) > len(want)/10 {
		t.Errorf("not compressed: %d bytes, %v", len(fresh), err)
	}
	for i := range sealed {
		sealed[i] ^= 1
		if _, err := part.open(nil, bytes.NewReader(sealed)); err == nil {
			t.Errorf("a change at byte %d went unnoticed", i)
		}
		sealed[i] ^= 1
	}
	part.Size--
	if _, err := part.open(nil, bytes.NewReader(sealed)); err == nil {
		t.Error("the object expanded beyond its recorded size")
	}
}

func TestCacheEvictsLeastRecentlyUsed(t *testing.T) {
	c := cache{directory: directory(t.TempDir())}
	c.add("used", make([]byte, 40), 100)
	c.add("idle", make([]byte, 40), 100)
	c.used("idle", time.Unix(1, 0))
	c.used("used", time.Unix(2, 0))
	c.add("new", make([]byte, 40), 100)
	c.add("huge", make([]byte, 101), 100)
	for name, want := range map[string]bool{"used": true, "new": true, "idle": false, "huge": false} {
		if c.has(name) != want {
			t.Errorf("%s is cached: %v", name, !want)
		}
	}
}
