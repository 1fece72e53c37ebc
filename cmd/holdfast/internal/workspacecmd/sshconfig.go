package workspacecmd

import (
	"crypto/ed25519"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"unicode"

	"github.com/gofrs/flock"
	"github.com/spf13/cobra"
	"golang.org/x/crypto/ssh"

	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/sshbridge"
)

const (
	defaultSSHSuffix = "holdfast"
	// hostKeyAlias names the one key of all workspaces: SSH ends on this machine.
	hostKeyAlias = "holdfast-workspaces"
)

func sshConfigCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "ssh-config", Short: "Print or install the SSH configuration that reaches workspaces", Args: cli.ExactArgs(0),
		Long: `Print a block for ~/.ssh/config. With it, ssh, scp, sftp, rsync, git and editors
reach each workspace as NAME.holdfast, with your sign-in. It needs no sshd.

--install writes the block to the top of that file, or updates it there. If you
add it by hand, put it above any "Host *" block that sets User or a proxy.

Connection flags, such as --profile and --namespace, become part of the block.
Give each cluster or namespace its own --suffix.`,
		Example: `  holdfast workspace ssh-config --install
  holdfast workspace ssh-config --install --profile lab --suffix lab`,
	}
	suffix := c.Flags().String("suffix", defaultSSHSuffix, "what follows the workspace's name and a dot")
	install := c.Flags().Bool("install", false, "write the block to ~/.ssh/config instead of printing it")
	file := c.Flags().String("file", "", "with --install, another file than ~/.ssh/config")
	c.RunE = func(*cobra.Command, []string) error {
		if *file != "" && !*install {
			return cli.Usagef("--file needs --install")
		}
		if !regexp.MustCompile(`^[a-z0-9-]+$`).MatchString(*suffix) {
			return cli.Usagef("--suffix: %q: want lowercase letters, digits and hyphens", *suffix)
		}
		options, err := sshOptions(a)
		if err != nil {
			return err
		}
		// The host's name reaches a shell in single quotes, so it must not have one. The
		// first newline ends the last line of the file that this is appended to.
		text := fmt.Sprintf("\nHost *.%s \"!*'*\"\n  %s\n", *suffix, strings.Join(options, "\n  "))
		if !*install {
			return a.Emit(map[string]string{"config": text}, func() { fmt.Fprint(a.Out, text) })
		}
		written, err := installSSHBlock(*file, *suffix, text)
		if err != nil {
			return err
		}
		return a.Emit(map[string]string{"config": text, "file": written}, func() {
			a.Say("updated %s: connect with ssh NAME.%s", cli.Clean(written), *suffix)
		})
	}
	return c
}

// sshOptions returns lines of ssh_config(5).
func sshOptions(a *cli.App) ([]string, error) {
	_, knownHosts, err := loadHostKey(a)
	if err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	words := slices.Concat([]string{self, "workspace", "ssh-proxy"}, a.ConnectionFlags())
	if strings.ContainsFunc(knownHosts+strings.Join(words, ""), func(r rune) bool { return r == '"' || unicode.IsControl(r) }) {
		return nil, cli.Usagef("an SSH configuration cannot hold the double quote or control character in %q", append(words, knownHosts))
	}
	escapeTokens := strings.NewReplacer("%", "%%").Replace
	for i, word := range words {
		words[i] = quoteForProxy(escapeTokens(word))
	}
	return []string{
		"ProxyCommand " + strings.Join(words, " ") + " -- " + quoteForProxy("%n"),
		"HostKeyAlias " + hostKeyAlias,
		`UserKnownHostsFile "` + escapeTokens(filepath.ToSlash(knownHosts)) + `"`,
		"StrictHostKeyChecking yes",
		"User " + sshbridge.DefaultUser,
	}, nil
}

// quoteForProxy quotes a word of a ProxyCommand, which runs in a shell except on Windows.
func quoteForProxy(word string) string {
	switch {
	case regexp.MustCompile(`^[\w/.,:=-]+$`).MatchString(word):
		return word
	case runtime.GOOS == "windows":
		return `"` + word + `"`
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// loadHostKey returns the key that ssh-proxy presents, and the known_hosts file by which
// ssh verifies it. It creates both beside the profiles if either is missing.
func loadHostKey(a *cli.App) (key ssh.Signer, knownHosts string, err error) {
	if a.ProfilesPath() == "" {
		return nil, "", errors.New("there is no directory for the SSH host key: set HOME or XDG_CONFIG_HOME")
	}
	dir, err := filepath.Abs(filepath.Join(filepath.Dir(a.ProfilesPath()), "ssh"))
	if err != nil {
		return nil, "", err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, "", err
	}
	lock := flock.New(filepath.Join(dir, "lock")) // editors open several connections at once
	if err := lock.Lock(); err != nil {
		return nil, "", fmt.Errorf("lock the SSH host key: %w", err)
	}
	defer lock.Close()
	keyFile, knownHosts := filepath.Join(dir, "host_key"), filepath.Join(dir, "known_hosts")
	text, err := cli.ReadPrivate(keyFile)
	if err == nil {
		_, err = os.Stat(knownHosts)
	}
	if errors.Is(err, fs.ErrNotExist) {
		text, err = createHostKey(keyFile, knownHosts)
	}
	if err != nil {
		return nil, "", err
	}
	if key, err = ssh.ParsePrivateKey(text); err != nil {
		return nil, "", fmt.Errorf("read %s: %w; delete it to get a new key", keyFile, err)
	}
	return key, knownHosts, nil
}

func createHostKey(keyFile, knownHosts string) (text []byte, err error) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, err
	}
	block, err := ssh.MarshalPrivateKey(private, "")
	if err != nil {
		return nil, err
	}
	known, err := ssh.NewPublicKey(public)
	if err != nil {
		return nil, err
	}
	_ = os.Remove(knownHosts) // so that a failure below leaves no pair that does not match
	text = pem.EncodeToMemory(block)
	if err := cli.WritePrivate(keyFile, text); err != nil {
		return nil, err
	}
	return text, cli.WritePrivate(knownHosts, fmt.Appendf(nil, "%s %s", hostKeyAlias, ssh.MarshalAuthorizedKey(known)))
}
