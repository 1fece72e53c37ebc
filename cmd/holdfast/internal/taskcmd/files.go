package taskcmd

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/jobcmd"
	"holdfast/cmd/holdfast/internal/taskio"
	"holdfast/internal/safetar"
	"holdfast/internal/units"
)

func FilesCmd(a *cli.App) *cobra.Command {
	var to string
	var attempt int
	var scratch bool
	c := &cobra.Command{
		Use: "files TASK", Short: "Download a task's outputs or kept directory", Args: cli.ExactArgs(1),
		Long: `Download the paths that a task declared with --output. With --to they are
extracted into a directory, replacing files of the same name; otherwise a tar is
written to standard output.

For a task without outputs, or with --scratch, download the scratch directory that
--keep saved. Then --to must be a new directory. Only regular files and
directories are kept, and anything omitted is listed.`,
		Example:           "  holdfast files t1042 --to result\n  holdfast files t1042 | tar -t",
		ValidArgsFunction: completeTasks(a),
		RunE: func(c *cobra.Command, args []string) error {
			if attempt < 0 {
				return cli.Usagef("--attempt must not be negative")
			}
			if cli.IsJobID(args[0]) {
				if scratch || attempt != 0 {
					return cli.Usagef("--scratch and --attempt need a task: see holdfast job tasks %s", cli.Clean(args[0]))
				}
				job := jobcmd.JobFilesCmd(a)
				job.SetContext(c.Context())
				return errors.Join(job.Flags().Set("to", to), job.RunE(job, args))
			}
			if to == "" && a.OutTTY {
				return cli.Usagef("refusing to write a tar to a terminal: pass --to DIR, or pipe it")
			}
			if to == "" && a.JSON {
				return cli.Usagef("cannot print a tar as JSON: pass --to DIR, or omit --json")
			}
			return a.With(func(cl *client.Client) error {
				if !scratch {
					t, err := cl.Get(c.Context(), args[0])
					if err != nil {
						return err
					}
					if t.Spec != nil && len(t.Spec.Outputs) > 0 {
						return taskio.OutputFiles(c.Context(), a, cl, t, attempt, to)
					}
				}
				r, err := cl.Files(c.Context(), args[0], attempt)
				if err != nil {
					return err
				}
				defer r.Close()
				if to == "" {
					_, err := io.Copy(a.Out, r)
					return err
				}
				got, err := unpack(r, to)
				if err != nil {
					return fmt.Errorf("unpack the directory of task %s into %s: %w", args[0], to, err)
				}
				if got.leftOut != "" {
					a.Warn("left out:\n%s", cli.Clean(strings.TrimRight(got.leftOut, "\n")))
				}
				return a.Emit(map[string]any{"folder": to, "files": got.files, "bytes": got.bytes}, func() {
					a.Say("%s: %d files, %s", to, got.files, units.FormatSize(got.bytes))
				})
			})
		},
	}
	c.Flags().StringVar(&to, "to", "", "directory to extract into")
	c.Flags().BoolVar(&scratch, "scratch", false, "download the kept scratch directory even if the task has outputs")
	c.Flags().IntVar(&attempt, "attempt", 0, "number of the attempt (default the latest)")
	return c
}

// Entries of a kept archive. They repeat package sandbox, which builds only on Linux.
const (
	keptFolder = "files"
	keptList   = "left-out.txt"
)

type unpacked struct {
	files   int
	bytes   int64
	leftOut string
}

// maxLeftOut bounds the list of what was left out.
const maxLeftOut = 1 << 20

// unpack writes a kept folder to a new one. The node has sorted out what could do
// harm; that is not relied on: everything stays below the folder, nothing is
// written twice or over something, and there are no links.
func unpack(r io.Reader, to string) (got unpacked, err error) {
	if err := os.Mkdir(to, 0o700); err != nil {
		return got, err
	}
	root, err := os.OpenRoot(to)
	if err != nil {
		return got, err
	}
	defer root.Close()
	defer func() {
		if err != nil { // a part would look like all
			_ = os.RemoveAll(to)
		}
	}()
	for t := tar.NewReader(r); ; {
		h, err := t.Next()
		if errors.Is(err, io.EOF) {
			return got, nil
		}
		if err != nil {
			return got, fmt.Errorf("read the archive: %w", err)
		}
		if h.Name == keptList {
			b, err := io.ReadAll(io.LimitReader(t, maxLeftOut))
			if err != nil {
				return got, fmt.Errorf("read the archive: %w", err)
			}
			got.leftOut = string(b)
			continue
		}
		if h.Name == keptFolder+"/" && h.Typeflag == tar.TypeDir {
			continue // made already
		}
		name, ok := strings.CutPrefix(strings.TrimSuffix(h.Name, "/"), keptFolder+"/")
		if !ok || safetar.CheckName(name) != nil {
			return got, fmt.Errorf("the archive has %q, which is outside its directory", h.Name)
		}
		switch h.Typeflag {
		case tar.TypeDir:
			// Open to its owner: what is below comes next.
			err = root.Mkdir(name, os.FileMode(h.Mode)&0o777|0o700)
		case tar.TypeReg:
			got.files++
			err = writeFile(root, name, os.FileMode(h.Mode)&0o777, t)
			got.bytes += h.Size
		default:
			err = fmt.Errorf("the archive has %q, which is neither a file nor a directory", h.Name)
		}
		if err != nil {
			return got, err
		}
	}
}

func writeFile(root *os.Root, name string, mode os.FileMode, r io.Reader) error {
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, r)
	return errors.Join(err, f.Close())
}
