package sandbox

import "holdfast/sandbox/internal/layout"

// NodePreload is a module for Node's --require, without which os.networkInterfaces()
// throws and many development servers crash. That function asks netlink, which is
// denied on a host without listenerFlags. The file is in /dev, which
// sandboxes on images have too.
const NodePreload = layout.NodePreload
