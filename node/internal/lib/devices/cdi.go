package devices

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	cdi "tags.cncf.io/container-device-interface/specs-go"

	"holdfast/internal/textfile"
	"holdfast/sandbox"
)

// specFile is a CDI spec that was read.
type specFile struct {
	path string
	cdi.Spec
}

// readSpecs returns the specs of the offered classes, in the order in which they override each other.
func readSpecs(dirs []string, offers []offer, inv *inventory) (specs []*specFile) {
	if !slices.ContainsFunc(offers, func(o offer) bool { return o.class != "" }) {
		return nil
	}
	for _, dir := range dirs {
		entries, _ := os.ReadDir(dir) // a class without a spec is reported
		for _, entry := range entries {
			path := filepath.Join(dir, entry.Name())
			if ext := filepath.Ext(path); ext != ".yaml" && ext != ".json" {
				continue
			}
			text, err := textfile.ReadFile(path, textfile.MaxSize)
			offered := slices.ContainsFunc(offers, func(o offer) bool { return o.class != "" && bytes.Contains(text, []byte(o.class)) })
			if err == nil && !offered {
				continue
			}
			spec := &specFile{path: path}
			if err == nil {
				spec.Spec, err = parseSpec(path, text)
			}
			if err != nil {
				inv.fail(path, err)
				continue
			}
			specs = append(specs, spec)
		}
	}
	return specs
}

func parseSpec(path string, text []byte) (spec cdi.Spec, err error) {
	if filepath.Ext(path) == ".json" {
		decoder := json.NewDecoder(bytes.NewReader(text))
		decoder.DisallowUnknownFields()
		err = decoder.Decode(&spec)
	} else {
		err = textfile.Unmarshal(filepath.Base(path), text, &spec)
	}
	if err != nil {
		return spec, err
	}
	all := []cdi.ContainerEdits{spec.ContainerEdits}
	for _, device := range spec.Devices {
		all = append(all, device.ContainerEdits)
	}
	for _, e := range all {
		if slices.Contains(e.DeviceNodes, nil) || slices.Contains(e.Mounts, nil) || slices.Contains(e.Hooks, nil) || slices.Contains(e.NetDevices, nil) {
			return spec, errors.New("a list has an empty entry")
		}
	}
	return spec, cdi.ValidateVersion(&spec)
}

// specDevice is a device with its spec.
type specDevice struct {
	cdi.Device
	spec *specFile
}

// ownNodes are those that tell the device from the others of its spec.
func (d specDevice) ownNodes() []*cdi.DeviceNode {
	if len(d.ContainerEdits.DeviceNodes) == 0 {
		return d.spec.ContainerEdits.DeviceNodes
	}
	return d.ContainerEdits.DeviceNodes
}

func hostPathOf(n *cdi.DeviceNode) string { return cmp.Or(n.HostPath, n.Path) }

// includes reports whether the device has all of another's nodes.
func (d specDevice) includes(other specDevice) bool {
	lacks := func(wanted *cdi.DeviceNode) bool {
		return !slices.ContainsFunc(d.ownNodes(), func(n *cdi.DeviceNode) bool { return hostPathOf(n) == hostPathOf(wanted) })
	}
	return len(other.ownNodes()) > 0 && !slices.ContainsFunc(other.ownNodes(), lacks)
}

// devicesOf returns those that an offer names.
func devicesOf(o offer, specs []*specFile) (devices []specDevice) {
	for _, spec := range specs {
		for _, device := range spec.Devices {
			if spec.Kind != o.class || o.name != "" && o.name != device.Name {
				continue
			}
			devices = slices.DeleteFunc(devices, func(earlier specDevice) bool { return earlier.Name == device.Name })
			devices = append(devices, specDevice{device, spec})
		}
	}
	return devices
}

// distinct leaves out the further names of a device, and those that stand for several. NVIDIA's
// spec has each GPU by its index, by its UUID, and as part of "all".
func distinct(devices []specDevice) (kept []specDevice) {
	for i, d := range devices {
		replaced := false
		for j, other := range devices {
			hasBetterName := other.Name != "all" && (j < i || d.Name == "all")
			replaced = replaced || j != i && d.includes(other) && (hasBetterName || !other.includes(d))
		}
		if !replaced {
			kept = append(kept, d)
		}
	}
	return kept
}

func (inv *inventory) addClass(o offer, specs []*specFile) {
	devices := devicesOf(o, specs)
	if len(devices) == 0 {
		inv.fail(o.text, errors.New("no valid CDI spec in sandbox.cdi_dirs has it: generate one with the vendor's tool"))
	}
	for _, d := range distinct(devices) {
		u := &unit{kind: o.kind, name: fmt.Sprintf("%s=%s=%s", o.kind, o.class, d.Name), slots: o.slots, model: o.model}
		err := u.describe(d)
		if err != nil {
			err = fmt.Errorf("%s: %w", d.spec.path, err)
		}
		inv.add(u, err)
	}
}

// describe fills the unit in. The owners, modes and groups in a spec do not matter, because the
// nodes belong to the task's user.
func (u *unit) describe(d specDevice) error {
	for _, edits := range []cdi.ContainerEdits{d.ContainerEdits, d.spec.ContainerEdits} {
		switch {
		case len(edits.NetDevices) > 0:
			return errors.New("it has netDevices, but a sandbox gets no network interface")
		case edits.IntelRdt != nil:
			return errors.New("it has intelRdt, which sandboxes do not support")
		}
		for _, n := range edits.DeviceNodes {
			node, err := nodeOf(n)
			if err != nil {
				return err
			}
			u.nodes = append(u.nodes, node)
			if slices.Contains(d.ownNodes(), n) && !slices.Contains(u.claims, claimOf(node)) {
				u.claims = append(u.claims, claimOf(node))
			}
		}
		if err := u.driver.add(edits); err != nil {
			return err
		}
	}
	if len(u.claims) == 0 {
		return errors.New("it has no device node")
	}
	return nil
}

func nodeOf(n *cdi.DeviceNode) (sandbox.DeviceNode, error) {
	if !filepath.IsAbs(hostPathOf(n)) {
		return sandbox.DeviceNode{}, fmt.Errorf("the device node %q has no absolute path", hostPathOf(n))
	}
	if n.Permissions != "" && !strings.ContainsAny(n.Permissions, "rw") {
		return sandbox.DeviceNode{}, fmt.Errorf("the permissions %q of %s let nobody open it", n.Permissions, n.Path)
	}
	node, err := statNode(hostPathOf(n), n.Path)
	node.ReadOnly = n.Permissions != "" && !strings.Contains(n.Permissions, "w")
	return node, err
}
