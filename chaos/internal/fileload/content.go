package fileload

import (
	"archive/tar"
	"context"
	"crypto/md5"
	"fmt"
	"io"
	"path"
	"strings"

	"holdfast/client"
)

// The digests are MD5: they must reveal accidents, and sha256sum would take the CPU time that the nodes need.

const inputName, outputName = "input", "output"

// writeOutput is a script that writes random content and prints its digest.
func writeOutput(sizeMiB int) string {
	return fmt.Sprintf("head -c %dM /dev/urandom >%s; md5sum %[2]s\n", sizeMiB, outputName)
}

// digestLine is what md5sum prints.
func digestLine(sum []byte, name string) string { return fmt.Sprintf("%x  %s\n", sum, name) }

func (l *Load) verifyStored(ctx context.Context, archive client.Blob, sizeMiB int, printed string) error {
	r, err := l.Client.OpenBlob(ctx, archive)
	if err != nil {
		return err
	}
	defer r.Close()
	return verifyArchive(r, int64(sizeMiB)*mib, printed)
}

// verifyArchive compares the output in a tar with the digest that its command printed.
func verifyArchive(r io.Reader, size int64, printed string) error {
	archive := tar.NewReader(r)
	for {
		entry, err := archive.Next()
		if err != nil {
			return fmt.Errorf("find the output: %w", err)
		}
		if path.Base(entry.Name) == outputName {
			break
		}
	}
	hash := md5.New()
	n, err := io.Copy(hash, archive)
	if err != nil {
		return fmt.Errorf("read the output: %w", err)
	}
	if n != size || !strings.Contains(printed, digestLine(hash.Sum(nil), outputName)) {
		return fmt.Errorf("the output has %d bytes and the digest %x, but the command wrote %d and printed %q", n, hash.Sum(nil), size, printed)
	}
	return nil
}
