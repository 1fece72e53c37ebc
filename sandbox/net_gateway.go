package sandbox

import (
	"holdfast/sandbox/internal/gateway"
	"holdfast/sandbox/internal/layout"
)

// GatewayAddress is the name server in a sandbox's /etc/resolv.conf. It is from the
// range that RFC 2544 reserves, so no real host has it.
const GatewayAddress = layout.GatewayAddress

// Gateway receives what a sandbox sends to the outside, and Handshake is a connect call that waits there.
type (
	Gateway   = gateway.Gateway
	Handshake = gateway.Handshake
)
