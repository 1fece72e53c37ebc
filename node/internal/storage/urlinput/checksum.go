package urlinput

import (
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"strings"

	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
)

// checksum is what a downloaded file must match.
type checksum struct {
	hash.Hash
	kind, want string
}

var hashes = map[string]func() hash.Hash{
	"MD5": md5.New, "SHA-1": sha1.New, "SHA-224": sha256.New224, "SHA-256": sha256.New, "SHA-384": sha512.New384, "SHA-512": sha512.New,
}

var checksumFragment = lazyregexp.New(`(?i)^(?:md5|sha-?(\d+))[=:]([0-9a-f]+)(?:&|$)`)

// checksumOf returns nil for a Remote without one. A checksum other than Remote.SHA256 stays in the
// fragment of a web address. It is verified, but does not identify the content.
func checksumOf(r *fsm.Remote) (*checksum, error) {
	if r.SHA256 != "" {
		return &checksum{sha256.New(), "SHA-256", r.SHA256}, nil
	}
	_, fragment, _ := strings.Cut(r.URL, "#")
	if IsS3(r) || !HasChecksum("#"+fragment) {
		return nil, nil
	}
	match := checksumFragment().FindStringSubmatch(fragment)
	if match == nil {
		return nil, errChecksum
	}
	kind := "MD5"
	if match[1] != "" {
		kind = "SHA-" + match[1]
	}
	newHash, known := hashes[kind]
	if !known || len(match[2]) != hex.EncodedLen(newHash().Size()) {
		return nil, errChecksum
	}
	return &checksum{newHash(), kind, strings.ToLower(match[2])}, nil
}

var errChecksum = errors.New("its checksum cannot be verified: write #sha256=, #sha512=, #sha1= or #md5=, and the whole digest in hex")

// check compares what has been written.
func (c *checksum) check() error {
	if got := hex.EncodeToString(c.Sum(nil)); got != c.want {
		return fmt.Errorf("its %s is %s, not %s", c.kind, got, c.want)
	}
	return nil
}
