package buckettest

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file verifies Signature Version 4 as Amazon S3 documents it. It shares no code with the
// library that signs, so that it can notice that library's mistakes.

const (
	algorithm       = "AWS4-HMAC-SHA256"
	unsignedPayload = "UNSIGNED-PAYLOAD"
	maxClockSkew    = 15 * time.Minute
	maxLinkLife     = 7 * 24 * time.Hour
)

// signature is what a request says of its own, in a header or in its query.
type signature struct {
	scope                []string // date, region, service and terminator
	headers              []string
	value, date, payload string
	life                 time.Duration
}

func signatureOf(r *http.Request) signature {
	query := r.URL.Query()
	field := func(name string) string { return query.Get("X-Amz-" + name) }
	seconds, _ := strconv.Atoi(field("Expires")) // without it, the link has expired
	s := signature{date: field("Date"), payload: unsignedPayload, life: time.Duration(seconds) * time.Second}
	if fields, inHeader := strings.CutPrefix(r.Header.Get("Authorization"), algorithm); inHeader {
		s = signature{date: r.Header.Get("X-Amz-Date"), payload: r.Header.Get("X-Amz-Content-Sha256"), life: maxClockSkew}
		field = func(name string) string {
			_, rest, _ := strings.Cut(fields, name+"=")
			value, _, _ := strings.Cut(rest, ",")
			return value
		}
	}
	s.scope = strings.Split(field("Credential"), "/")[1:]
	s.headers = strings.Split(field("SignedHeaders"), ";")
	s.value = field("Signature")
	return s
}

// unsignedHeader names one that must be signed and is not, or returns "".
func (s signature) unsignedHeader(r *http.Request) string {
	for _, name := range append(slices.Sorted(maps.Keys(r.Header)), "host") {
		name = strings.ToLower(name)
		required := name == "host" || name == "content-md5" || strings.HasPrefix(name, "x-amz-")
		if required && !slices.Contains(s.headers, name) {
			return name
		}
	}
	return ""
}

func (s signature) inTime() bool {
	signed, err := time.Parse("20060102T150405Z", s.date)
	age := time.Since(signed)
	return err == nil && -maxClockSkew < age && age < s.life && s.life <= maxLinkLife
}

func (s signature) canonicalRequest(r *http.Request) string {
	query := r.URL.Query()
	query.Del("X-Amz-Signature")
	escapedPath := strings.NewReplacer("+", "%20", "%2F", "/").Replace(url.QueryEscape(r.URL.Path))
	lines := []string{r.Method, escapedPath, strings.ReplaceAll(query.Encode(), "+", "%20")}
	for _, name := range s.headers {
		value := strings.Join(r.Header.Values(name), ",")
		if name == "host" {
			value = r.Host
		}
		lines = append(lines, name+":"+strings.Join(strings.Fields(value), " "))
	}
	return strings.Join(append(lines, "", strings.Join(s.headers, ";"), s.payload), "\n")
}

func (s signature) matches(r *http.Request, secretKey string) bool {
	toSign := fmt.Sprintf("%s\n%s\n%s\n%x", algorithm, s.date, strings.Join(s.scope, "/"), sha256.Sum256([]byte(s.canonicalRequest(r))))
	key := []byte("AWS4" + secretKey)
	for _, text := range append(slices.Clone(s.scope), toSign) {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(text))
		key = mac.Sum(nil)
	}
	return hex.EncodeToString(key) == s.value
}

// coversBody leaves the body readable. It does not verify the signatures of a streamed body's chunks.
func (s signature) coversBody(r *http.Request) bool {
	if s.payload == unsignedPayload || strings.HasPrefix(s.payload, "STREAMING-") {
		return true
	}
	body, _ := io.ReadAll(r.Body) // a part of it has another digest
	r.Body = io.NopCloser(bytes.NewReader(body))
	return fmt.Sprintf("%x", sha256.Sum256(body)) == s.payload
}

// checkSignature returns the response to a request that Amazon S3 would refuse, or nil.
func (b *Bucket) checkSignature(r *http.Request) http.HandlerFunc {
	s := signatureOf(r)
	unsigned := s.unsignedHeader(r)
	switch {
	case s.value != "" && unsigned != "" && (b.Strict || b.SecretKey != ""):
		return refuseWith(http.StatusForbidden, "AccessDenied", "<HeadersNotSigned>"+unsigned+"</HeadersNotSigned>")
	case b.SecretKey == "":
		return nil
	case len(s.scope) != 4 || !s.inTime():
		return Refuse(http.StatusForbidden, "AccessDenied")
	case b.Region != "" && s.scope[1] != b.Region:
		return func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("X-Amz-Bucket-Region", b.Region)
			Refuse(http.StatusMovedPermanently, "PermanentRedirect")(w, r)
		}
	case !s.matches(r, b.SecretKey):
		return Refuse(http.StatusForbidden, "SignatureDoesNotMatch")
	case !s.coversBody(r):
		return Refuse(http.StatusBadRequest, "XAmzContentSHA256Mismatch")
	}
	return nil
}

// checkEncryption is checkSignature for the header that only a request which creates an object may have.
func (b *Bucket) checkEncryption(r *http.Request) http.HandlerFunc {
	asked := r.Header.Get("X-Amz-Server-Side-Encryption")
	creates := IsBeginning(r) || r.Method == http.MethodPut && !IsPart(r)
	switch {
	case !creates && asked != "":
		return Refuse(http.StatusBadRequest, "InvalidArgument")
	case creates && b.Encryption != "" && asked != b.Encryption:
		return Refuse(http.StatusForbidden, "AccessDenied")
	}
	return nil
}

// refusal returns nil for a request that may be served.
func (b *Bucket) refusal(r *http.Request) http.HandlerFunc {
	if refuse := b.checkSignature(r); refuse != nil {
		return refuse
	}
	return b.checkEncryption(r)
}
