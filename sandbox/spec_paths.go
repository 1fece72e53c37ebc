package sandbox

import "holdfast/sandbox/internal/layout"

// SecretsFolder is where secrets are.
const SecretsFolder = layout.SecretsFolder

// ProxyPort is the port on the sandbox's own 127.0.0.1 where Spec.Proxy listens.
const ProxyPort = 3128

// NodePreload is a module for Node's --require, without which os.networkInterfaces()
// throws and many development servers crash. That function asks netlink, which is
// denied on a host without seccomp notifications. The file is in /dev, which
// sandboxes on images have too.
const NodePreload = layout.NodePreload
