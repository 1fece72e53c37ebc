package client

import (
	"errors"
	"fmt"
	"strings"

	"holdfast/internal/lazyregexp"
)

// CodeSourceFailed means that the host of an input's URL could not be reached, or failed.
const CodeSourceFailed = "source_failed"

// ReasonLookingUp is the Problem.Reason of CodeSourceFailed while a submission's URLs take longer than
// one request. Repeating it with the same IdempotencyKey goes on from there, as a Client does by itself.
const ReasonLookingUp = "looking_up"

// IsLookingUp reports whether err is a problem with ReasonLookingUp.
func IsLookingUp(err error) bool {
	p, ok := errors.AsType[*Problem](err)
	return ok && p.Reason == ReasonLookingUp
}

// InstanceRoleValue is the value of a bucket's secret that stands for the servers' own role. Only an admin may set it.
const InstanceRoleValue = "instance-role"

var urlScheme = lazyregexp.New(`^[A-Za-z][A-Za-z0-9+.-]+://`) // one letter would be a drive

// IsURL reports whether an input's path is a URL, of any scheme.
func IsURL(path string) bool { return urlScheme.MatchString(path) }

// ParseInputURL splits URL[:NAME] at the last colon after the URL's host. A URL that has such a
// colon itself needs a name, or a final colon. #sha256=DIGEST may follow the URL or the name.
//
// It is an error if NAME looks like the rest of the URL, as in ?region=chr1:1000-2000, unless the
// URL visibly ends before it, as in URL#:NAME. The results then have the split at that colon.
func ParseInputURL(word string) (url, name string, _ error) {
	const digestMark = "#sha256="
	scheme, rest, _ := strings.Cut(word, "://")
	_, path, _ := strings.Cut(rest, "/")
	if !strings.Contains(path, ":") {
		return word, "", nil
	}
	colon := strings.LastIndexByte(word, ':')
	url, name = word[:colon], word[colon+1:]
	checksum := ""
	if at := strings.Index(name, digestMark); at >= 0 {
		name, checksum = name[:at], name[at:]
	}
	address, fragment, hasFragment := strings.Cut(url, "#")
	endsInChecksum := strings.HasPrefix("#"+fragment, digestMark) && !strings.Contains(fragment, ":")
	switch {
	case checksum != "" && strings.Contains(url, digestMark):
		return url, name, errors.New("it has two checksums")
	case name == "", scheme == "s3", endsInChecksum: // a key may have ? and #, which mean nothing there
	case hasFragment && fragment == "":
		url = address
	case continuesURL(url, name):
		return url + checksum, name, fmt.Errorf("%.80q may be part of the URL, or a name: if it is part of the URL, add a final colon; to name the file, write URL#:NAME", ":"+name)
	}
	return url + checksum, name, nil
}

var (
	restOfPath     = lazyregexp.New(`^/|\?|#.*=`)
	restOfQuery    = lazyregexp.New(`^[-+.,0-9]+Z?$|&.*=`) // a position, a range, a time, or further parameters
	endsInHashName = lazyregexp.New(`(?i)#(md5|sha-?\d+)$`)
)

// continuesURL reports whether the text after a colon is more likely a part of the URL than a file's name.
func continuesURL(url, rest string) bool {
	afterPath := strings.ContainsAny(url, "?#")
	return restOfPath.MatchString(rest) || afterPath && restOfQuery.MatchString(rest) || endsInHashName.MatchString(url)
}
