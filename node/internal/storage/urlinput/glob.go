package urlinput

import (
	"context"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"holdfast/client/blob"
	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/lib/share"
)

const (
	wildcards = `*?[\`

	maxAlternatives = 64
	// Beyond these, all keys below a directory are listed at once, which takes a request for each
	// 1,000 keys instead of one for each directory.
	maxWildLevels, maxDirectoriesInLevel = 8, 500

	parallelListings = 4
)

// alternatives finds the first innermost pair of braces with a comma, unless a backslash precedes it.
var alternatives = lazyregexp.New(`(?:^|[^\\])\{([^{}]*,[^{}]*)\}`)

// expandBraces returns a text for each choice among its alternatives, as a shell does for {a,b}.
func expandBraces(text string) ([]string, error) {
	var done []string
	for todo := []string{text}; len(todo) > 0; {
		text, todo = todo[0], todo[1:]
		at := alternatives().FindStringSubmatchIndex(text)
		if at == nil {
			done = append(done, text)
			continue
		}
		for choice := range strings.SplitSeq(text[at[2]:at[3]], ",") {
			chosen := text[:at[2]-1] + choice + text[at[3]+1:]
			if !slices.Contains(todo, chosen) && !slices.Contains(done, chosen) {
				todo = append(todo, chosen)
			}
			if len(done)+len(todo) > maxAlternatives {
				return nil, refuse("its braces give more than %d patterns: use * or [...]", maxAlternatives)
			}
		}
	}
	return done, nil
}

// matcher returns a function that matches whole keys. Only ** stands for several directories.
func matcher(pattern string) (func(key string) bool, error) {
	within, err := blob.Matcher(pattern) // it also matches what is below a match
	anyDepth := strings.Contains(pattern, "**")
	return func(key string) bool {
		return (anyDepth || strings.Count(key, "/") == strings.Count(pattern, "/")) && within(key)
	}, err
}

// directoryMatcher is matcher for directories. They and the pattern end with a slash.
func directoryMatcher(pattern string) (func(dir string) bool, error) {
	matches, err := matcher(pattern + "*")
	return func(dir string) bool { return matches(dir + "x") }, err
}

// pattern is one without braces.
type pattern struct {
	elements    []string
	directories bool // it ends with a slash
	matches     func(name string) bool
	// leads has, by depth, what matches the directories in which the search goes on. From a
	// depth with a wildcard that it lacks, everything is listed.
	leads map[int]func(dir string) bool
}

func compile(text string) (*pattern, error) {
	p := &pattern{elements: strings.Split(strings.TrimSuffix(text, "/"), "/"), directories: strings.HasSuffix(text, "/"), leads: map[int]func(string) bool{}}
	var err error
	switch {
	case strings.HasSuffix(text, "**/"):
		return nil, refuse("**/ would match directories inside each other: use */ for one level, or ** for all objects")
	case p.directories:
		p.matches, err = directoryMatcher(text)
	default:
		p.matches, err = matcher(text)
	}
	for depth, element := range p.elements {
		if err != nil || strings.Contains(element, "**") || len(p.leads) == maxWildLevels {
			break
		}
		if strings.ContainsAny(element, wildcards) {
			p.leads[depth], err = directoryMatcher(strings.Join(p.elements[:depth+1], "/") + "/")
		}
	}
	if err != nil {
		return nil, refusal{err}
	}
	return p, nil
}

// match returns the object or the directory that a listing's entry shows to match, or "".
func (p *pattern) match(key string) string {
	if !p.directories {
		if strings.HasSuffix(key, "/") || p.hides(key) || !p.matches(key) {
			return ""
		}
		return key
	}
	for i := range len(key) {
		if key[i] == '/' && p.matches(key[:i+1]) {
			return key[:i+1]
		}
	}
	return ""
}

// ManifestName is that of the object which lists a task's outputs in a bucket.
const ManifestName = ".holdfast-manifest.jsonl"

// hides reports whether a key is a manifest that the pattern does not ask for by its leading dot.
func (p *pattern) hides(key string) bool {
	asked := len(p.elements) > 0 && strings.HasPrefix(p.elements[len(p.elements)-1], ".")
	return path.Base(key) == ManifestName && !asked
}

// search is one listing, for the patterns whose next wildcard follows the same prefix.
type search struct {
	patterns []*pattern
	deep     bool // it also lists all that is below directories
}

// level has searches by their prefixes.
type level map[string]*search

// add plans to search a directory that a pattern's first elements have matched.
func (l level) add(p *pattern, dir string) {
	rest := strings.Join(p.elements[strings.Count(dir, "/"):], "/")
	end := strings.IndexAny(rest, wildcards)
	isLiteral := end < 0
	if isLiteral {
		end = len(rest)
	}
	prefix := dir + rest[:end]
	if l[prefix] == nil {
		l[prefix] = new(search)
	}
	s := l[prefix]
	if !slices.Contains(s.patterns, p) {
		s.patterns = append(s.patterns, p)
	}
	s.deep = s.deep || !isLiteral && p.leads[strings.Count(prefix, "/")] == nil
}

// firstLevel returns the searches with which an s3:// pattern's key begins.
func firstLevel(bucket, key string) (level, error) {
	texts, err := expandBraces(key)
	if err != nil {
		return nil, err
	}
	first := level{}
	for _, text := range texts {
		r, _, err := Parse(s3Scheme + bucket + "/" + withoutEscapes(text))
		if err != nil {
			return nil, refusal{err}
		}
		isPlain := text == key && !blob.IsPattern(key)
		switch {
		case r.SHA256 != "" || isPlain && !IsPrefix(r):
			return nil, errNoPattern
		case isPlain:
			everything := &pattern{matches: func(string) bool { return true }}
			return level{key: {patterns: []*pattern{everything}, deep: true}}, nil
		}
		p, err := compile(text)
		if err != nil {
			return nil, err
		}
		first.add(p, "")
	}
	return first, nil
}

// withoutEscapes keeps a pattern's backslashes from being checked as those of a key. A listing's
// prefix ends before the first of them, and each match is checked.
func withoutEscapes(text string) string {
	if !blob.IsPattern(text) {
		return text
	}
	return strings.ReplaceAll(text, `\`, "_")
}

var errNoPattern = refuse("want an s3:// URL with *, ? or {A,B}, or one that ends with /")

// glob lists a bucket level by level, and enters only the directories that can have a match.
type glob struct {
	*Pinner
	bucket *s3.Bucket

	mu      sync.Mutex
	found   listing
	matched map[string]bool
	next    level
}

func (g *glob) run(ctx context.Context, current level) error {
	for len(current) > 0 {
		g.next = level{}
		if err := g.listAll(ctx, current); err != nil {
			return err
		}
		if len(g.next) <= maxDirectoriesInLevel {
			current = g.next
			continue
		}
		for _, s := range current {
			s.deep = true
		}
	}
	return nil
}

func (g *glob) listAll(ctx context.Context, searches level) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelListings)
	for _, prefix := range slices.Sorted(maps.Keys(searches)) {
		group.Go(func() error { return g.list(ctx, prefix, searches[prefix]) })
	}
	return group.Wait()
}

func (g *glob) list(ctx context.Context, prefix string, s *search) error {
	if err := permitKeys(g.ReadRule, g.bucket.Name, prefix, s.deep); err != nil {
		return err
	}
	release, err := g.lookups.Take(ctx, share.Claim{Namespace: g.Namespace, Amount: listingCost}, lookupTimeout)
	if err != nil {
		return err
	}
	defer release()
	pages := g.listings.NewAccount(g.Namespace)
	defer pages.Close()
	walk := g.bucket.WalkLevel
	if s.deep {
		walk = g.bucket.Walk
	}
	depth := strings.Count(prefix, "/")
	return walk(withPageMeter(ctx, pages), prefix, func(entry minio.ObjectInfo) error {
		isSubdirectory := !s.deep && strings.HasSuffix(entry.Key, "/") && strings.Count(entry.Key, "/") == depth+1
		for _, p := range s.patterns {
			if err := g.record(p.match(entry.Key), entry, prefix); err != nil {
				return err
			}
			if isSubdirectory && depth+1 < len(p.elements) && p.leads[depth](entry.Key) {
				g.enter(p, entry.Key)
			}
		}
		return nil
	})
}

// record adds a result of pattern.match.
func (g *glob) record(name string, entry minio.ObjectInfo, prefix string) error {
	if name == "" {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.matched[name] {
		return nil
	}
	g.matched[name] = true
	if strings.HasSuffix(name, "/") {
		return g.found.add(object{Name: name})
	}
	return g.found.addEntry(entry, prefix)
}

func (g *glob) enter(p *pattern, dir string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.next) <= maxDirectoriesInLevel && len(dir) <= maxURLBytes {
		g.next.add(p, dir)
	}
}

// Expand looks up what an s3:// pattern matches, and returns the URLs in order. Those are directories
// if a pattern ends with a slash. A prefix without wildcards stands for all objects below it.
func (p *Pinner) Expand(ctx context.Context, pattern string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	urls, err := p.expand(ctx, pattern)
	return urls, explain(&fsm.Remote{URL: pattern}, err)
}

func (p *Pinner) expand(ctx context.Context, pattern string) ([]string, error) {
	if !strings.HasPrefix(pattern, s3Scheme) || len(pattern) > maxURLBytes {
		return nil, errNoPattern
	}
	bucket, key := splitS3(pattern)
	first, err := firstLevel(bucket, key)
	if err != nil {
		return nil, err
	}
	c, access, err := p.openBucket(bucket)
	if err != nil {
		return nil, err
	}
	g := &glob{Pinner: p, bucket: c, matched: map[string]bool{}}
	g.found.reserve = func(o object) error {
		// The request keeps them. It has each name twice: as it is here, and in a URL.
		return share.AccountOf(ctx).Reserve(ctx, int64(2*len(o.Name)+len(o.Version)+expandedObjectBytes))
	}
	if err := g.run(ctx, first); err != nil {
		return nil, bucketError(err, access)
	}
	urls, err := p.pinMatches(ctx, bucket, access, g.found.objects)
	if err != nil {
		return nil, err
	}
	if err := requireAlternatives(bucket, key, urls); err != nil {
		return nil, err
	}
	return urls, nil
}

// requireAlternatives refuses braces that spell out an object or a directory in which the sorted
// URLs have no match, as in {a,typo}/*.fq. Those beside or after a wildcard, as in *.{fq,fastq}, need none.
func requireAlternatives(bucket, key string, urls []string) error {
	texts, err := expandBraces(key)
	if err != nil || len(texts) == 1 {
		return err
	}
	root := s3Scheme + bucket + "/"
	for _, text := range texts {
		literal := root + text
		if wild := strings.IndexAny(text, wildcards); wild >= 0 {
			literal = root + text[:strings.LastIndexByte(text[:wild], '/')+1]
		}
		at, found := slices.BinarySearch(urls, literal)
		foundBelow := strings.HasSuffix(literal, "/") && at < len(urls) && strings.HasPrefix(urls[at], literal)
		if !found && !foundBelow {
			return refuse("no object matches its alternative %.200q: correct that, or leave it out", text)
		}
	}
	return nil
}

// pinMatches leaves out the directories that have nothing but a marker.
func (p *Pinner) pinMatches(ctx context.Context, bucket string, access fsm.RemoteAccess, matches []object) ([]string, error) {
	var urls []string
	var directories []*fsm.Remote
	accesses := []fsm.RemoteAccess{access}
	for _, o := range matches {
		url := s3Scheme + bucket + "/" + o.Name
		urls = append(urls, url)
		if strings.HasSuffix(url, "/") {
			directories = append(directories, &fsm.Remote{URL: url})
		} else {
			p.remember(pin{Remote: fsm.Remote{URL: url, Version: o.Version, Size: o.Size, Ranges: true, Access: accesses}})
		}
	}
	if len(directories) > MaxLookups {
		return nil, refuse("it matches more than %d directories: split the array", MaxLookups)
	}
	if err := (&lookupRun{Pinner: p, skipEmpty: true}).run(ctx, directories); err != nil {
		return nil, err
	}
	urls = slices.DeleteFunc(urls, func(url string) bool { return !p.Has(url) })
	if len(urls) == 0 {
		return nil, errNoObjects
	}
	slices.Sort(urls)
	return urls, nil
}
