// Package owners decides what work may still do once its owner has lost a right. What a
// principal owns is in fsm.State.Inventory, and package work/handover stops and transfers it.
//
//   - A task never reads a secret's value that was set after its owner lost the right to it.
//   - What it uses without reading it (a credential in the proxy, the key of a bucket or a registry,
//     a mount) goes on unless a rule of the policy forbids it.
//   - A mount gives no more than a mount of the directory that a rule or the node's offer names. That
//     is decided at each start, so without its rule a mount goes on with what the offer gives.
//   - A token that has merely expired has lost nothing.
//
// Rights can be lost in many ways, so no time of loss is kept. Instead, setting a secret records
// the owners of work who have the right to it then: see Rights.Readers.
//
// The package starts no goroutine and takes no lock.
//
// Rules see a revoked or suspended token or a deleted user with their last name and roles. For a
// deleted user, that leaves out a role from an identity provider.
package owners
