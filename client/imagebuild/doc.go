// Package imagebuild makes an image by running steps in a writable workspace.
//
// A Builder acts only through an API client, so the caller's quotas and the policy apply.
// After each step it stops the workspace, which ends the step's processes, and keeps the
// files as a named save. The save's name is a hash of the caller, the base image and all
// steps so far, so a later build can resume from it. The result has one layer more than its base.
//
// A Builder is not safe for concurrent use, and starts no goroutine that outlives a call.
package imagebuild
