package node

import (
	"holdfast/node/internal/lib/outbound"
)

// dialer returns the dialer for destinations that tasks and their submitters choose.
func (c SandboxConfig) dialer() (*outbound.Dialer, error) {
	return outbound.New(outbound.Config{
		Allow: c.EgressAllow, Proxy: c.EgressProxy, ProxyResolves: c.EgressProxyResolves, NoProxy: c.EgressNoProxy, CAFile: c.EgressCAFile,
	})
}

// buildHost completes n.features and constructs the features.
func (n *Node) buildHost() (err error) {
	if err := requireControls(features); err != nil {
		return err
	}
	n.features.Outcomes = n.outcomes
	n.features.OffersAccounts = len(n.cfg.Sandbox.AccountUIDs) > 0
	n.features.Disk = n.disk
	n.features.Devices = n.devices
	n.features.CredentialHelpers = n.cfg.CredentialHelpers
	n.features.MemoryBytes = n.offer.Load().capacity.MemoryBytes
	n.features.SandboxMemory = n.sandboxMemory
	n.features.TakenMemory = n.takenMemory
	n.features.Agent = n.agentProgram
	if n.gvisor != nil {
		n.features.BootGuest = n.gvisor.Boot
		n.features.MaxSpares = spareLimit(n.warmMax(), n.features.MemoryBytes)
	}
	n.features.Go(n.watchDisk)
	n.publishOffer()
	if err = n.features.Build(features...); err == nil {
		n.features.Transfers.Serve(n.features.RPC, n.registry)
		n.attachGrade()
	}
	return err
}
