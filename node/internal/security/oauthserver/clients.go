package oauthserver

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode"

	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/settings"
	"holdfast/node/internal/security/sso"
)

const (
	registeredPrefix = "hfc_"
	maxClientIDBytes = 1024 // it travels in a cookie
	maxDocumentBytes = 16 << 10
	documentTimeout  = 5 * time.Second
)

var fetchDocuments = settings.Define("mcp.client_metadata_documents", "Accept HTTPS URLs as OAuth client IDs; servers then fetch them.", true, nil)

// metadata is what a client says about itself.
type metadata struct {
	ID           string   `json:"client_id"`
	Name         string   `json:"client_name,omitempty"`
	RedirectURIs []string `json:"redirect_uris"`
}

// Register implements RFC 7591. Anyone may register anything, so storing or signing
// a registration would prove nothing: the client ID is the metadata itself.
func (s *Server) Register(_ context.Context, _ *pipeline.Caller, body []byte) (any, error) {
	var m metadata
	if json.Unmarshal(body, &m) != nil || len(m.RedirectURIs) == 0 {
		return nil, &Error{"invalid_client_metadata", "send a JSON object with a list of redirect_uris"}
	}
	// Editors list a custom scheme beside usable URIs. The response says which count.
	refusal := checkRedirect(m.RedirectURIs[0])
	if m.RedirectURIs = slices.DeleteFunc(m.RedirectURIs, func(uri string) bool { return checkRedirect(uri) != nil }); len(m.RedirectURIs) == 0 {
		return nil, refusal
	}
	m.ID = rand.Text()[:12] // tells installations of one program apart
	encoded, err := json.Marshal(m)
	id := registeredPrefix + base64.RawURLEncoding.EncodeToString(encoded)
	if len(id) > maxClientIDBytes {
		return nil, &Error{"invalid_client_metadata", "client_name and redirect_uris are too long: use at most 700 bytes in all"}
	}
	return map[string]any{
		"client_id": id, "client_name": m.Name, "redirect_uris": m.RedirectURIs, "scope": scope,
		"token_endpoint_auth_method": "none", "grant_types": grantTypes, "response_types": []string{"code"},
	}, err
}

// checkRedirect applies MCP's rule. ASCII keeps the consent page free of lookalikes.
func checkRedirect(uri string) error {
	if sso.CheckURL(uri) != nil || strings.ContainsFunc(uri, func(r rune) bool { return r <= ' ' || r > '~' || r == '#' || r == '\\' }) {
		return &Error{"invalid_redirect_uri", "a redirect URI must use https, or http on loopback, and be ASCII without a fragment"}
	}
	return nil
}

// allows compares exactly, except for the port of a loopback URI (RFC 8252, section 7.3).
func (m metadata) allows(redirect string) bool {
	portless := func(uri string) string {
		if u, err := url.Parse(uri); err == nil && u.Scheme == "http" {
			u.Host = strings.TrimSuffix(u.Host, ":"+u.Port())
			return u.String()
		}
		return uri
	}
	return checkRedirect(redirect) == nil && slices.ContainsFunc(m.RedirectURIs, func(uri string) bool { return portless(uri) == portless(redirect) })
}

func (s *Server) isDocument(id string) bool {
	u, err := url.Parse(id)
	return err == nil && u.Scheme == "https" && len(u.Path) > 1 && checkRedirect(id) == nil && fetchDocuments.Get(s.host.State)
}

// clientName checks that a client may use a redirect URI, and returns a name to display.
func (s *Server) clientName(ctx context.Context, id, redirect string) (string, error) {
	var m metadata
	if s.isDocument(id) {
		if err := s.fetch(ctx, id, &m); err != nil || m.ID != id {
			s.host.Log.Warn("cannot use an OAuth client's metadata document", "url", id, "error", err)
			return "", &Error{"invalid_client", "the application's metadata document is unreachable or invalid; without internet access, an admin should set mcp.client_metadata_documents to false"}
		}
	} else if data, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(id, registeredPrefix)); err != nil || json.Unmarshal(data, &m) != nil {
		return "", &Error{"invalid_client", "unknown client_id: remove this server from the application and add it again"}
	}
	if !m.allows(redirect) {
		return "", &Error{"invalid_request", "the application has not registered this redirect_uri"}
	}
	words := strings.FieldsFunc(m.Name, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	return fmt.Sprintf("%.60s", cmp.Or(strings.Join(words, " "), "unnamed application")), nil
}

// fetch reads a client ID metadata document, under the address rule and without redirects.
func (s *Server) fetch(ctx context.Context, id string, m *metadata) error {
	ctx, cancel := context.WithTimeout(ctx, documentTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, id, nil)
	if err != nil {
		return err
	}
	req.Close = true
	resp, err := s.host.Outbound().Transport().RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("status %d", resp.StatusCode)
	}
	return json.NewDecoder(io.LimitReader(resp.Body, maxDocumentBytes)).Decode(m)
}
