package guest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// The daemon and its builders hand each container to runc as an OCI bundle. A script in the place of
// runc has the bundle edited first. What it adds is in no image, and `docker inspect` does not show it.

const (
	trustFile = dockerRunDir + "/trust.json"
	// containerCAs is in a container's own /dev, so its mount point does not become part of a layer.
	containerCAs   = "/dev/.holdfast-ca.pem"
	maxCAFileBytes = 4 << 20
)

// imageCAFiles are where distributions keep the CAs that they trust.
var imageCAFiles = []string{"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", "/etc/ssl/cert.pem"}

// containerTrust is empty unless the sandbox has CAs of its own.
type containerTrust struct {
	File      string
	Variables []string
}

// wrapRunc uses a script, because the agent's program starts too slowly for runc's frequent other commands.
func wrapRunc(trust containerTrust) error {
	runc, shell := findProgram("runc"), findProgram("sh")
	if runc == "" || shell == "" {
		return nil // the daemon may be configured for another runtime
	}
	edited := `*" --bundle "*`
	if trust.File != "" {
		edited += ` | *" --process "*`
	}
	script := fmt.Appendf(nil, "#!%s\ncase \" $* \" in %s) %s \"$@\" || exit ;; esac\nexec %s \"$@\"\n", shell, edited, bundleEditor, runc)
	text, _ := json.Marshal(trust) // only strings
	return errors.Join(os.WriteFile(trustFile, text, 0o600), os.WriteFile(dockerPrograms+"/runc", script, 0o755))
}

// editBundle takes the arguments of runc.
func editBundle(args []string) error {
	var trust containerTrust
	readJSON(trustFile, &trust)
	if file := flagValue(args, "--process"); file != "" { // docker exec
		return editJSON(file, func(process object) error {
			trust.setVariables(process)
			return nil
		})
	}
	if wasKilledWhole() {
		return errKilledWhole
	}
	dir := flagValue(args, "--bundle")
	return editJSON(dir+"/config.json", func(config object) error {
		maps.DeleteFunc(child(child(config, "linux"), "sysctl"), func(name string, _ any) bool { return !canSetSysctl(name) })
		return trust.addTo(config, dir)
	})
}

func flagValue(args []string, name string) string {
	if i := slices.Index(args, name); i >= 0 && i+1 < len(args) {
		return args[i+1]
	}
	return ""
}

// canSetSysctl is false for the many that gVisor lacks or has fixed, such as net.core.somaxconn.
func canSetSysctl(name string) bool {
	info, err := os.Stat("/proc/sys/" + strings.ReplaceAll(name, ".", "/"))
	return err == nil && info.Mode()&0o200 != 0
}

// addTo gives a container the sandbox's CAs together with its own.
func (t containerTrust) addTo(config object, dir string) error {
	if t.File == "" {
		return nil
	}
	ours, err := os.ReadFile(t.File)
	if err != nil {
		return err
	}
	merged := filepath.Join(dir, filepath.Base(containerCAs))
	if err := os.WriteFile(merged, slices.Concat(ours, []byte("\n"), ownCAs(config, dir)), 0o644); err != nil {
		return err
	}
	if err := os.Chmod(merged, 0o644); err != nil { // whatever the umask
		return err
	}
	mounts, _ := config["mounts"].([]any)
	config["mounts"] = append(mounts, object{"destination": containerCAs, "type": "bind", "source": merged, "options": []string{"bind", "ro"}})
	t.setVariables(child(config, "process"))
	return nil
}

// ownCAs returns the first of a container's imageCAFiles, which may be mounted.
func ownCAs(config object, dir string) []byte {
	root, _ := child(config, "root")["path"].(string)
	if !filepath.IsAbs(root) {
		root = filepath.Join(dir, root)
	}
	mounts, _ := config["mounts"].([]any)
	for _, name := range imageCAFiles {
		text := readCAs(root, name[1:])
		for _, entry := range mounts {
			mount, _ := entry.(object)
			if source, _ := mount["source"].(string); mount["destination"] == name {
				text = readCAs(filepath.Split(source))
			}
		}
		if text != nil {
			return text
		}
	}
	return nil
}

// readCAs follows no link out of dir, and returns nil for anything but a regular file of a plausible size.
func readCAs(dir, name string) []byte {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil
	}
	defer root.Close()
	if info, err := root.Stat(name); err != nil || !info.Mode().IsRegular() || info.Size() > maxCAFileBytes {
		return nil
	}
	text, _ := root.ReadFile(name) // then there are only the sandbox's CAs
	return text
}

// setVariables leaves those alone that the container sets itself.
func (t containerTrust) setVariables(process object) {
	env, _ := process["env"].([]any)
	for _, name := range t.Variables {
		isSet := slices.ContainsFunc(env, func(entry any) bool { return strings.HasPrefix(fmt.Sprint(entry), name+"=") })
		if !isSet {
			env = append(env, name+"="+containerCAs)
		}
	}
	if process != nil {
		process["env"] = env
	}
}

// object keeps the fields of newer versions of the OCI specification, which a struct would drop.
type object = map[string]any

func child(parent object, key string) object {
	value, _ := parent[key].(object)
	return value
}

func editJSON(name string, edit func(object) error) error {
	text, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber() // limits have 64 bits
	var value object
	if err := decoder.Decode(&value); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if err := edit(value); err != nil {
		return err
	}
	text, _ = json.Marshal(value) // it came from JSON
	return os.WriteFile(name, text, 0o600)
}
