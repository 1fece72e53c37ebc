package taskio

import (
	"bytes"
	"context"
	"crypto/sha256"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/download"
)

// downloadOutputs is Download, but a file that the task left unchanged does not replace the one that it came from.
func downloadOutputs(ctx context.Context, a *cli.App, cl *client.Client, archive client.Blob, spec *client.TaskSpec, dir string) (blob.Stats, error) {
	if err := download.CheckGangDir(dir, spec); err != nil {
		return blob.Stats{}, err
	}
	meter := DownloadMeter(a, archive.Size)
	defer meter.Clear()
	sent := a.Sent(spec.Inputs)
	extractor := download.Extractor{Progress: meter, BeforeMerge: func(staging *os.Root, dir string) error { return dropUnchanged(staging, dir, sent) }}
	return extractor.Download(ctx, cl, archive, client.GangOutputs(spec.Outputs, spec.Gang), dir)
}

// dropUnchanged removes from a download what was sent from dir, if dir still has something there.
func dropUnchanged(staging *os.Root, dir string, sent cli.SentFiles) error {
	if len(sent) == 0 {
		return nil
	}
	return fs.WalkDir(blob.FS(staging), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		info, err := staging.Lstat(name)
		if err != nil {
			return err
		}
		local, staged := filepath.Join(dir, name), filepath.Join(staging.Name(), name)
		if sent.Has(local, staged, info) && keepsLocal(local, staged, info) {
			return staging.Remove(name)
		}
		return nil
	})
}

// keepsLocal is for a download with the size and time that were sent. If the user's file still has
// those too, any difference is the task's, as after chmod or touch -r.
func keepsLocal(local, staged string, info fs.FileInfo) bool {
	own, err := os.Stat(local)
	if err != nil || !info.Mode().IsRegular() {
		_, err = os.Lstat(local)
		return err == nil
	}
	isEdited := !own.Mode().IsRegular() || own.Size() != info.Size() || !own.ModTime().Equal(info.ModTime())
	return isEdited || own.Mode() == info.Mode() && sameContent(local, staged)
}

func sameContent(a, b string) bool {
	first := sumOf(a)
	return first != nil && bytes.Equal(first, sumOf(b))
}

// sumOf returns nil if the file cannot be read.
func sumOf(file string) []byte {
	f, err := os.Open(file)
	if err != nil {
		return nil
	}
	defer f.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, f); err != nil {
		return nil
	}
	return sum.Sum(nil)
}
