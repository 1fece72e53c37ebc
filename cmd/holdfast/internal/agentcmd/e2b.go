package agentcmd

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/accesscmd"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/atomicfile"
)

// e2bScopes are those of a personal token for the SDKs. A template's build stores an
// image, and deletes the one that it replaces.
var e2bScopes = []string{"workspaces:read", "workspaces:write", "volumes:read", "volumes:write", "import-image", "list-images", "delete-image"}

func E2bCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "e2b", Short: "Run programs written for E2B on this cluster", Args: cobra.ArbitraryArgs, RunE: cli.Group,
		Long: "Every server offers the API of E2B's SDKs. A sandbox is a workspace.",
	}
	c.AddCommand(&cobra.Command{
		Use: "env", Short: "Print the environment variables for E2B's SDKs", Args: cli.ExactArgs(0),
		Long: `Print the environment variables that point E2B's SDKs at this cluster, as commands
for a POSIX shell. They include a secret: the key is the connection's API token.

Without one, this creates a token for the current namespace: after 'holdfast login'
a personal token that reaches only workspaces, volumes and images, and on a socket a
submitter's. It keeps that token and the cluster's CA certificate beside the profiles, and
uses them again.

The SDKs take one address. If that server is lost, run this again.`,
		Example: `  eval "$(holdfast e2b env)"
  holdfast e2b env --token-file agent.token --json`,
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (map[string]string, error) {
			return e2bEnv(ctx, a, cl, args)
		}, func(env map[string]string) {
			for _, name := range slices.Sorted(maps.Keys(env)) {
				fmt.Fprintf(a.Out, "export %s='%s'\n", name, strings.ReplaceAll(env[name], "'", `'\''`))
			}
		}),
	})
	return c
}

func e2bEnv(ctx context.Context, a *cli.App, cl *client.Client, _ []string) (map[string]string, error) {
	cfg, err := a.ClientConfig()
	if err != nil {
		return nil, err
	}
	if a.ProfilesPath() == "" {
		return nil, cli.ErrNoHome
	}
	ca, err := e2bCA(ctx, cl, cfg)
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(filepath.Dir(a.ProfilesPath()), "e2b", fmt.Sprintf("%.8x", sha256.Sum256([]byte(cmp.Or(ca.Current.Pin, strings.Join(cfg.Addrs, ","))))))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	addr, err := e2bAddr(ctx, cl, cfg)
	if err != nil {
		return nil, err
	}
	token := cfg.Token
	if !strings.HasPrefix(token, "hf_") {
		if token, err = e2bToken(ctx, a, cl, cfg, addr, ca.Current.Pin, dir); err != nil {
			return nil, err
		}
	}
	base := "https://" + strings.TrimSuffix(addr, ":443") + "/e2b"
	env := map[string]string{"E2B_API_KEY": client.E2BKey(token, cfg.Namespace), "E2B_API_URL": base, "E2B_SANDBOX_URL": base, "E2B_VOLUME_API_URL": base}
	if cfg.SystemRoots {
		return env, nil
	}
	// SSL_CERT_FILE replaces Python's roots, and the program needs those too.
	bundle := slices.Concat([]byte(ca.Current.Certificate+cmp.Or(ca.Next, &ca.Current).Certificate), cfg.CACert, otherRoots(a, dir))
	file := filepath.Join(dir, "ca.pem")
	env["NODE_EXTRA_CA_CERTS"], env["SSL_CERT_FILE"] = file, file
	return env, atomicfile.WriteFile(file, bundle)
}

// e2bCA returns the cluster's CAs. A caller who has a role only in a namespace may not
// ask for them, and gets none: the SDKs then trust what this connection trusts.
func e2bCA(ctx context.Context, cl *client.Client, cfg client.Config) (*client.CAStatus, error) {
	ca, err := cl.CA(ctx)
	switch {
	case !client.IsForbidden(err):
		return ca, err
	case len(cfg.CACert) == 0 && !cfg.SystemRoots:
		return nil, cli.Exit(cli.ExitRefused, errors.New("E2B's SDKs need the cluster's CA certificate, which your role cannot download: ask an admin for ca.crt, and pass --ca-cert"))
	}
	return &client.CAStatus{}, nil
}

// otherRoots returns the CAs that programs in this environment trust already.
func otherRoots(a *cli.App, own string) (roots []byte) {
	custom, _ := a.Env("SSL_CERT_FILE")
	extra, _ := a.Env("NODE_EXTRA_CA_CERTS")
	system := []string{custom, "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"}
	for _, choices := range [][]string{system, {extra}} {
		for _, name := range choices {
			if pem, err := os.ReadFile(name); err == nil && filepath.Dir(name) != own {
				roots = slices.Concat(roots, []byte("\n"), pem)
				break
			}
		}
	}
	return roots
}

// e2bAddr returns the first configured address that is up or, on a socket, that of its node.
func e2bAddr(ctx context.Context, cl *client.Client, cfg client.Config) (string, error) {
	if len(cfg.Addrs) > 0 {
		for _, configured := range cfg.Addrs {
			addr, _ := client.ParseAddr(configured) // the client has accepted it
			if conn, err := (&net.Dialer{Timeout: 2 * time.Second}).DialContext(ctx, "tcp", addr); err == nil {
				return addr, conn.Close()
			}
		}
		return client.ParseAddr(cfg.Addrs[0]) // a proxy may reach it
	}
	return serverAddr(ctx, cl)
}

// serverAddr returns the network address of the server that a client reaches.
func serverAddr(ctx context.Context, cl *client.Client) (string, error) {
	status, err := cl.Cluster(ctx)
	if err != nil {
		return "", err
	}
	for _, m := range status.Members {
		if m.ID == status.AnsweredBy {
			return m.Addr, nil
		}
	}
	return "", errors.New("this node is not a server: pass --addr")
}

// e2bToken returns the token that an earlier call created, since it owns the sandboxes
// made with it, or else a new one.
func e2bToken(ctx context.Context, a *cli.App, cl *client.Client, cfg client.Config, addr, pin, dir string) (string, error) {
	me, err := cl.WhoAmI(ctx)
	if err != nil {
		return "", err
	}
	namespace := cmp.Or(cfg.Namespace, "default")
	file := filepath.Join(dir, url.QueryEscape(me.Principal+"@"+namespace)+".token")
	var outdated string
	if token, err := cli.ReadSecret(file); err == nil {
		probe := client.Config{Addrs: []string{addr}, Token: token, CAPin: cfg.CAPin, CACert: cfg.CACert, SystemRoots: cfg.SystemRoots}
		if cfg.UnixSocket != "" {
			probe.CAPin = pin
		}
		holder, err := client.New(probe)
		if err != nil {
			return "", err
		}
		defer holder.Close()
		self, err := holder.PersonalTokens(ctx)
		if err != nil && !client.IsUnauthenticated(err) {
			return "", err
		}
		if err == nil {
			if !slices.ContainsFunc(self.Tokens, lacksVolumes) {
				return token, nil
			}
			outdated = token
		}
	}
	req, personal := client.TokenRequest{Name: "e2b", Role: "submitter", Namespace: namespace}, strings.HasPrefix(me.Principal, "user:")
	if personal { // it has all of the user's roles
		req.Restrictions = &client.TokenRestrictions{Scopes: e2bScopes}
	}
	created, err := accesscmd.CreateToken(ctx, a, cl, req, personal)
	if err != nil && outdated != "" {
		a.Warn("the stored token cannot use volumes, and no new one was created: %s", cli.Clean(err.Error()))
		return outdated, nil
	}
	if err != nil {
		return "", fmt.Errorf("E2B's SDKs need an API token: pass one with --token-file: %w", err)
	}
	a.Note("created token %s for E2B's SDKs, and stored it in %s", created.ID, file)
	return created.Secret, atomicfile.WriteFile(file, []byte(created.Secret+"\n"))
}

// lacksVolumes reports whether a stored personal token has the scopes from before E2B could reach volumes.
// Its successor acts as the same user, and so reaches the same sandboxes.
func lacksVolumes(t client.Token) bool {
	return t.Restrictions != nil && !slices.Contains(t.Restrictions.Scopes, "create-volume")
}
