package snakemake

import (
	"cmp"
	"maps"
	"slices"

	"holdfast/client"
)

// The tree travels as several archives, its parts. A job uses the parts of the job before
// it, if their files are unchanged, so it uploads only what is new. Inputs may not overlap,
// so a part with a changed file has to be replaced.

const (
	maxPartBytes = 16 << 20 // of a new part; one changed file costs as much
	// Nodes share large parts among tasks. Half of what a task can share is left for its inputs.
	maxLargeParts = client.MaxSharedInputs / 2
	maxSmallParts = 24

	// largeFileBytes separates data from the small files, which change more often.
	largeFileBytes = 1 << 20
	headerBytes    = 1536 // of a tar entry with an exact time
)

type part struct {
	Entries []entry `json:"entries"`
	Blob    string  `json:"blob,omitempty"` // "" until it is uploaded
}

// size is about that of the archive.
func (p part) size() (bytes int64) {
	for _, e := range p.Entries {
		bytes += e.packedSize()
	}
	return bytes
}

func (e entry) packedSize() int64 {
	if e.Withheld || e.Link != "" {
		return int64(len(e.Name) + len(e.Link))
	}
	return headerBytes + e.Size
}

// divide returns parts that hold exactly the entries, with as many of the old ones as possible.
func divide(entries map[string]entry, old []part) []part {
	left := maps.Clone(entries)
	var parts []part
	for _, p := range old {
		var unchanged []entry
		for _, e := range p.Entries {
			if left[e.Name] == e {
				unchanged = append(unchanged, e)
				delete(left, e.Name)
			}
		}
		if len(unchanged) == len(p.Entries) {
			parts = append(parts, p)
			continue
		}
		// Temporary files go one by one. Halves make each next one cheaper.
		for half := range slices.Chunk(unchanged, len(unchanged)/2+1) {
			parts = append(parts, part{Entries: half})
		}
	}
	var small, large []entry
	for _, name := range slices.Sorted(maps.Keys(left)) {
		if e := left[name]; e.packedSize() > largeFileBytes {
			large = append(large, e)
		} else {
			small = append(small, e)
		}
	}
	return merge(slices.Concat(parts, pack(small), pack(large)))
}

func pack(entries []entry) (parts []part) {
	var bytes int64
	for _, e := range entries {
		bytes += e.packedSize()
		if len(parts) == 0 || bytes > maxPartBytes {
			parts = append(parts, part{})
			bytes = e.packedSize()
		}
		last := &parts[len(parts)-1]
		last.Entries = append(last.Entries, e)
	}
	return parts
}

// merge bounds the number of parts. A part joins only others of at least its size together,
// so a file is uploaded again a logarithmic number of times.
func merge(parts []part) []part {
	type sized struct {
		part
		bytes int64
	}
	var all []sized
	for _, p := range parts {
		all = append(all, sized{p, p.size()})
	}
	for {
		slices.SortStableFunc(all, func(a, b sized) int { return cmp.Compare(a.bytes, b.bytes) })
		small, _ := slices.BinarySearchFunc(all, int64(client.MinSharedInputBytes), func(p sized, bytes int64) int { return cmp.Compare(p.bytes, bytes) })
		first := 0
		if small <= maxSmallParts {
			first = small
			if len(all)-small <= maxLargeParts {
				break
			}
		}
		var joined sized
		end := first
		for end < first+2 || end < small && all[end].bytes <= joined.bytes && joined.bytes < client.MinSharedInputBytes {
			joined.Entries = append(joined.Entries, all[end].Entries...)
			joined.bytes += all[end].bytes
			end++
		}
		all = slices.Replace(all, first, end, joined)
	}
	parts = parts[:0]
	for _, p := range all {
		parts = append(parts, p.part)
	}
	return parts
}
