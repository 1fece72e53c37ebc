// Package tree reads the sources of a Dockerfile's COPY. The client uses it for a build's
// context, and a node for the root of another stage.
//
// Links are resolved with the tree as "/". The tree may change meanwhile, and its
// owner may be hostile: nothing outside it, and nothing hidden, is ever read.
//
// The result is a tar whose names are relative to the copy's destination. A source that
// is a directory starts with the entry ".". Any other source is one entry with FileRecord.
package tree
