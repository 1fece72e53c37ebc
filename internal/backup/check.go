package backup

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"holdfast/client"
)

const (
	defaultVerifyInterval = 7 * 24 * time.Hour
	// minVerifyBytes takes about a second, and lets each backup verify all of a small location.
	minVerifyBytes = 32 << 20
)

// checkState is what a backup leaves in its index for the next one of its series.
type checkState struct {
	CheckedTo  string   `json:"checked_to,omitempty"` // the last file of its share
	Unrepaired []string `json:"unrepaired,omitempty"` // damaged files whose content the cluster lacked
}

// checker decides which of the chunks that a backup reuses it reads first:
//
//   - a share, in the order of their file names, from where the previous backup stopped;
//   - those that were written or changed since the previous backup, or that it could not repair;
//   - all, if there is no previous backup or once one is damaged.
//
// Its methods take the names of files, and are safe for concurrent use after chooseShare.
type checker struct {
	previous checkState
	since    time.Time       // when the previous backup was written, by the location's clock
	expected map[string]bool // files that the previous backup had
	fraction float64         // of the content, for the share
	share    map[string]bool
	next     string // for CheckedTo

	mu       sync.Mutex
	all      bool
	intact   map[string]bool // read or written by this backup
	damaged  map[string]bool // and not replaced yet
	repaired int
}

// newChecker continues from the newest of names that is in the series.
func (r *Repository) newChecker(ctx context.Context, names []string, now time.Time, opt Options) (*checker, error) {
	c := &checker{all: true, expected: map[string]bool{}, intact: map[string]bool{}, damaged: map[string]bool{}}
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		at, series, _ := ParseName(name)
		return series != opt.Series || at.After(now)
	})
	if len(names) == 0 {
		return c, nil
	}
	name := names[len(names)-1]
	previous, err := r.readIndex(ctx, name, func(chunk client.StoredChunk) { c.expected[r.chunkFile(chunk)] = true })
	if unusable(err) {
		clear(c.expected)
		return c, nil
	}
	if err != nil {
		return nil, err
	}
	if previous.Missing > 0 {
		clear(c.expected) // its index does not say which it lacked
	}
	written, err := r.loc.list(ctx, "backups")
	if err != nil {
		return nil, err
	}
	c.all = opt.Recheck
	c.previous = previous.checkState
	c.since = written[indexFile(name)]
	c.fraction = float64(now.Sub(previous.CreatedAt)) / float64(opt.VerifyInterval)
	return c, nil
}

// chooseShare takes the sizes of the chunks that the backup reuses. Only its first call counts.
func (c *checker) chooseShare(sizes map[string]int64, minBytes int64) {
	if c.share != nil {
		return
	}
	c.share = map[string]bool{}
	for _, file := range c.previous.Unrepaired {
		c.share[file] = true
	}
	var total float64
	for _, size := range sizes {
		total += float64(size)
	}
	left := max(total*c.fraction, float64(minBytes))
	files := slices.Sorted(maps.Keys(sizes))
	start, _ := slices.BinarySearch(files, c.previous.CheckedTo+"\x00")
	for i := 0; i < len(files) && left > 0; i++ {
		c.next = files[(start+i)%len(files)]
		c.share[c.next] = true
		left -= float64(sizes[c.next])
	}
}

// due reports whether a file that was last written at a time must be read.
func (c *checker) due(file string, written time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.intact[file] && (c.all || c.share[file] || written.After(c.since))
}

func (c *checker) checksAll() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.all
}

func (c *checker) markDamaged(file string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.damaged[file] = true
	c.all = true
}

func (c *checker) markIntact(file string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.intact[file] = true
	if c.damaged[file] {
		delete(c.damaged, file)
		c.repaired++
	}
}

// outcome returns the state for the next backup, and how many files were replaced.
func (c *checker) outcome() (state checkState, repaired int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return checkState{CheckedTo: c.next, Unrepaired: slices.Sorted(maps.Keys(c.damaged))}, c.repaired
}
