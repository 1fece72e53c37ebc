package imagebuild

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/bzip2"
	"fmt"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"

	"holdfast/internal/imagebuild/tree"
)

// maxProbeBytes is more than any format reads before it gives the first header of a tar.
const maxProbeBytes = 4 << 20

// unpack visits the entries of a file that is a tar. Otherwise it returns the file's content.
// Like Docker, it goes by that and not by the name.
func unpack(file io.Reader, visit visitor) (unpacked bool, content io.Reader, err error) {
	var start bytes.Buffer
	isTar := startsTar(io.TeeReader(io.LimitReader(file, maxProbeBytes), &start))
	content = io.MultiReader(&start, file)
	if !isTar {
		return false, content, nil
	}
	plain, err := decompress(content)
	if err != nil {
		return true, nil, err
	}
	defer plain.Close()
	err = readEntries(plain, func(h *tar.Header, content io.Reader) error {
		h.PAXRecords = map[string]string{tree.ReplaceRecord: "true"}
		return visit(h, content)
	})
	if err != nil {
		return true, nil, fmt.Errorf("unpack the archive: %w", err)
	}
	return true, nil, nil
}

func startsTar(r io.Reader) bool {
	plain, err := decompress(r)
	if err != nil {
		return false
	}
	defer plain.Close()
	_, err = tar.NewReader(plain).Next()
	return err == nil
}

func decompress(r io.Reader) (io.ReadCloser, error) {
	buffered := bufio.NewReader(r)
	magic, _ := buffered.Peek(6) // a shorter file is not compressed
	switch {
	case bytes.HasPrefix(magic, []byte("\x1f\x8b\x08")):
		return gzip.NewReader(buffered)
	case bytes.HasPrefix(magic, []byte("BZh")):
		return io.NopCloser(bzip2.NewReader(buffered)), nil
	case bytes.HasPrefix(magic, []byte("\xfd7zXZ\x00")):
		plain, err := xz.NewReader(buffered)
		return io.NopCloser(plain), err
	case bytes.HasPrefix(magic, []byte("\x28\xb5\x2f\xfd")):
		plain, err := zstd.NewReader(buffered, zstd.WithDecoderConcurrency(1))
		if err != nil {
			return nil, err
		}
		return plain.IOReadCloser(), nil
	}
	return io.NopCloser(buffered), nil
}
