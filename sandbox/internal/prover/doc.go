// Package prover is the part of the self-test that runs inside a sandbox. It reads a Challenge from standard
// input, tries each way out, and prints its findings.
//
// # Invariants
//
//   - It never writes to a file of the kernel, because opening one says enough.
//   - It runs only under its own name, as the task's user, and with a sealed file as its input.
//   - What it reports of each check is bounded.
package prover
