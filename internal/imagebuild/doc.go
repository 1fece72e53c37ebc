// Package imagebuild makes an image by running steps in a writable workspace.
//
// A Builder acts only through an API client, so the caller's quotas and the policy apply.
// Each step ends with a named save, whose name is a hash of the caller, the base image, the
// files before the step and the step itself. So a later build can resume from it. The
// result has one layer more than its base.
//
// The last save is all the state of a build. The workspace only serves to get from one save
// to the next: it is created when a step has to run, and replaced if it was interrupted.
//
// What a command writes to /dev/shm, /etc/hosts or /etc/resolv.conf is discarded. After a step from the
// cache, the next one does not find the sockets of earlier steps or, on gVisor, their FIFOs.
//
// A Builder is not safe for concurrent use, nor are those that came from the same Start.
// Each workspace has a goroutine that renews its Lease and the saves that the build needs, until Close.
package imagebuild
