// Package handover lists, stops and transfers what a principal owns or has issued. All of it works
// on fsm.State.Inventory, in that order. Callers have passed a read barrier, and authorize the request.
//
// A failure to stop or transfer one entry is reported with that entry, and the rest goes on.
// Repeating a request finds only what is left to do.
//
// The package starts no goroutine and takes no lock.
package handover
