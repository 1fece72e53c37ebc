package client

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"debug/elf"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"strings"

	"holdfast/client/blob"
	"holdfast/internal/safetar"
	"holdfast/internal/units"
)

var elfArchitectures = map[elf.Machine]string{elf.EM_X86_64: "amd64", elf.EM_AARCH64: "arm64"}

// rootFSFiles is imageFiles for a root file system. It returns the files of a
// "docker save" archive with that one layer.
func rootFSFiles(archive io.ReaderAt, limit int64) ([]blob.Source, map[string]int, error) {
	architecture, err := architectureOf(archive, limit)
	if err != nil {
		return nil, nil, err
	}
	sum := sha256.New()
	size, err := io.Copy(sum, io.NewSectionReader(archive, 0, math.MaxInt64))
	if err != nil {
		return nil, nil, err
	}
	text := func(s string) blob.Source { return blob.Section(strings.NewReader(s), 0, int64(len(s))) }
	return []blob.Source{
		text(`[{"Config":"config.json","Layers":["layer.tar"]}]`),
		text(fmt.Sprintf(`{"os":"linux","architecture":%q,"rootfs":{"type":"layers","diff_ids":["sha256:%x"]}}`, architecture, sum.Sum(nil))),
		blob.Section(archive, 0, size),
	}, map[string]int{"manifest.json": 0, "config.json": 1, "layer.tar": 2}, nil
}

// architectureOf returns the architecture of most programs in a tar, which may also
// hold a few for others. It refuses a tar whose files have more than limit bytes.
func architectureOf(archive io.ReaderAt, limit int64) (best string, err error) {
	counts := map[string]int{}
	var seen int
	var total int64
	for entries := tar.NewReader(io.NewSectionReader(archive, 0, math.MaxInt64)); ; {
		h, err := entries.Next()
		switch {
		case err == io.EOF && best == "":
			return "", fmt.Errorf("%w, nor a program for amd64 or arm64", errNoManifest)
		case err == io.EOF:
			return best, nil
		case err != nil:
			return "", err
		}
		seen++
		if !isSparse(h) { // its holes take no space
			total += min(h.Size, limit+1)
		}
		if total > limit {
			return "", fmt.Errorf("%w: its files have more than %s: delete some, or have an admin raise the setting images.max_size", errImageTooLarge, units.FormatSize(limit))
		}
		if seen > safetar.MaxEntries {
			return "", fmt.Errorf("%w: it has more than %d entries: delete some", errImageTooLarge, safetar.MaxEntries)
		}
		var header elf.Header64
		if h.Mode&0o111 == 0 || binary.Read(entries, binary.LittleEndian, &header) != nil || !bytes.HasPrefix(header.Ident[:], []byte(elf.ELFMAG)) {
			continue
		}
		if name := elfArchitectures[elf.Machine(header.Machine)]; name != "" {
			if counts[name]++; counts[name] > counts[best] {
				best = name
			}
		}
	}
}

func isSparse(h *tar.Header) bool {
	return h.Typeflag == tar.TypeGNUSparse || h.PAXRecords["GNU.sparse.major"] != "" || h.PAXRecords["GNU.sparse.map"] != ""
}
