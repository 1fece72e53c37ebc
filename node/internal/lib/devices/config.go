package devices

import (
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
)

const (
	// gpuReservePercent is the default on a node with GPUs. Other devices are cheap beside its CPUs.
	gpuReservePercent = 50
	maxReservePercent = 90
	maxSlots          = 1024
)

// defaultSpecDirs are those of the CDI specification. A later one overrides an earlier one.
var defaultSpecDirs = []string{"/etc/cdi", "/var/run/cdi"}

// Config is a node's settings for devices.
type Config struct {
	// Offers are lines of the form KIND=SOURCE[:slots=N][:model=NAME].
	Offers []string
	// SpecDirs hold CDI specs. None means the usual directories.
	SpecDirs []string
	// ReservePercent is as in fsm.DeviceOffer. 0 takes the default, and -1 is none.
	ReservePercent int

	root string // see kernel
}

// offer is one of Config.Offers. It has either a pattern or a class.
type offer struct {
	text    string // without the options
	kind    string
	pattern string // of device nodes
	class   string // the kind of a CDI spec, as in nvidia.com/gpu
	name    string // one device of the class, or "" for each
	slots   int
	model   string // "" leaves it to the driver
}

var cdiSource = lazyregexp.New(`^([A-Za-z][\w.-]*/[A-Za-z][\w.-]*)(?:=([A-Za-z0-9][\w.:-]*))?$`)

var lastOption = lazyregexp.New(`^(.*):(slots|model)=([^:]*)$`)

// cutOptions moves them from the end of the text to their fields.
func (o *offer) cutOptions() error {
	for lastOption.MatchString(o.text) {
		parts := lastOption().FindStringSubmatch(o.text)
		o.text = parts[1]
		switch value := parts[3]; parts[2] {
		case "slots":
			o.slots, _ = strconv.Atoi(value) // an error is out of range
			if o.slots < 1 || o.slots > maxSlots {
				return fmt.Errorf("want 1 to %d slots", maxSlots)
			}
		case "model":
			o.model = value
			if fsm.ValidateDeviceKind(value) != nil || len(value) > maxModelBytes {
				return fmt.Errorf("want a model of 1 to %d lower-case letters, digits and inner hyphens", maxModelBytes)
			}
		}
	}
	return nil
}

func parseOffer(line string) (offer, error) {
	o := offer{text: line, slots: 1}
	if err := o.cutOptions(); err != nil {
		return o, fmt.Errorf("%q: %w", line, err)
	}
	kind, source, _ := strings.Cut(o.text, "=")
	o.kind = kind
	if fsm.IsGPUModel(kind) || o.model != "" && kind != client.GPU {
		return o, fmt.Errorf("%q: offer a model as gpu=SOURCE:model=NAME", line)
	}
	switch parts := cdiSource().FindStringSubmatch(source); {
	case parts != nil:
		o.class, o.name = parts[1], parts[2]
	case filepath.IsAbs(source) && filepath.Clean(source) == source:
		o.pattern = source
	default:
		return o, fmt.Errorf("%q: want KIND=PATH or KIND=CDI_KIND, as in kvm=/dev/kvm or gpu=nvidia.com/gpu", line)
	}
	if _, err := filepath.Match(o.pattern, ""); err != nil {
		return o, fmt.Errorf("%q: %w", line, err)
	}
	return o, fsm.ValidateDeviceKind(kind)
}

func (c Config) offers() (offers []offer, err error) {
	kinds := map[string]bool{}
	for _, line := range c.Offers {
		o, err := parseOffer(line)
		if err != nil {
			return nil, err
		}
		offers = append(offers, o)
		kinds[o.kind] = true
	}
	if len(kinds) > fsm.MaxDeviceKinds {
		return nil, fmt.Errorf("%d kinds, at most %d", len(kinds), fsm.MaxDeviceKinds)
	}
	return offers, nil
}

// Validate names the settings that are wrong. It looks at no device.
func (c Config) Validate() error {
	var errs []error
	if _, err := c.offers(); err != nil {
		errs = append(errs, fmt.Errorf("sandbox.devices: %w", err))
	}
	for _, dir := range c.SpecDirs {
		if !filepath.IsAbs(dir) {
			errs = append(errs, fmt.Errorf("sandbox.cdi_dirs: %q is not an absolute path", dir))
		}
	}
	if c.ReservePercent < -1 || c.ReservePercent > maxReservePercent {
		errs = append(errs, fmt.Errorf("sandbox.device_reserve: %d: want -1 (none) to %d percent, 0 for the default", c.ReservePercent, maxReservePercent))
	}
	return errors.Join(errs...)
}

func (c Config) specDirs() []string {
	if len(c.SpecDirs) == 0 {
		return defaultSpecDirs
	}
	return c.SpecDirs
}

func (c Config) reserveFor(hasGPUs bool) int64 {
	if c.ReservePercent == 0 && hasGPUs {
		return gpuReservePercent
	}
	return int64(max(c.ReservePercent, 0))
}
