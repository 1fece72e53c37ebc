package devices

import (
	"slices"

	"holdfast/fsm"
	"holdfast/sandbox"
)

// Grant is the units of one attempt, or of the attempts of a batch. It does not change.
type Grant struct {
	Names   []string   // for the result
	Units   []fsm.Unit // for the state
	Devices *sandbox.Devices

	driver    driver
	libraries []library
}

func newGrant(root string, units []*unit, canPinOOMScore bool) *Grant {
	g := &Grant{Devices: new(sandbox.Devices)}
	for _, u := range units {
		g.Names = append(g.Names, u.name)
		g.Units = append(g.Units, fsm.Unit{Name: u.name, Slots: fsm.Devices("").Plus(u.kinds(), int64(u.slots))})
		g.Devices.Nodes = appendNew(g.Devices.Nodes, u.nodes)
		g.Devices.Claims = append(g.Devices.Claims, u.claims...)
		g.Devices.GPU = g.Devices.GPU || u.isGPU()
		g.driver.files = appendNew(g.driver.files, u.driver.files)
		g.driver.libraryDirs = appendNew(g.driver.libraryDirs, u.driver.libraryDirs)
		g.driver.env = appendNew(g.driver.env, u.driver.env)
	}
	// Where it costs an isolation layer, only CUDA gets it, which cannot start without.
	g.Devices.WritableProc = g.Devices.GPU && canPinOOMScore || slices.ContainsFunc(units, (*unit).isNVIDIA)
	g.libraries = librariesOf(g.driver.files)
	g.Devices.Files = slices.Concat(g.driver.files, ldconfigFiles(g.libraries), kernelFiles(root, g.Devices))
	return g
}

// appendNew appends those elements that the list lacks.
func appendNew[T comparable](list, more []T) []T {
	for _, element := range more {
		if !slices.Contains(list, element) {
			list = append(list, element)
		}
	}
	return list
}

// Environ returns a task's variables with those that lead its programs to the drivers.
func (g *Grant) Environ(own []string) []string {
	env := environment(g.driver.environ(own))
	env.leadToLibraries(g.libraries)
	return env
}
