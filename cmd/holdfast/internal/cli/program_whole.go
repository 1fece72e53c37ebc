//go:build !clientonly

package cli

// IsClientProgram reports whether this is holdfast-client.
const IsClientProgram = false
