package deploy

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func readText(t *testing.T, text string) (Inventory, error) {
	path := filepath.Join(t.TempDir(), "fleet.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return ReadInventory(path)
}

func TestInventoryBecomesNodeConfig(t *testing.T) {
	inv, err := readText(t, `
defaults: {user: ops, labels: {zone: a, os: 22.10}, config: {drain: 5s}}
hosts:
- {host: a, name: a, labels: {zone: b}}
- {host: root@b, name: b, advertise: "fd00::2", config: {drain: 1s, listen: ":8000"}}
`)
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{
		`ops@a advertise: 10.0.0.1:7700 drain: 5s labels: os: "22.10" zone: b listen: 10.0.0.1:7700 name: a`,
		`root@b advertise: '[fd00::2]:8000' drain: 1s labels: os: "22.10" zone: a listen: :8000 name: b`,
	} {
		config, err := inv.Hosts[i].nodeConfig("10.0.0.1")
		if got := inv.Hosts[i].target().Destination + " " + strings.Join(strings.Fields(config), " "); err != nil || got != want {
			t.Errorf("got %s (%v)\nwant %s", got, err, want)
		}
	}
}

func TestInvalidInventories(t *testing.T) {
	for text, want := range map[string]string{
		"":                                         "at least one",
		"hosts: [{host: a, role: master}]":         "server or worker",
		"hosts: [{host: a, fingerprnt: x}]":        "fingerprnt",
		"hosts: [{host: a, fingerprint: x}]":       "SHA256",
		"hosts: [{host: a, host_ca: ca.pub}]":      "public key",
		"hosts: [{host: 'a;b'}]":                   "invalid host",
		"hosts: [{host: 'fd00::1'}]":               "brackets",
		"hosts: [{host: 'a:99999'}]":               "invalid port",
		"hosts: [{host: a, config: {data: /x}}]":   "symlink",
		"profile:\nhosts: [{host: a, role: null}]": "hosts[0].role: it is empty",
		"defaults: {host_ca: ''}":                  "defaults.host_ca: it is empty",
		"defaults: {name: a}":                      "per host",
	} {
		if _, err := readText(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

// The files are copies because a package cannot embed files outside its directory.
func TestEmbeddedFilesMatchThePackagedOnes(t *testing.T) {
	for name, embedded := range map[string]string{"holdfast.service": unitFile, "90-holdfast.conf": sysctlFile, "needrestart.conf": needrestartFile} {
		if packaged, err := os.ReadFile("../../docs/deploy/" + name); err != nil || string(packaged) != embedded {
			t.Errorf("copy docs/deploy/%s into this directory (%v)", name, err)
		}
	}
}
