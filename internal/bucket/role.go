package bucket

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

const metadataTimeout = 5 * time.Second

// Role holds the credentials of the machine's or container's role. It fetches them when they
// are first needed, and again before they expire. It is safe for concurrent use.
type Role struct{ credentials *credentials.Credentials }

// NewRole takes Config.MetadataURL and Config.Region, which may be empty. It makes no request.
func NewRole(metadataURL, region string) *Role {
	// Without a proxy, which would return the credentials of its own host.
	direct := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: metadataTimeout}
	source := &credentials.IAM{Endpoint: strings.TrimSuffix(metadataURL, "/"), Client: direct, Region: region}
	return &Role{credentials.New(roleProvider{source})}
}

// roleProvider keeps a failure of the metadata service from passing for one of the bucket.
type roleProvider struct{ *credentials.IAM }

func (p roleProvider) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	value, err := p.IAM.RetrieveWithCredContext(cc)
	if err != nil {
		return value, fmt.Errorf("get the credentials of the machine's role: %v", err)
	}
	return value, nil
}
