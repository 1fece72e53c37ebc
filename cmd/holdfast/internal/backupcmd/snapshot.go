package backupcmd

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/sealed"
	"holdfast/internal/units"
)

func SnapshotCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "snapshot", Short: "Save, restore and inspect snapshots",
		Long: `Save, restore and inspect snapshots. A snapshot holds the cluster's state with its
keyring, but not its identity, CA, nodes, sessions, events or join tokens. Nor
does it hold stored files: 'holdfast backup' adds those. It is encrypted with a
passphrase or random key before it reaches the disk, and cannot be recovered
without that secret.`,
		Args: cobra.ArbitraryArgs, RunE: cli.Group,
	}
	c.AddCommand(snapshotSaveCmd(a), snapshotExportCmd(a), snapshotRestoreCmd(a), snapshotInspectCmd(a))
	return c
}

// secretFlags say what a snapshot is sealed with.
type secretFlags struct{ passphraseFile, keyFile string }

func (s *secretFlags) add(f *pflag.FlagSet) {
	f.StringVar(&s.passphraseFile, "passphrase-file", "", "file with the passphrase (or HOLDFAST_SNAPSHOT_PASSPHRASE)")
	f.StringVar(&s.keyFile, "key-file", "", "file with the random key")
}

// given reads the secret from the flags, the environment or the terminal.
// twice asks for a typed passphrase again.
func secret(a *cli.App, s secretFlags, twice bool) (sealed.Secret, error) {
	if s.keyFile != "" && s.passphraseFile != "" {
		return sealed.Secret{}, cli.Usagef("--key-file and --passphrase-file are mutually exclusive")
	}
	if s.keyFile != "" {
		text, err := cli.ReadSecret(s.keyFile)
		if err != nil {
			return sealed.Secret{}, err
		}
		k, err := sealed.ParseKey(text)
		if err != nil {
			return k, cli.Usagef("%s: %w", s.keyFile, err)
		}
		return k, nil
	}
	text := ""
	var err error
	switch {
	case s.passphraseFile != "":
		text, err = cli.ReadPassphrase(s.passphraseFile)
	default:
		var ok bool
		if text, ok, err = a.Lookup("HOLDFAST_SNAPSHOT_PASSPHRASE"); !ok && err == nil {
			text, err = a.AskPassphrase(twice)
		}
	}
	if err != nil {
		return sealed.Secret{}, err
	}
	p, err := sealed.FromPassphrase(text)
	if err != nil {
		return p, cli.Usagef("%w", err)
	}
	return p, nil
}

func snapshotSaveCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "save FILE", Short: "Save an encrypted snapshot of the running cluster", Args: cli.ExactArgs(1),
		Long: `Save an encrypted snapshot while the cluster keeps accepting writes. FILE
appears only once it is complete, with mode 0600. An existing file is
overwritten only with --force.`,
		Example: `  holdfast snapshot save --new-key-file backup.key cluster.hfsnap
  holdfast snapshot save --key-file backup.key $(date +%F).hfsnap
  holdfast snapshot save --passphrase-file pass.txt --force cluster.hfsnap`,
	}
	return writesSnapshot(a, c, func(path string, secret sealed.Secret) error {
		return a.With(func(cl *client.Client) error { return snapshotSave(c.Context(), a, cl, path, secret) })
	})
}

// newSecretFlags are secretFlags that can also make a key.
type newSecretFlags struct {
	secretFlags
	newKeyFile string
}

func (s *newSecretFlags) add(f *pflag.FlagSet) {
	s.secretFlags.add(f)
	f.StringVar(&s.newKeyFile, "new-key-file", "", "generate a random key and write it to this file")
}

func newSecret(a *cli.App, s newSecretFlags, twice bool) (none sealed.Secret, _ error) {
	if s.newKeyFile != "" {
		if s.secretFlags != (secretFlags{}) {
			return none, cli.Usagef("--new-key-file cannot be combined with --key-file or --passphrase-file")
		}
		// An existing key opens older snapshots: never write over it.
		if _, err := os.Lstat(s.newKeyFile); err == nil {
			return none, cli.Usagef("%s exists; use it with --key-file", s.newKeyFile)
		}
		if err := cli.WritePrivate(s.newKeyFile, []byte(sealed.NewKey()+"\n")); err != nil {
			return none, err
		}
		s.keyFile = s.newKeyFile
	}
	return secret(a, s.secretFlags, twice)
}

// writesSnapshot gives a command the flags and checks that save and export share.
func writesSnapshot(a *cli.App, c *cobra.Command, write func(path string, secret sealed.Secret) error) *cobra.Command {
	var s newSecretFlags
	var force *bool
	c.RunE = func(_ *cobra.Command, args []string) error {
		if err := cli.KeepFile(args[0], *force); err != nil {
			return err
		}
		secret, err := newSecret(a, s, true)
		if err != nil {
			return err
		}
		return write(args[0], secret)
	}
	s.add(c.Flags())
	force = cli.ForceFlag(c.Flags())
	return c
}

type snapshotReport struct {
	File   string `json:"file"`
	Bytes  int64  `json:"bytes"`
	SHA256 string `json:"sha256"`
	Age    string `json:"age,omitempty"` // of a node without a leader

	Restored *client.RestoreReport `json:"restored,omitempty"`
	stillHeld
}

// writeSnapshot encrypts what fill writes, and returns the plaintext's SHA-256.
func writeSnapshot(path string, secret sealed.Secret, fill func(io.Writer) error) (string, error) {
	sum := sha256.New()
	err := cli.WriteOut(path, func(f io.Writer) error {
		w, err := sealed.NewWriter(f, secret)
		if err != nil {
			return err
		}
		if err := fill(io.MultiWriter(w, sum)); err != nil {
			return err
		}
		return w.Close()
	})
	return hex.EncodeToString(sum.Sum(nil)), err
}

func snapshotSave(ctx context.Context, a *cli.App, cl *client.Client, path string, secret sealed.Secret) error {
	var saved client.Saved
	sum, err := writeSnapshot(path, secret, func(w io.Writer) (err error) {
		saved, err = cl.SnapshotSave(ctx, w)
		return err
	})
	if err != nil {
		return err
	}
	r := snapshotReport{File: path, Bytes: saved.Bytes, SHA256: sum}
	if saved.Age > 0 {
		r.Age = saved.Age.String()
		a.Warn("The node has no leader: this is the state of %s ago, and later writes are missing.", saved.Age.Round(time.Second))
		a.Warn(stopWorkersAdvice)
	}
	a.Besides(path)
	return a.Emit(r, func() { a.Say("saved %s, %s, sealed", path, units.FormatSize(saved.Bytes)) })
}

func snapshotRestoreCmd(a *cli.App) *cobra.Command {
	var s secretFlags
	var flags restoreFlags
	var incomplete bool
	c := &cobra.Command{
		Use: "restore FILE", Short: "Restore a snapshot into a new cluster, or single things from it", Args: cli.ExactArgs(1),
		Long: `Give a new cluster the state of a snapshot. A cluster that made the snapshot
refuses it, and so does one with users, secrets, volumes, workspaces, schedules,
unfinished work or more than 100 finished tasks. The new cluster keeps its
identity, nodes, settings, system. secrets, admins and tokens.

Nothing that is restored runs, and the snapshot's buckets and alert sinks are not
used, until 'holdfast backup take-over'. Work whose stored files are missing waits:
after the restore, you can copy an old voter's blobs directory into a new one's.

The whole file is verified first. On a terminal this asks; otherwise it needs
--yes. Repeating a restore only completes it.

` + onlyHelp,
		Example: `  holdfast snapshot restore --dry-run --key-file backup.key cluster.hfsnap
  holdfast snapshot restore --only secret:default/DB --as OLD_DB --key-file backup.key cluster.hfsnap
  holdfast snapshot restore --yes --take-over --key-file backup.key cluster.hfsnap`,
		RunE: func(c *cobra.Command, args []string) error {
			if err := flags.only.check(); err != nil {
				return err
			}
			if info, err := os.Stat(args[0]); err == nil && info.IsDir() {
				return cli.Usagef("%s is a directory: restore it with 'holdfast backup restore'", args[0])
			}
			secret, err := secret(a, s, false)
			if err != nil {
				return err
			}
			f, err := os.Open(args[0])
			if err != nil {
				return fmt.Errorf("restore: %w", err)
			}
			defer f.Close()
			in, err := s.unseal(f, secret)
			if err != nil {
				return fmt.Errorf("restore %s: %w", args[0], err)
			}
			return a.With(func(cl *client.Client) error {
				if flags.only.selected() {
					return restoreFromSnapshot(c.Context(), a, cl, in, flags.only.request(flags.dryRun, incomplete))
				}
				flags.source = sourceOf(a, c, "")
				if ok, err := reviewRestore(c.Context(), a, cl, flags, args[0], in); !ok {
					return err
				}
				restored, err := replaceState(c.Context(), a, cl, in)
				if err != nil {
					return err
				}
				if err := takeOverIfAsked(c.Context(), a, cl, flags); err != nil {
					return err
				}
				r := snapshotReport{File: args[0], Bytes: in.Size, SHA256: in.SHA256, Restored: restored, stillHeld: findHeld(c.Context(), a, cl)}
				defer r.warn(a)
				return a.Emit(r, func() { a.Say("restored %s, %s", args[0], units.FormatSize(in.Size)) })
			})
		},
	}
	s.add(c.Flags())
	flags.add(c.Flags())
	c.Flags().BoolVar(&incomplete, "allow-incomplete", false, "with --only: restore a job or a namespace without the files that the cluster no longer has")
	return c
}

func snapshotInspectCmd(a *cli.App) *cobra.Command {
	var s secretFlags
	c := &cobra.Command{
		Use: "inspect FILE", Short: "Verify an encrypted snapshot", Args: cli.ExactArgs(1),
		Long:    "Verify a whole snapshot file and print the size and SHA-256 of its contents. No\ncluster is needed.",
		Example: "  holdfast snapshot inspect --key-file backup.key cluster.hfsnap",
		RunE: func(_ *cobra.Command, args []string) error {
			f, err := os.Open(args[0])
			if err != nil {
				return fmt.Errorf("inspect: %w", err)
			}
			defer f.Close()
			secret, err := secret(a, s, false)
			if err != nil {
				return err
			}
			in, err := s.unseal(f, secret)
			if err != nil {
				return fmt.Errorf("inspect %s: %w", args[0], err)
			}
			return a.Emit(snapshotReport{File: args[0], Bytes: in.Size, SHA256: in.SHA256}, func() {
				a.Fields("File", args[0], "Sealed with", in.Kind.String(), "Holds", units.FormatSize(in.Size), "SHA-256", in.SHA256, "Verdict", "complete and authentic")
			})
		},
	}
	s.add(c.Flags())
	return c
}

// newUnsealed checks a sealed file to its end.
func newUnsealed(f *os.File, secret sealed.Secret) (*sealed.Contents, error) {
	return sealed.Check(func() (io.Reader, error) {
		_, err := f.Seek(0, io.SeekStart)
		return f, err
	}, secret)
}

// unseal opens a snapshot. Earlier releases sealed with the undecoded bytes of a
// passphrase file, byte order mark included, so those are tried second.
func (s secretFlags) unseal(f *os.File, secret sealed.Secret) (*sealed.Contents, error) {
	u, failure := newUnsealed(f, secret)
	if info, err := os.Stat(s.passphraseFile); !errors.Is(failure, sealed.ErrSecret) || err != nil || !info.Mode().IsRegular() {
		return u, failure
	}
	raw, err := cli.ReadPrivate(s.passphraseFile)
	if err == nil {
		secret, err = sealed.FromPassphrase(string(bytes.TrimSpace(raw)))
	}
	if err != nil {
		return nil, failure
	}
	return newUnsealed(f, secret)
}
