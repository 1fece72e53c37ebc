package sandbox

import (
	"slices"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/protocol"
)

// Link is a symbolic link in a sandbox.
type Link = protocol.Link

// usableLinks returns those that belong in the Overlay, or else the others. The launcher must
// make none in the Overlay, where it would follow a user's links.
func (s Spec) usableLinks(inOverlay bool) []Link {
	return slices.DeleteFunc(slices.Clone(s.Links), func(l Link) bool {
		isThere := s.Overlay != nil && (s.Writable || l.IsIn(s.Overlay.Dirs...) || l.IsIn("/tmp", "/var/tmp"))
		return isThere != inOverlay || s.Build || validTarget("Links", l.Path, nil) != nil
	})
}

// SecretsFolder is where secrets are.
const SecretsFolder = layout.SecretsFolder

// ProxyPort is the port on the sandbox's own 127.0.0.1 where Spec.Proxy listens.
const ProxyPort = 3128

// NodePreload is a module for Node's --require, without which os.networkInterfaces()
// throws and many development servers crash. That function asks netlink, which is
// denied on a host without seccomp notifications. The file is in /dev, which
// sandboxes on images have too.
const NodePreload = layout.NodePreload
