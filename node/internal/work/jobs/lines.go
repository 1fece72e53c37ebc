package jobs

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math"
	"sort"
	"strings"
	"sync"

	lru "github.com/hashicorp/golang-lru/v2"

	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/storage/blobs"
)

// An array's lines are one blob, with NUL between them. It can be larger than a server's
// memory, so it is written as a stream and read in pages.

const (
	lineCacheBytes = 64 << 20
	// pageBytes is the least size of every page but the last.
	pageBytes = 2 << 20
	// maxIndexedArrays is how many arrays' pages are known. Those of others are found again.
	maxIndexedArrays = 256
)

// StoreLines stores an array's lines, which contain no NUL, for StepPlan.Lines.
func StoreLines(ctx context.Context, h *feature.Host, namespace string, lines []string) (digest string, err error) {
	return StreamLines(ctx, h, namespace, func(add func(line string) error) error {
		for _, line := range lines {
			if err := add(line); err != nil {
				return err
			}
		}
		return nil
	})
}

// StreamLines is StoreLines for the lines that produce adds.
func StreamLines(ctx context.Context, h *feature.Host, namespace string, produce func(add func(line string) error) error) (digest string, err error) {
	b, err := blobs.Feature.Of(h).Put(ctx, namespace, func(w io.Writer) error {
		separator := ""
		return produce(func(line string) error {
			_, err := io.WriteString(w, separator+line)
			separator = "\x00"
			return err
		})
	})
	return b.Digest, err
}

// Line returns the line of a step's element, or "" if it has none or they have expired.
func Line(ctx context.Context, h *feature.Host, namespace string, step *fsm.StepPlan, position int) string {
	if _, stored := fsm.Blobs.Get(h.State, namespace+"/"+step.Lines); !stored {
		return ""
	}
	line, _ := readLine(ctx, h, namespace, step.Lines, position)
	return line
}

// ReadLine is Line for a caller that must tell an empty line from a missing one.
func ReadLine(ctx context.Context, h *feature.Host, namespace string, step *fsm.StepPlan, position int) (string, error) {
	return readLine(ctx, h, namespace, step.Lines, position)
}

func readLine(ctx context.Context, h *feature.Host, namespace, digest string, position int) (string, error) {
	return Feature.Of(h).get(namespace+"/"+digest, position, func(offset int64) (io.Reader, error) {
		return blobs.Feature.Of(h).Open(ctx, namespace, digest, offset)
	})
}

// lineCache saves reading an array's lines for each of its tasks.
type lineCache struct {
	mu     sync.Mutex                   // also held while loading a page, because an array's tasks start together
	lines  *lru.Cache[string, []string] // pages
	bytes  int
	starts *lru.Cache[string, []pageStart] // of each array's pages, as far as they were read

	columns *lru.Cache[string, []string] // see Columns; it needs no mu
}

type pageStart struct {
	position int
	offset   int64
}

// lineCacheOverhead is what an entry takes beside its lines, in bytes.
const lineCacheOverhead = 256

func newLineCache() (*lineCache, error) {
	lines, err := lru.New[string, []string](math.MaxInt) // add bounds it by bytes
	if err != nil {
		return nil, err
	}
	starts, err := lru.New[string, []pageStart](maxIndexedArrays)
	if err != nil {
		return nil, err
	}
	columns, err := lru.New[string, []string](maxIndexedArrays)
	return &lineCache{lines: lines, starts: starts, columns: columns}, err
}

func cachedBytes(lines []string) int {
	bytes := lineCacheOverhead
	for _, line := range lines {
		bytes += 16 + len(line) // with its string header
	}
	return bytes
}

// add evicts other pages until the cache is within its limit. The caller holds mu.
func (c *lineCache) add(key string, lines []string, limit int) {
	c.lines.Add(key, lines)
	c.bytes += cachedBytes(lines)
	for c.bytes > limit && c.lines.Len() > 1 {
		_, oldest, _ := c.lines.RemoveOldest()
		c.bytes -= cachedBytes(oldest)
	}
}

// Feature holds a server's cache of the lines of arrays.
var Feature = feature.Define(func(*feature.Host) (*lineCache, error) { return newLineCache() })

// openFunc reads an array's lines from an offset on.
type openFunc func(offset int64) (io.Reader, error)

// get returns a line of the array with a key. Other arrays get a turn after each page.
func (c *lineCache) get(key string, position int, open openFunc) (string, error) {
	for {
		line, found, err := c.step(key, position, open)
		if found || err != nil {
			return line, err
		}
	}
}

// step looks in the last known page that could have a line, or else learns where the next begins.
func (c *lineCache) step(key string, position int, open openFunc) (line string, found bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	starts, ok := c.starts.Get(key)
	if !ok {
		starts = []pageStart{{}}
	}
	after := sort.Search(len(starts), func(i int) bool { return starts[i].position > position })
	start := starts[max(after-1, 0)]
	page, err := c.page(key, start.offset, open)
	if err != nil {
		return "", false, err
	}
	if at := position - start.position; at >= 0 && at < len(page) {
		return page[at], true, nil
	}
	next := pageStart{start.position + len(page), start.offset}
	for _, line := range page {
		next.offset += int64(len(line)) + 1
	}
	if position < 0 || next.offset-start.offset < pageBytes {
		return "", false, rpc.Errorf(rpc.CodeInvalid, "the array has no line %d", position+1)
	}
	c.starts.Add(key, append(starts, next))
	return "", false, nil
}

// page returns the lines from an offset on. The caller holds mu.
func (c *lineCache) page(key string, offset int64, open openFunc) ([]string, error) {
	key = fmt.Sprintf("%s@%d", key, offset)
	if page, ok := c.lines.Get(key); ok {
		return page, nil
	}
	r, err := open(offset)
	if err != nil {
		return nil, err
	}
	var page []string
	buffered := bufio.NewReader(r)
	for bytes := 0; bytes < pageBytes && err == nil; {
		var line string
		line, err = buffered.ReadString(0)
		page = append(page, strings.TrimSuffix(line, "\x00"))
		bytes += len(line)
	}
	if err != nil && err != io.EOF {
		return nil, err
	}
	c.add(key, page, lineCacheBytes)
	return page, nil
}
