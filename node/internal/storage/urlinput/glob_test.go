package urlinput

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"holdfast/fsm"
	"holdfast/internal/bucket/buckettest"
)

func (r *rig) serveKeys(keys ...string) *site {
	store := &buckettest.Bucket{Name: "lab", SecretKey: "secret"}
	for _, key := range keys {
		store.Put(key, text)
	}
	return r.serveBucket(labKey, store.ServeHTTP)
}

// expand returns the keys that a pattern matches.
func (r *rig) expand(pattern string) (string, error) {
	urls, err := r.pinner().Expand(r.t.Context(), "s3://lab/"+pattern)
	return strings.ReplaceAll(strings.Join(urls, " "), "s3://lab/", ""), err
}

func TestPatterns(t *testing.T) {
	r := newRig(t)
	r.serveKeys("r/", "r/a_1.fq", "r/a_2.fq", "r/a_3.fq", "r/empty/", "r/s1/x.fq", "r/s1/out/y.fq", "r/s2/x.fq", "r/s2/z.txt", "r/t/x.fq", "r/{a,b}.txt", "rr/x.fq", "top.fq")
	for pattern, want := range map[string]string{
		"*.fq":                  "top.fq",
		"r/*.fq":                "r/a_1.fq r/a_2.fq r/a_3.fq",
		"r/*_{1,2}.fq":          "r/a_1.fq r/a_2.fq",
		"r/{a_{1,3},t/x}.fq":    "r/a_1.fq r/a_3.fq r/t/x.fq",
		"r/{*,a*}_1.fq":         "r/a_1.fq",
		`r/\{a,b\}*`:            "r/{a,b}.txt",
		"r/s?/x.fq":             "r/s1/x.fq r/s2/x.fq",
		"r/[st]*/*.fq":          "r/s1/x.fq r/s2/x.fq r/t/x.fq",
		"r/s[12]/*.txt":         "r/s2/z.txt",
		"*/*/out/*":             "r/s1/out/y.fq",
		"r/s*/**/*.fq":          "r/s1/out/y.fq r/s1/x.fq r/s2/x.fq",
		"r/s2/":                 "r/s2/x.fq r/s2/z.txt",
		"r/*/":                  "r/s1/ r/s2/ r/t/",
		"*/":                    "r/ rr/",
		"r/t/*.{fq,fastq}":      "r/t/x.fq",
		"r/{s1,t}/*.{fq,fastq}": "r/s1/x.fq r/t/x.fq",
		"r/{s1,t}/":             "r/s1/ r/t/",
		"r/*/out/":              "r/s1/out/",
		"**/out/":               "r/s1/out/",
		"r/{s1/,a_1.fq}":        "r/a_1.fq r/s1/",
	} {
		if got, err := r.expand(pattern); got != want || err != nil {
			t.Errorf("%s matches %q, want %q: %v", pattern, got, want, err)
		}
	}
	for pattern, want := range map[string]string{
		"r/a_1.fq": "want an s3:// URL with *", "r/e*/": "no object matches", "r/*.bam": "no object matches", "r/**/": "use */",
		"r/{s1,typo}/x.fq": `"r/typo/x.fq"`, "r/{s1,typo}/*.fq": `"r/typo/*.fq"`, "r/{s1,empty}/": `"r/empty/"`,
		"r/{a_1.fq,a_1}": `"r/a_1"`, "r/{a_1.fq,a_1/}": `"r/a_1/"`,
		"r/[*": "pattern", "r/{..,a}/*": "cannot be a file's path", strings.Repeat("{a,b}", 7): "more than 64 patterns",
	} {
		_, err := r.expand(pattern)
		r.wantError(err, want)
	}
}

func TestMatchedDirectoryIsAPinnedPrefix(t *testing.T) {
	r := newRig(t)
	r.serveKeys("runs/a/1", "runs/a/d/2", "runs/b/1")
	p := r.pinner()
	urls, err := p.Expand(t.Context(), "s3://lab/runs/*/")
	r.must(err)
	pinned, listing, err := p.Pin(&fsm.Remote{URL: urls[0]})
	if err != nil || !IsPrefix(pinned) || pinned.Size != 2*int64(len(text)) || listing == "" {
		t.Errorf("%+v with the listing %q: %v", pinned, listing, err)
	}
}

func TestPatternDoesNotListUnrelatedKeys(t *testing.T) {
	keys := []string{"run/a_1.fq", "run/a_2.fq", "run/lanes/1/a.fq"}
	for i := range 5 * buckettest.KeysPerPage {
		keys = append(keys, fmt.Sprintf("run/work/%d/%d", i%5, i))
	}
	r := newRig(t)
	bucket := r.serveKeys(keys...)
	for pattern, want := range map[string]int{"run/*.fq": 1, "run/*_{1,2}.fq": 1, "run/l*/*/*.fq": 3} {
		got, err := r.expand(pattern)
		if requests := bucket.take(); len(requests) != want || err != nil {
			t.Errorf("%s matches %s after %d requests: %v", pattern, got, len(requests), err)
		}
	}
}

func TestManyDirectoriesAreListedAtOnce(t *testing.T) {
	var keys []string
	for i := range maxDirectoriesInLevel + 1 {
		keys = append(keys, fmt.Sprintf("runs/%03d/a.fq", i))
	}
	r := newRig(t)
	bucket := r.serveKeys(append(keys, "runs/000/deeper/b.fq")...)
	got, err := r.expand("runs/*/*.fq")
	if requests := bucket.take(); got != strings.Join(keys, " ") || len(requests) != 2 || !slices.ContainsFunc(requests, isDeep) {
		t.Errorf("%d matches after %d requests: %v", len(strings.Fields(got)), len(requests), err)
	}
}

func isDeep(listing *http.Request) bool { return listing.URL.Query().Get("delimiter") == "" }

func FuzzPatterns(f *testing.F) {
	for _, pattern := range []string{"a/{b,{c,d}}/*", `\{a,b}*`, "*/**/x/", "{,}", "[a/b]/*"} {
		f.Add(pattern, "a/b/")
	}
	f.Fuzz(func(t *testing.T, pattern, key string) {
		first, err := firstLevel("lab", pattern)
		if err != nil {
			return
		}
		for prefix, s := range first {
			depth := strings.Count(prefix, "/")
			for _, p := range s.patterns {
				if !s.deep && depth+1 < len(p.elements) && p.leads[depth] == nil {
					t.Errorf("%q cannot go on below %q", pattern, prefix)
				}
				if match := p.match(key); !strings.HasPrefix(key, match) {
					t.Errorf("%q finds %q in %q", pattern, match, key)
				}
			}
		}
	})
}

func TestWildcardsSkipManifests(t *testing.T) {
	r := newRig(t)
	store := &buckettest.Bucket{Name: "lab"}
	store.Put("out/a.jsonl", nil)
	store.Put("out/"+ManifestName, nil)
	r.serveBucket(labKey, store.ServeHTTP)
	for pattern, want := range map[string]string{"out/*": "a.jsonl", "out/": "a.jsonl", "**/*.jsonl": "a.jsonl", "*/" + ManifestName: ManifestName} {
		if urls, err := r.pinner().Expand(t.Context(), "s3://lab/"+pattern); !slices.Equal(urls, []string{"s3://lab/out/" + want}) {
			t.Errorf("%s matches %q: %v", pattern, urls, err)
		}
	}
}
