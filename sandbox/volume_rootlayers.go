package sandbox

import "holdfast/sandbox/internal/rootlayers"

// MaxRootLayers bounds the layers of a Spec.RootFS.
const MaxRootLayers = rootlayers.Max

// These work on a Spec.RootFS that may have layers; see package rootlayers.
var (
	LowerRootFS = rootlayers.Lower
	OpenRootFS  = rootlayers.Open
	ReadRootFS  = rootlayers.Read
	WriteRootFS = rootlayers.Write
)
