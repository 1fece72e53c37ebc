package api

import (
	"crypto/rand"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"holdfast/node/api/internal/core"
)

// Config is what the API needs. Backend, Authenticator, Policy, Grants, Audit
// and Minter must be given.
type Config struct {
	Backend       Backend
	Authenticator Authenticator
	Policy        Policy
	Grants        Grants
	Audit         Audit
	Minter        Minter
	Limits        Limits
	Logger        hclog.Logger         // default: none
	Registry      *prometheus.Registry // holds the API's metrics and is what /metrics shows; default: a new one
	Now           func() time.Time     // default time.Now
	Rand          io.Reader            // of request IDs; default crypto/rand
	Version       string               // of the program, for the API's description
}

// Limits bound the API. Zero values take the defaults.
type Limits core.Limits

func (c Config) withDefaults() (Config, error) {
	if c.Backend == nil || c.Authenticator == nil || c.Policy == nil || c.Grants == nil || c.Audit == nil || c.Minter == nil {
		return c, fmt.Errorf("api: Backend, Authenticator, Policy, Grants, Audit and Minter must be given")
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	if c.Registry == nil {
		c.Registry = prometheus.NewRegistry()
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Rand == nil {
		c.Rand = rand.Reader
	}
	if c.Version == "" {
		c.Version = "dev"
	}
	return c, nil
}
