package deploy

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"strings"

	"holdfast/internal/sshpool"
	"holdfast/internal/textfile"
)

// The roles of a host.
const (
	Server = "server"
	Worker = "worker"
)

// Inventory lists the hosts of one cluster.
type Inventory struct {
	Profile  string `yaml:"profile"`
	Defaults Host   `yaml:"defaults"`
	Hosts    []Host `yaml:"hosts"`
}

// Host is an entry of an inventory.
type Host struct {
	Host         string            `yaml:"host"`
	Role         string            `yaml:"role"`
	Name         string            `yaml:"name"`
	Advertise    string            `yaml:"advertise"`
	User         string            `yaml:"user"`
	IdentityFile string            `yaml:"identity_file"`
	ProxyJump    string            `yaml:"proxy_jump"`
	Fingerprint  string            `yaml:"fingerprint"`
	HostCA       string            `yaml:"host_ca"`
	Labels       map[string]string `yaml:"labels"`
	Config       map[string]any    `yaml:"config"`

	SeparateWorker *bool `yaml:"separate_worker"` // only for servers
}

// ReadInventory reads and validates a file, and applies its defaults to its hosts.
func ReadInventory(path string) (Inventory, error) {
	var inv Inventory
	text, err := textfile.ReadFile(path, textfile.MaxSize)
	if err != nil {
		return inv, err
	}
	if err := textfile.Unmarshal(path, text, &inv); err != nil {
		return inv, err
	}
	at := func(field string, err error) error {
		return &textfile.Error{File: path, Line: textfile.Line(text, field), Field: field, Err: err}
	}
	if field := blankField(text); field != "" {
		return inv, at(field, errors.New("it is empty: set it or remove it"))
	}
	d := inv.Defaults
	if d.Host+d.Name+d.Advertise+d.Fingerprint != "" {
		return inv, at("defaults", errors.New("host, name, advertise and fingerprint must be set per host"))
	}
	if len(inv.Hosts) == 0 {
		return inv, at("hosts", errors.New("list at least one, as in: - host: root@10.0.0.1"))
	}
	for i := range inv.Hosts {
		h := &inv.Hosts[i]
		h.Role, h.User, h.HostCA = cmp.Or(h.Role, d.Role), cmp.Or(h.User, d.User), cmp.Or(h.HostCA, d.HostCA)
		h.IdentityFile, h.ProxyJump = cmp.Or(h.IdentityFile, d.IdentityFile), cmp.Or(h.ProxyJump, d.ProxyJump)
		h.Labels, h.Config = merged(d.Labels, h.Labels), merged(d.Config, h.Config)
		if h.Role == Worker && h.hasSeparateWorker() {
			return inv, at(fmt.Sprintf("hosts[%d].separate_worker", i), errors.New("only a server can have one"))
		}
		h.SeparateWorker = cmp.Or(h.SeparateWorker, d.SeparateWorker)
		if f := h.IdentityFile; f != "" && !filepath.IsAbs(f) && !strings.HasPrefix(f, "~/") {
			h.IdentityFile = filepath.Join(filepath.Dir(path), f)
		}
		if err := h.validate(); err != nil {
			return inv, at(fmt.Sprintf("hosts[%d]", i), err)
		}
	}
	return inv, nil
}

// blankField finds a field that is present but empty, as a failed template leaves
// it, and whose default would grant more trust than was meant.
func blankField(text []byte) string {
	var doc map[string]any
	_ = textfile.Unmarshal("", text, &doc) // it was decoded before
	hosts, _ := doc["hosts"].([]any)
	for i, entry := range append(hosts, doc["defaults"]) {
		fields, _ := entry.(map[string]any)
		for _, key := range []string{"role", "fingerprint", "host_ca"} {
			switch v, ok := fields[key]; {
			case !ok || v != nil && v != "":
			case i == len(hosts):
				return "defaults." + key
			default:
				return fmt.Sprintf("hosts[%d].%s", i, key)
			}
		}
	}
	return ""
}

func merged[V any](base, over map[string]V) map[string]V {
	out := map[string]V{}
	maps.Copy(out, base)
	maps.Copy(out, over)
	return out
}

func (h Host) validate() error {
	if h.Role != "" && h.Role != Server && h.Role != Worker {
		return fmt.Errorf("invalid role %q: want server or worker", h.Role)
	}
	for _, key := range []string{"name", "advertise", "labels"} {
		if _, ok := h.Config[key]; ok {
			return fmt.Errorf("set %s beside config, not inside it", key)
		}
	}
	if _, ok := h.Config["data"]; ok {
		return errors.New("the data directory is always /var/lib/holdfast: make that a mount point or a symlink")
	}
	return h.target().Validate()
}

func (h Host) target() sshpool.Target {
	t := sshpool.Target{Destination: h.Host, IdentityFile: h.IdentityFile, ProxyJump: h.ProxyJump, Fingerprint: h.Fingerprint, HostCA: h.HostCA}
	if h.User != "" && !strings.Contains(h.Host, "@") {
		t.Destination = h.User + "@" + strings.TrimPrefix(h.Host, "ssh://")
	}
	return t
}

// advertised is the node's address. sshIP is where the host accepted the SSH connection.
func (h Host) advertised(sshIP string) (host, port string) {
	if host, port, err := net.SplitHostPort(h.Advertise); err == nil {
		return cmp.Or(host, sshIP), port
	}
	listen, _ := h.Config["listen"].(string)
	host, port, _ = net.SplitHostPort(listen) // the node validates it
	if net.ParseIP(host).IsUnspecified() {
		host = ""
	}
	return cmp.Or(strings.Trim(h.Advertise, "[]"), host, sshIP), cmp.Or(port, "7700")
}

// nodeConfig returns the host's config.yaml.
func (h Host) nodeConfig(sshIP string) (string, error) {
	host, port := h.advertised(sshIP)
	config := map[string]any{"name": h.Name, "advertise": net.JoinHostPort(host, port), "listen": "0.0.0.0:" + port}
	if host == sshIP { // any other address may belong to a NAT gateway
		config["listen"] = config["advertise"]
	} else if strings.Contains(host, ":") {
		config["listen"] = "[::]:" + port
	}
	if len(h.Labels) > 0 {
		config["labels"] = h.Labels
	}
	text, err := textfile.Marshal(merged(config, h.Config))
	return string(text), err
}
