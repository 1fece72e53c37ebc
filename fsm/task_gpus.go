package fsm

import "strings"

// A GPU of the kind "gpu" also counts under its model, so "gpu=2,gpu-model-t4=2" is two units.
// A GPU that is offered under another name goes only to tasks that ask for that name, because
// the policy permits kinds. It still counts against the quota of GPUs, unless its kind has a larger one.

const (
	gpuKind        = "gpu"
	gpuModelPrefix = "gpu-model-"

	// NoUnits stands in a change of devices for a kind that is given up.
	NoUnits = -1
)

// IsGPUModel reports whether a kind is a model, whose units also count as "gpu".
func IsGPUModel(kind string) bool { return strings.HasPrefix(kind, gpuModelPrefix) }

func (d Devices) filter(keep func(kind string, units int64) bool) (kept Devices) {
	for kind, units := range d.All() {
		if keep(kind, units) {
			kept = kept.With(kind, units)
		}
	}
	return kept
}

// Models returns only the kinds that are models.
func (d Devices) Models() Devices {
	return d.filter(func(kind string, _ int64) bool { return IsGPUModel(kind) })
}

// WithoutModels returns the other kinds, which count each unit once.
func (d Devices) WithoutModels() Devices {
	return d.filter(func(kind string, _ int64) bool { return !IsGPUModel(kind) })
}

// Sum adds up the numbers of all kinds.
func (d Devices) Sum() (sum int64) {
	for _, units := range d.All() {
		sum += units
	}
	return sum
}

// overlay replaces the numbers of the kinds in a change. A number of GPUs also replaces their models.
func (d Devices) overlay(change Devices) Devices {
	if change.Count(gpuKind) != 0 {
		d = d.WithoutModels()
	}
	for kind, units := range change.All() {
		d = d.With(kind, units)
	}
	return d
}

// changeDevices applies TaskLimits.Devices.
func (s *Shape) changeDevices(change Devices) {
	if change == "" {
		return
	}
	s.Devices = s.Devices.overlay(change).filter(func(_ string, units int64) bool { return units > 0 })
	s.OtherGPUs = 0 // until countOtherGPUs
}

// OtherGPUsIn returns how many of the wanted units would be GPUs under another name.
func (o DeviceOffer) OtherGPUsIn(wanted Devices) uint8 {
	return uint8(wanted.filter(func(kind string, _ int64) bool { return o.OtherGPUs.Count(kind) > 0 }).Sum())
}

// countOtherGPUs corrects a ready task whose devices were not known to be GPUs at its
// submission, as when their node was down. The scheduler then considers it again.
func (m *machine) countOtherGPUs(t *task, n *node) (corrected bool) {
	if t.shape.Devices == "" || m.cluster.Level < UnitsLevel {
		return false
	}
	count := DeviceOfferOf(n.desc.Abilities).OtherGPUsIn(t.shape.Devices)
	var spec Spec
	if count <= t.shape.OtherGPUs || Unmarshal(t.spec, &spec) != nil {
		return false
	}
	shape := t.shape.Shape // a workspace's differs from that in its spec
	shape.OtherGPUs, spec.Shape.OtherGPUs = count, count
	encodedShape, _ := Marshal(shape) // both were decoded from CBOR
	encodedSpec, _ := Marshal(spec)
	return m.replaceTaskSpec(t, encodedShape, encodedSpec) == nil
}

// separateGPUs returns the limits of those kinds of GPUs whose own limit exceeds that of all GPUs,
// which would otherwise be without effect. A kind is a GPU if it was known as one, or a node says so.
func (m *machine) separateGPUs(limits, known Devices) Devices {
	all := limits.Count(gpuKind)
	larger := limits.filter(func(_ string, units int64) bool { return all > 0 && units > all })
	if larger == "" || m.cluster.Level < separateGPUsLevel {
		return ""
	}
	for _, n := range m.nodeOrder {
		known = known.Max(DeviceOfferOf(n.desc.Abilities).OtherGPUs)
	}
	return larger.filter(func(kind string, _ int64) bool { return known.Count(kind) > 0 })
}

// updateSeparateGPUs follows a change of the feature level, of the nodes' offers, or of all quotas.
func (m *machine) updateSeparateGPUs() {
	for _, n := range Namespaces.List(m, "") {
		separate := m.separateGPUs(n.Quota.Devices, n.Quota.SeparateGPUs)
		if separate != n.Quota.SeparateGPUs {
			n.Quota.SeparateGPUs = separate
			Namespaces.Put(m, n)
		}
	}
}
