// Package urlinput provides the inputs that name an s3:// or https:// URL. Their content
// goes from its host to the worker, and never through a server or the blob store.
//
//   - pin.go: at submission, a server looks each URL up, and records its size and version in
//     an fsm.Remote. The policy is asked before any host is contacted, also after a redirect.
//   - list.go: a prefix is pinned as a blob that lists its objects. page.go bounds what a bucket can make the server decode.
//   - bucket.go: a bucket's key is a secret that only servers open. They sign links for workers.
//   - download.go: the worker fetches ranges of exactly that version. It waits out faults.
//
// Every connection goes through the node's outbound dialer. Signed links and queries stay out
// of errors. Pinner.LookUp and Download start goroutines, and wait for them. The locks are leaves.
package urlinput
