//go:build linux && !clientonly

package nodecmd

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/textfile"
	"holdfast/node"
)

// Flags override a node's configuration.
type Flags struct {
	Config, Data, listen, advertise, name, logLevel, logFormat string
	labels                                                     []string
	cpuMillis, memoryBytes                                     int64

	// runsNode is set for the commands that may get their variables at every start.
	runsNode bool
}

func (n *Flags) Add(f *pflag.FlagSet) {
	d := node.Defaults()
	f.StringVar(&n.Config, "config", "", "configuration file (HOLDFAST_CONFIG; default config.yaml in the data directory, if there is one)")
	f.StringVar(&n.Data, "data", d.Data, "data directory (HOLDFAST_DATA)")
	f.StringVar(&n.listen, "listen", d.Listen, "host:port, both UDP and TCP (HOLDFAST_LISTEN)")
	f.StringVar(&n.advertise, "advertise", "", "host:port at which others reach this node (HOLDFAST_ADVERTISE; default that of --listen)")
	f.StringVar(&n.name, "name", d.Name, "display name (HOLDFAST_NAME)")
	f.StringArrayVar(&n.labels, "label", nil, "key=value, for constraints (repeatable; HOLDFAST_LABELS)")
	f.Int64Var(&n.cpuMillis, "cpu-millis", 0, "total CPU for tasks, in thousandths of a CPU; -1 accepts no tasks (HOLDFAST_CPU_MILLIS; default all)")
	f.Int64Var(&n.memoryBytes, "memory-bytes", 0, "total memory for tasks; -1 accepts no tasks (HOLDFAST_MEMORY_BYTES; default 7/8 of memory)")
	f.StringVar(&n.logLevel, "log-level", d.Log.Level, "trace, debug, info, warn, error (HOLDFAST_LOG_LEVEL)")
	f.StringVar(&n.logFormat, "log-format", d.Log.Format, "text or json (HOLDFAST_LOG_FORMAT)")
}

// Config puts a configuration together: flags before environment before
// file before defaults.
func Config(a *cli.App, f *pflag.FlagSet, n *Flags) (node.Config, error) {
	env, err := envLookup(a)
	if err != nil {
		return node.Config{}, err
	}
	cfg := node.Defaults()
	path := n.Config
	if path == "" {
		path, _ = env("HOLDFAST_CONFIG")
	}
	if path == "" {
		// The file in the data folder is found by the folder, so the folder
		// cannot come from it.
		data := n.Data
		if v, ok := env("HOLDFAST_DATA"); ok && !f.Changed("data") {
			data = v
		}
		if p := filepath.Join(data, "config.yaml"); data != "" && exists(p) {
			path = p
		}
	}
	if path != "" {
		if cfg, err = node.ReadConfig(path); err != nil {
			return cfg, cli.Usagef("%w", err)
		}
	}
	lasting := cfg
	if err := cfg.FromEnv(env); err != nil {
		return cfg, cli.Usagef("%w", err)
	}
	if err := n.apply(f, &cfg); err != nil {
		return cfg, err
	}
	// A join secret means an orchestrator, whose next start may withdraw a variable.
	if n.runsNode && cfg.Join.HasSecret() {
		_ = n.apply(f, &lasting) // as above
		cfg.Lasting = &lasting
	}
	cfg.Passphrase = func() (string, error) { return unsealPassphrase(a) }
	cfg.Reread = func() (node.Config, error) { return Config(a, f, n) }
	if cfg.Data, err = filepath.Abs(cfg.Data); err != nil {
		return cfg, fmt.Errorf("find the data directory: %w", err)
	}
	if err := cfg.Validate(); err != nil {
		return cfg, cli.Usagef("the configuration is not valid:\n%w", err)
	}
	return cfg, nil
}

// apply overrides cfg with the flags that were given.
func (n *Flags) apply(f *pflag.FlagSet, cfg *node.Config) (err error) {
	for name, set := range map[string]func(){
		"data": func() { cfg.Data = n.Data }, "listen": func() { cfg.Listen = n.listen },
		"advertise": func() { cfg.Advertise = n.advertise }, "name": func() { cfg.Name = n.name },
		"cpu-millis": func() { cfg.CPUMillis = n.cpuMillis }, "memory-bytes": func() { cfg.MemoryBytes = n.memoryBytes },
		"log-level": func() { cfg.Log.Level = n.logLevel }, "log-format": func() { cfg.Log.Format = n.logFormat },
	} {
		if f.Changed(name) {
			set()
		}
	}
	if f.Changed("label") {
		if cfg.Labels, err = node.ParseLabels(n.labels); err != nil {
			return cli.Usagef("--label: %w", err)
		}
	}
	return nil
}

// envLookup is the environment over .env, for package node.
func envLookup(a *cli.App) (func(string) (string, bool), error) {
	m, err := a.Dotenv()
	if err != nil {
		return nil, err
	}
	return func(key string) (string, bool) {
		if v, ok := a.Env(key); ok && v != "" {
			return v, true
		}
		if strings.HasPrefix(key, "HOLDFAST_JOIN_") {
			return "", false // a file in the current directory must not enrol a machine
		}
		v := m[key]
		return v, v != ""
	}, nil
}

type configDoc struct {
	yaml string
	json any
}

// configText gives a configuration as YAML, and as JSON with the same keys.
func configText(cfg node.Config) (configDoc, error) {
	b, err := textfile.Marshal(cfg)
	if err != nil {
		return configDoc{}, fmt.Errorf("print the configuration: %w", err)
	}
	var v any
	if err := textfile.Unmarshal("", b, &v); err != nil {
		return configDoc{}, fmt.Errorf("print the configuration: %w", err)
	}
	return configDoc{string(b), v}, nil
}

// nodeCmd makes a command that gets a node's configuration.
func nodeCmd(a *cli.App, c *cobra.Command, run func(*cobra.Command, node.Config) error) *cobra.Command {
	f := Flags{runsNode: c.Name() == "start" || c.Name() == "dev"}
	f.Add(c.Flags())
	c.Args = cli.ExactArgs(0)
	c.RunE = func(c *cobra.Command, _ []string) error {
		cfg, err := Config(a, c.Flags(), &f)
		if err != nil {
			return err
		}
		return run(c, cfg)
	}
	return c
}

func InitCmd(a *cli.App) *cobra.Command {
	var tokenOut string
	var force *bool
	c := nodeCmd(a, &cobra.Command{
		Use: "init", Short: "Create the first node of a new cluster",
		Long: `Create the first node of a new cluster in the data directory, and print the CA
pin and the first admin token. The token is not stored and cannot be shown
again. Next run 'holdfast start', then 'holdfast token create --role node' for
each additional node.`,
		Example: `  holdfast init --data /var/lib/holdfast --listen 0.0.0.0:7700 --advertise 10.0.0.1:7700
  holdfast init --admin-token-out ~/admin.token`,
	}, func(c *cobra.Command, cfg node.Config) error {
		if err := cli.KeepFile(tokenOut, *force); err != nil {
			return err
		}
		r, err := node.Init(c.Context(), cfg)
		if err != nil {
			return err
		}
		shown := r.AdminToken
		if tokenOut != "" {
			if err := cli.WritePrivate(tokenOut, []byte(r.AdminToken+"\n")); err != nil {
				return fmt.Errorf("%w\nThe admin token could not be written. Save it now; it is not shown again: %s", err, r.AdminToken)
			}
			r.AdminToken, shown = "", "written to "+tokenOut
			a.Besides(tokenOut)
		}
		return a.Emit(r, func() {
			a.Fields("Cluster", r.ClusterID, "Node", r.NodeID, "Address", r.Addr, "Data", r.Data, "CA pin", r.CAPin, "Admin token", shown)
			a.Say("\nThe token is not shown again. Next:\n  holdfast start --data %s", r.Data)
		})
	})
	c.Flags().StringVar(&tokenOut, "admin-token-out", "", "write the admin token to this file, mode 0600, instead of printing it")
	force = c.Flags().Bool("force", false, "overwrite the --admin-token-out file if it exists")
	return c
}

func JoinCmd(a *cli.App) *cobra.Command {
	var token, tokenFile string
	c := nodeCmd(a, &cobra.Command{
		Use: "join", Short: "Join an existing cluster as a new node",
		Long: `Create a node in the data directory and add it to an existing cluster. The node
generates its own key and trusts only the CA pinned in the join token. Next run
'holdfast start'. A token with --role node makes a server, and one with --role
worker a node that only runs tasks.

The token lists cluster addresses; --addr or HOLDFAST_ADDR overrides them. It is
read from --join-token-file ("-" for standard input) or HOLDFAST_JOIN_TOKEN. Use
--token only for single-use tokens, because other users can see it.`,
		Example: `  holdfast join --join-token-file join.token --listen 10.0.0.2:7700
  ssh first holdfast token create --role node | holdfast join --join-token-file - --listen 10.0.0.2:7700`,
	}, func(c *cobra.Command, cfg node.Config) error {
		t, err := joinToken(a, token, tokenFile)
		if err != nil {
			return err
		}
		r, err := join(c.Context(), a, cfg, t)
		if err != nil {
			return err
		}
		return a.Emit(r, func() {
			a.Fields("Cluster", r.ClusterID, "Node", r.NodeID, "Data", r.Data)
			a.Say("\nNext:\n  holdfast start --data %s", r.Data)
		})
	})
	c.Flags().StringVar(&token, "token", "", "the join token; other users of this machine can see it")
	c.Flags().StringVar(&tokenFile, "join-token-file", "", "file with the join token, - for standard input")
	return c
}

func join(ctx context.Context, a *cli.App, cfg node.Config, token string) (*node.JoinResult, error) {
	addrs := a.Conn.Addrs
	if len(addrs) == 0 {
		v, _, err := a.Lookup("HOLDFAST_ADDR")
		if err != nil {
			return nil, err
		}
		addrs = strings.FieldsFunc(v, func(r rune) bool { return r == ',' || r == ' ' })
	}
	r, err := node.Join(ctx, cfg, token, addrs)
	if err != nil {
		return nil, withJoinExitCode(ctx, err)
	}
	return r, nil
}

func joinToken(a *cli.App, token, file string) (string, error) {
	switch {
	case token != "" && file != "":
		return "", cli.Usagef("--token and --join-token-file are mutually exclusive")
	case token != "":
		return token, nil
	case file == "-":
		return cli.ReadLine(a.In)
	case file != "":
		return cli.ReadSecret(file)
	}
	t, _, err := a.Lookup("HOLDFAST_JOIN_TOKEN")
	if err == nil && t == "" {
		err = cli.Usagef("no join token: an admin can create one with 'holdfast token create --role node'")
	}
	return t, err
}

func ConfigValidateCmd(a *cli.App) *cobra.Command {
	var f Flags
	c := &cobra.Command{
		Use: "validate", Short: "Validate and print a node's effective configuration", Args: cli.ExactArgs(0),
		Long: `Validate and print the configuration that start would use. In order of
precedence, it comes from flags, HOLDFAST_ variables, the file and defaults.`,
		Example: "  holdfast config validate --config /etc/holdfast/config.yaml",
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := Config(a, c.Flags(), &f)
			if err != nil {
				return err
			}
			if err := node.DataDir(cfg.Data).CheckLevelHold(); err != nil {
				return err
			}
			if proxy, err := url.Parse(cfg.Sandbox.EgressProxy); err == nil {
				cfg.Sandbox.EgressProxy = proxy.Redacted()
			}
			text, err := configText(cfg)
			if err != nil {
				return err
			}
			if a.JSON {
				return a.Emit(text.json, nil)
			}
			if !a.Quiet {
				fmt.Fprint(a.Out, text.yaml)
			}
			return nil
		},
	}
	f.Add(c.Flags())
	return c
}

// withJoinExitCode gives a failure to join a cluster its exit code.
func withJoinExitCode(ctx context.Context, err error) error {
	var refused *node.JoinError
	switch {
	case errors.Is(err, node.ErrJoinToken):
		return cli.Exit(cli.ExitUsage, err)
	case errors.As(err, &refused) && refused.Code != client.CodeUnavailable, errors.Is(err, node.ErrWrongCluster):
		return cli.Exit(cli.ExitRefused, err)
	case errors.As(err, &refused), errors.Is(err, node.ErrNotJoined) && ctx.Err() == nil:
		return cli.Exit(cli.ExitUnavailable, err)
	}
	return err
}
