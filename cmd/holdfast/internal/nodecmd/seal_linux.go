//go:build !clientonly

package nodecmd

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/sealed"
	"holdfast/node"
)

type sealFlags struct{ passphraseFile, keyFile, newKeyFile, command, recoveryOut string }

func sealEnableCmd(a *cli.App) *cobra.Command {
	var f sealFlags
	c := sealChangeCmd(a, &cobra.Command{
		Use: "enable", Short: "Seal a data directory, or change its secret",
		Long: `Encrypt the node's keys with a passphrase, a key file or the output of a command,
and with a new recovery key, which is shown once. The node may be running.

The passphrase comes from --passphrase-file, HOLDFAST_SEAL_PASSPHRASE or the
terminal. To use the recovery key, name its file in HOLDFAST_UNSEAL_FILE.`,
		Example: `  holdfast seal enable
  holdfast seal enable --new-key-file /mnt/keys/node.key --recovery-key-out recovery.key
  holdfast seal enable --command 'vault kv get -field=key secret/holdfast'`,
	}, func(c *cobra.Command, cfg node.Config) error { return enableSeal(a, c, cfg, f) })
	c.Flags().StringVar(&f.passphraseFile, "passphrase-file", "", "file with the new passphrase, read only now")
	c.Flags().StringVar(&f.keyFile, "key-file", "", "file with the secret, read at every start")
	c.Flags().StringVar(&f.newKeyFile, "new-key-file", "", "like --key-file, but create it with a random key")
	c.Flags().StringVar(&f.command, "command", "", "shell command that prints the secret, run at every start")
	c.Flags().StringVar(&f.recoveryOut, "recovery-key-out", "", "write the recovery key to this new file instead of printing it")
	return c
}

func (f sealFlags) check(cfg node.Config) error {
	sources := []string{f.passphraseFile, f.keyFile, f.newKeyFile, f.command}
	if len(slices.DeleteFunc(sources, func(s string) bool { return s == "" })) > 1 {
		return cli.Usagef("give only one of --passphrase-file, --key-file, --new-key-file and --command")
	}
	if _, err := node.ReadSealStatus(cfg); err != nil {
		return err
	}
	for _, path := range []string{f.passphraseFile, f.keyFile, f.newKeyFile, f.recoveryOut} {
		if err := node.DataDir(cfg.Data).CheckOutside(path); path != "" && err != nil {
			return cli.Usagef("%w", err)
		}
	}
	return nil
}

func enableSeal(a *cli.App, c *cobra.Command, cfg node.Config, f sealFlags) error {
	if err := f.check(cfg); err != nil {
		return err
	}
	if f.newKeyFile != "" {
		if err := createKeyFile(f.newKeyFile, sealed.NewKey()); err != nil {
			return err
		}
	}
	delivered := false
	err := node.EnableSeal(c.Context(), cfg, node.SealOptions{
		KeyFile: cmp.Or(f.keyFile, f.newKeyFile), Command: f.command,
		Passphrase: func() (string, error) {
			if f.passphraseFile != "" {
				return cli.ReadSecret(f.passphraseFile)
			}
			return sealPassphrase(a, "Choose a new passphrase.", true)
		},
		SaveRecoveryKey: func(key string) error {
			err := deliverRecoveryKey(a, key, f.recoveryOut)
			delivered = err == nil
			return err
		},
	})
	switch {
	case err == nil:
		a.Note("%s is sealed. Keep the recovery key off this host; it is not shown again.", cfg.Data)
	case delivered:
		return fmt.Errorf("%w\nKeep both the old and the new secrets until this command succeeds", err)
	case f.newKeyFile != "":
		_ = os.Remove(f.newKeyFile) // nothing was sealed with it
	}
	return err
}

func deliverRecoveryKey(a *cli.App, key, path string) error {
	if path != "" {
		if err := createKeyFile(path, key); err != nil {
			return err
		}
		return a.Emit(map[string]string{"recovery_key_file": path}, func() {})
	}
	if a.JSON {
		return a.Emit(map[string]string{"recovery_key": key}, nil)
	}
	a.Note("Recovery key:")
	_, err := fmt.Fprintln(a.Out, key)
	return err
}

// createKeyFile never replaces a file, which could be another node's only key.
// It syncs the directory too, because the plaintext keys are removed next.
func createKeyFile(path, key string) error {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, os.ErrExist) {
		return cli.Usagef("%s already exists: name a new file", path)
	}
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(f, key)
	if err := errors.Join(err, f.Sync(), f.Close(), dir.Sync()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

func sealDisableCmd(a *cli.App) *cobra.Command {
	return sealChangeCmd(a, &cobra.Command{
		Use: "disable", Short: "Store a data directory's keys in plaintext again",
		Example: "  holdfast seal disable\n  HOLDFAST_UNSEAL_FILE=recovery.key holdfast seal disable",
	}, func(c *cobra.Command, cfg node.Config) error {
		if err := node.DisableSeal(c.Context(), cfg); err != nil {
			return err
		}
		return emitSeal(a, cfg)
	})
}

// sealChangeCmd is nodeCmd with only the flags that locate a data directory.
func sealChangeCmd(a *cli.App, c *cobra.Command, run func(*cobra.Command, node.Config) error) *cobra.Command {
	var f Flags
	c.Flags().StringVar(&f.Data, "data", node.Defaults().Data, "data directory (HOLDFAST_DATA)")
	c.Flags().StringVar(&f.Config, "config", "", "the node's configuration file (HOLDFAST_CONFIG)")
	c.Args = cli.ExactArgs(0)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if a.Conn.Names() || a.ProfileName != "" {
			return cli.Usagef("'%s' changes a local data directory: run it on the node's host, without --addr, --socket or --profile", c.CommandPath())
		}
		cfg, err := Config(a, c.Flags(), &f)
		if err != nil {
			return err
		}
		return run(c, cfg)
	}
	return c
}

func localSealStatus(a *cli.App, c *cobra.Command, data string) error {
	cfg, err := Config(a, c.Flags(), &Flags{Data: data})
	if err != nil {
		return err
	}
	return emitSeal(a, cfg)
}

func emitSeal(a *cli.App, cfg node.Config) error {
	own, err := node.ReadSealStatus(cfg)
	if err != nil {
		return err
	}
	s := &client.SealStatus{Nodes: []client.NodeSeal{own}}
	return a.Emit(s, func() { printSeals(a, s) })
}

func unsealPassphrase(a *cli.App) (string, error) {
	return sealPassphrase(a, "The data directory is sealed. Enter its passphrase or recovery key.", false)
}

func sealPassphrase(a *cli.App, prompt string, twice bool) (string, error) {
	if text, ok, err := a.Lookup("HOLDFAST_SEAL_PASSPHRASE"); ok || err != nil {
		return text, err
	}
	if !a.InTTY {
		return "", cli.Usagef("there is no terminal to ask for the passphrase: set HOLDFAST_SEAL_PASSPHRASE")
	}
	fmt.Fprintln(a.Err, prompt)
	return a.AskPassphrase(twice)
}

// readAuditKey derives the audit key of a data directory, sealed or not.
func readAuditKey(a *cli.App, data string) (node.AuditKey, error) {
	file, _, err := a.Lookup("HOLDFAST_UNSEAL_FILE")
	if err != nil {
		return node.AuditKey{}, err
	}
	cfg, _ := node.ReadConfig(filepath.Join(data, "config.yaml")) // an audit must not depend on it
	return node.UnsealAuditKey(node.Config{Data: data, UnsealFile: cmp.Or(file, cfg.UnsealFile), Passphrase: func() (string, error) { return unsealPassphrase(a) }})
}
