package e2b

import (
	"context"
	"crypto/sha256"
	"encoding/base32"
	"maps"
	"strconv"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
)

const (
	// PassPort is the port in whose name a shared preview opens all ports of a sandbox.
	PassPort  = 49983
	labelPass = labelPrefix + "public"
	labelHost = labelPrefix + "host" // its maskRequestHost

	randomIDBytes = len("e2b") + 14
)

func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return strings.ToLower(base32.StdEncoding.EncodeToString(sum[:]))
}

// newID has no hyphen, which separates it from a port in a host name. That name lacks
// the namespace, so the ID ends in a checksum that no other namespace's workspace has.
func newID(namespace, seed string) string {
	start := ("e2b" + digest(seed))[:randomIDBytes]
	return start + digest(namespace + "/" + start)[:6]
}

// BelongsTo reports whether an ID was made for a namespace.
func BelongsTo(id, namespace string) bool {
	return len(id) > randomIDBytes && id[randomIDBytes:] == digest(namespace + "/" + id[:randomIDBytes])[:6]
}

// IsServiceHost reports whether a host name's first label names a port that this
// package answers itself: that of commands and files, or of the code interpreter.
func IsServiceHost(label string) bool {
	return strings.HasPrefix(label, "49983-e2b") || strings.HasPrefix(label, "49999-e2b")
}

var hostMask = lazyregexp.New(`^((\$\{PORT\}|[\w.-]){1,253}|\[[0-9a-fA-F:]+\])(:(\$\{PORT\}|\d{1,5}))?$`)

// RequestHost returns the Host that the server on a port of a workspace with some labels sees.
func RequestHost(labels []fsm.Label, port int) string {
	mask := "localhost:${PORT}" // development servers accept no other
	for _, label := range labels {
		if label.Key == labelHost && hostMask.MatchString(label.Value) {
			mask = label.Value
		}
	}
	return strings.ReplaceAll(mask, "${PORT}", strconv.Itoa(port))
}

// Pass returns the token of the shared preview that makes a sandbox public, if any.
func Pass(w *client.Workspace) string { return labelsOf(w)[labelPass] }

type publishingKey struct{}

// Publishing reports whether a request for a preview comes from publish. Anybody can give
// a workspace the name and labels of a deleted sandbox, but publish sees only IDs that
// this package has made for their owner.
func Publishing(ctx context.Context) bool { return ctx.Value(publishingKey{}) != nil }

// publish opens a sandbox's ports to whoever knows its ID, if the policy lets the caller share.
func (c *call) publish(ctx context.Context, w *client.Workspace) error {
	if c.MaxShare == 0 {
		return unsupported("public ports while previews.max_share is 0", "send trafficAccessToken")
	}
	preview, err := c.API.PreviewWorkspace(context.WithValue(ctx, publishingKey{}, true), w.Name, PassPort, client.PreviewRequest{Share: c.MaxShare})
	if err != nil {
		return err
	}
	labels := client.WorkspaceLabels(maps.Clone(labelsOf(w)))
	labels[labelPass] = preview.Token
	_, err = c.API.UpdateWorkspace(ctx, w.Name, client.WorkspaceOptions{Labels: &labels})
	return err
}
