package snakemake

import (
	"archive/tar"
	"bufio"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"holdfast/client/blob"
)

// writeArchive writes entries and texts as a tar in dir, and returns its path. It corrects
// the entries of files that have changed since they were listed.
func (l layout) writeArchive(dir string, entries []entry, texts map[string]string) (string, error) {
	f, err := os.CreateTemp(dir, "archive-")
	if err != nil {
		return "", err
	}
	buffered := bufio.NewWriter(f)
	archive := tar.NewWriter(buffered)
	err = l.writeEntries(archive, entries)
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		if err == nil {
			err = writeText(archive, name, texts[name])
		}
	}
	if err == nil {
		err = errors.Join(archive.Close(), buffered.Flush())
	}
	return f.Name(), errors.Join(err, f.Close())
}

func (l layout) writeEntries(archive *tar.Writer, entries []entry) error {
	var withheld []entry
	for i, e := range entries {
		var err error
		switch {
		case e.Withheld || e.Link != "": // launch.py creates them
			withheld = append(withheld, e)
		case e.Dir:
			err = archive.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: e.Name + "/", Mode: 0o755})
		default:
			err = l.writeFile(archive, &entries[i])
		}
		if errors.Is(err, fs.ErrPermission) { // the user cannot read it either
			withheld = append(withheld, e)
		} else if err != nil {
			return fmt.Errorf("%s: %w", e.Name, err)
		}
	}
	if len(withheld) == 0 {
		return nil
	}
	list, err := json.Marshal(withheld)
	if err != nil {
		return err
	}
	return writeText(archive, fmt.Sprintf("%s/withheld/%x", stateDir, sha256.Sum256(list)), string(list))
}

func (l layout) writeFile(archive *tar.Writer, e *entry) error {
	f, err := os.Open(l.file(e.Name))
	if errors.Is(err, fs.ErrNotExist) { // a temporary file of another job; Snakemake notices a missing input
		e.ModTime = -1 // so that the part is not used again
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	*e = fileEntry(e.Name, info)
	header := tar.Header{Name: e.Name, Mode: int64(e.Mode), Size: e.Size, ModTime: time.Unix(0, e.ModTime), Format: tar.FormatPAX}
	if err := archive.WriteHeader(&header); err != nil {
		return err
	}
	_, err = io.CopyN(archive, f, e.Size)
	if err == io.EOF {
		return blob.ErrChanged
	}
	return err
}

func writeText(archive *tar.Writer, name, text string) error {
	if err := archive.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(text))}); err != nil {
		return err
	}
	_, err := io.WriteString(archive, text)
	return err
}
