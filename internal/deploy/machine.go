package deploy

import (
	"cmp"
	"context"
	"crypto/x509"
	_ "embed"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"holdfast/internal/sshpool"
	"holdfast/internal/textfile"
)

const (
	actionTimeout  = 3 * time.Minute
	stopTimeout    = 690*time.Second + 2*time.Hour // the unit's and the default stop_limit, for the actions that stop a node
	cleanupTimeout = 15 * time.Second
)

var (
	//go:embed remote.sh
	remoteScript string
	//go:embed holdfast.service
	unitFile string
	//go:embed 90-holdfast.conf
	sysctlFile string
	//go:embed needrestart.conf
	needrestartFile string
)

// facts are the output of the inspect action.
type facts struct {
	Systemd           bool
	LacksE2fsprogs    bool
	PID               int    // 0 if the node is stopped
	Installed, Staged string // checksums
	Unit              string // the checksum of its systemd unit
	GVisor            string // the checksum of the archive that deploy installed
	Client            string // the checksum of holdfast-client
	Certificate       []byte
	Config            []byte
	HasWorker         bool  // a separate worker shares the host
	Generations       []int // of the workers that have replaced the host's first node
	Removed, Replaced bool  // it has heard of its removal; it held nothing then
	Sealed            bool
	// Whether its unit, and that of all generations, have been extended.
	HasDropIns, HasGenerationDropIns bool

	// Traces of an unfinished upgrade.
	CanRollBack bool // the previous binary is kept
	Held        bool // the feature level is held
	Drained     bool // by the upgrade, not by an operator
	Cordoned    bool // likewise
	Unverified  bool // restarted, and not yet found healthy
	Succeeding  bool // the upgrade has created it

	Paused  *[]string // if all nodes are upgraded together: the workspaces to start afterwards
	Halting bool      // and the nodes have begun to stop, but do not serve yet
}

// machine is a host during one run.
type machine struct {
	facts
	spec     Host
	ssh      *sshpool.Host
	root     sshpool.Runner
	progress func(string)
	binary   *binary
	server   *machine // of a separate worker or a later generation: the host's first node

	generation             int // 0 for the host's first node and its separate worker
	predecessor, successor *machine

	arch, sshIP       string
	clockOffset       time.Duration
	nodeID, clusterID string // empty until it has joined

	actions, notes []string
	err            error // why it could not be inspected
}

// output runs an action of remote.sh.
func (m *machine) output(ctx context.Context, stdin string, args ...string) (string, error) {
	timeout := actionTimeout
	if stopsNode := args[0] == "upgrade" || args[0] == "rollback" || args[0] == "down"; stopsNode {
		timeout += stopTimeout
	}
	if savesWorkspace := len(args) > 2 && args[1] == "workspace" && (args[2] == "stop" || args[2] == "save"); savesWorkspace {
		timeout += stopTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	out, err := m.root(ctx, stdin, append([]string{"sh", "-c", remoteScript, m.instance() + "-deploy"}, args...)...)
	if err != nil {
		return "", fmt.Errorf("%s: %w", args[0], err)
	}
	return strings.TrimSpace(out), nil
}

func (m *machine) do(ctx context.Context, args ...string) error {
	_, err := m.output(ctx, "", args...)
	return err
}

func (m *machine) send(ctx context.Context, action, content string) error {
	_, err := m.output(ctx, content, action, strconv.Itoa(len(content)))
	return err
}

// query runs an action that prints JSON.
func query[T any](ctx context.Context, m *machine, stdin string, args ...string) (v T, err error) {
	out, err := m.output(ctx, stdin, args...)
	if err == nil && json.Unmarshal([]byte(out), &v) != nil {
		err = fmt.Errorf("%s: unexpected output", args[0]) // not quoted: it may have a token
	}
	return v, err
}

// inspect reads the state of the host and changes nothing.
func (m *machine) inspect(ctx context.Context) error {
	out, err := m.ssh.Run(ctx, "", "sh", "-c", `set -- $SSH_CONNECTION; echo "$(uname -sm) $(id -u) $(date +%s) ${3:-127.0.0.1}"`)
	if err != nil {
		return err
	}
	var uid, now int64
	if _, err := fmt.Sscanf(out, "Linux %s %d %d %s", &m.arch, &uid, &now, &m.sshIP); err != nil {
		return fmt.Errorf("want a Linux host whose login scripts print nothing, but it printed %.80q", out)
	}
	m.clockOffset, m.root = time.Until(time.Unix(now, 0)), m.ssh.Run
	if uid != 0 {
		if m.root, err = m.ssh.Sudo(ctx); err != nil {
			return err
		}
	}
	if m.facts, err = query[facts](ctx, m, "", "inspect"); err != nil {
		return err
	}
	if len(m.Certificate) == 0 {
		m.spec.Role = cmp.Or(m.spec.Role, Server)
		return nil
	}
	if m.Installed == "" {
		return fmt.Errorf("it has a node but no %s: deploy does not manage nodes installed from a package or by hand", m.binaryPath())
	}
	return m.readIdentity()
}

func (m *machine) readIdentity() error {
	damaged := errors.New(m.dataDir() + "/node.crt is damaged")
	block, _ := pem.Decode(m.Certificate)
	if block == nil {
		return damaged
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil || len(cert.URIs) != 1 {
		return damaged
	}
	role := Worker
	if strings.HasPrefix(cert.URIs[0].Path, "/node/") {
		role = Server
	}
	if m.spec.Role = cmp.Or(m.spec.Role, role); m.spec.Role != role {
		return fmt.Errorf("it is a %s, not a %s: to change its role, remove the node and purge the host", role, m.spec.Role)
	}
	m.nodeID, m.clusterID = cert.Subject.CommonName, cert.URIs[0].Host
	return nil
}

func (m *machine) isServer() bool { return m.spec.Role == Server }

func (m *machine) outdated() bool { return !m.current() && !m.isFinishing() }

func (m *machine) upgrading() bool {
	return m.CanRollBack || m.Held || m.Drained || m.Cordoned || m.Unverified || m.Paused != nil || m.Halting
}

// failed names the host in an error, which may be nil.
func (m *machine) failed(err error) error {
	if err == nil {
		return nil
	}
	m.progress("failed")
	return fmt.Errorf("%s: %w", m.spec.Name, err)
}

// parsedConfig reads the host's config.yaml as its node does.
func (m *machine) parsedConfig() (config map[string]any, err error) {
	text, err := textfile.DecodeStoredYAML("config.yaml", m.Config, textfile.MaxSize)
	if err != nil {
		return nil, err
	}
	err = textfile.Unmarshal("config.yaml", text, &config)
	return config, err
}
