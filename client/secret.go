package client

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"time"
	"unicode/utf8"
)

// SecretRef gives a task a stored secret of its namespace.
type SecretRef struct {
	Name     string `json:"name" minLength:"1" maxLength:"64" doc:"A stored secret of the task's namespace"`
	Env      string `json:"env,omitempty" maxLength:"128" doc:"Set this variable instead of creating /run/secrets/NAME"`
	Optional bool   `json:"optional,omitempty" doc:"Run without the secret if it does not exist"`
}

// SecretValue is the content of a stored secret.
type SecretValue struct {
	Value       string `json:"value,omitempty" maxLength:"16384" writeOnly:"true" doc:"Text; never returned"`
	ValueBase64 []byte `json:"value_base64,omitempty" writeOnly:"true" doc:"Bytes, base64; cannot be combined with value"`

	// A new version inherits the fields below that are left unset.
	Host       string  `json:"host,omitempty" maxLength:"260" doc:"Bind the value to HOST[:PORT]: tasks can use it as a credential, but not read it"`
	Fallback   *string `json:"fallback,omitempty" maxLength:"64" doc:"Secret to use while the host rejects this one; empty removes it"`
	DailyLimit *uint64 `json:"daily_limit,omitempty" doc:"Most requests per UTC day; 0 removes the limit"`

	S3Endpoint string `json:"s3_endpoint,omitempty" maxLength:"300" doc:"Instead of host: the value is ACCESS_KEY:SECRET_KEY[:SESSION_TOKEN], anonymous or instance-role for this S3 service, and serves only inputs that name s3:// URLs. The secret's name is s3.BUCKET, or s3 for all buckets"`
	S3Region   string `json:"s3_region,omitempty" maxLength:"64" doc:"With s3_endpoint; default the region in an Amazon endpoint's name, or us-east-1"`

	S3Encryption string `json:"s3_encryption,omitempty" maxLength:"64" doc:"With s3_endpoint: the server-side encryption that new objects ask for, AES256, aws:kms or aws:kms:dsse"`
	S3KMSKey     string `json:"s3_kms_key,omitempty" maxLength:"2048" doc:"With s3_encryption: the ID or ARN of its KMS key"`
}

// SecretImport sets several secrets atomically.
type SecretImport struct {
	Secrets []Secret `json:"secrets" minItems:"1" maxItems:"1000"`
}

// SecretRollback selects the version whose value becomes current again.
type SecretRollback struct {
	Version uint32 `json:"version,omitempty" doc:"Default: the one before the current version"`
}

// SecretInfo describes a stored secret, without its value.
type SecretInfo struct {
	Namespace  string     `json:"namespace"`
	Name       string     `json:"name"`
	Version    uint32     `json:"version"`
	UpdatedAt  time.Time  `json:"updated_at"`
	Age        Duration   `json:"age" doc:"Time since the current value was first stored"`
	Overdue    bool       `json:"overdue" doc:"The value is older than the setting secrets.max_age"`
	Uses       uint64     `json:"uses"`
	LastUsedAt *time.Time `json:"last_used_at,omitempty"`
	UsesToday  uint64     `json:"uses_today" doc:"Since 00:00 UTC"`
	Host       string     `json:"host,omitempty" doc:"The destination that the secret is bound to"`
	Fallback   string     `json:"fallback,omitempty"`
	DailyLimit uint64     `json:"daily_limit,omitempty"`
	S3Endpoint string     `json:"s3_endpoint,omitempty" doc:"Set if the secret is the key of a bucket"`
	S3Region   string     `json:"s3_region,omitempty"`

	S3Encryption string `json:"s3_encryption,omitempty"`
	S3KMSKey     string `json:"s3_kms_key,omitempty"`

	Work *SecretWork `json:"work,omitempty" doc:"After a change, and with the history"`
}

// SecretList is a list of secrets.
type SecretList struct {
	Secrets []SecretInfo `json:"secrets"`
	Next    string       `json:"next,omitempty" doc:"Pass as after to get the next page"`

	Work *SecretWork `json:"work,omitempty" doc:"After an import"`
}

// SecretHistory is a secret with the versions that can be restored.
type SecretHistory struct {
	SecretInfo
	Versions []SecretVersion `json:"versions" doc:"Oldest first"`
}

// SecretVersion describes one version of a secret.
type SecretVersion struct {
	Version      uint32    `json:"version"`
	CreatedAt    time.Time `json:"created_at"`
	CreatedBy    string    `json:"created_by"`
	RestoredFrom uint32    `json:"restored_from,omitempty" doc:"The version that a rollback copied"`
}

// Secrets lists all secrets of the client's namespace by name.
func (c *Client) Secrets(ctx context.Context, opts ...CallOption) (*SecretList, error) {
	all := &SecretList{Secrets: []SecretInfo{}}
	query := c.readQuery(opts)
	for {
		page, err := getAs[SecretList](ctx, c, "list secrets", "/v1/secrets", query)
		if err != nil {
			return nil, err
		}
		all.Secrets = append(all.Secrets, page.Secrets...)
		if page.Next == "" {
			return all, nil
		}
		query.Set("after", page.Next)
	}
}

// SecretHistory describes a secret and its recent versions.
func (c *Client) SecretHistory(ctx context.Context, name string, opts ...CallOption) (*SecretHistory, error) {
	return getAs[SecretHistory](ctx, c, "get a secret's history", secretPath(name), c.readQuery(opts))
}

// SetSecret creates a secret or adds a version to it.
func (c *Client) SetSecret(ctx context.Context, name string, value SecretValue, opts ...CallOption) (*SecretInfo, error) {
	value.Value, value.ValueBase64 = textOrBytes(value.Value, value.ValueBase64)
	return mutateAs[SecretInfo](ctx, c, "set a secret", http.MethodPut, secretPath(name), value, opts)
}

// ImportSecrets sets up to 1,000 secrets: all of them or none.
func (c *Client) ImportSecrets(ctx context.Context, secrets []Secret, opts ...CallOption) (*SecretList, error) {
	secrets = slices.Clone(secrets)
	for i, s := range secrets {
		secrets[i].Value, secrets[i].ValueBase64 = textOrBytes(s.Value, s.ValueBase64)
	}
	return mutateAs[SecretList](ctx, c, "import secrets", http.MethodPost, "/v1/secrets", SecretImport{secrets}, opts)
}

// RollbackSecret adds a version with the value of an earlier one. Version 0 means
// the one before the current version.
func (c *Client) RollbackSecret(ctx context.Context, name string, version uint32, opts ...CallOption) (*SecretInfo, error) {
	return mutateAs[SecretInfo](ctx, c, "roll back a secret", http.MethodPost, secretPath(name)+"/rollback", SecretRollback{version}, opts)
}

// DeleteSecret deletes a secret and its history.
func (c *Client) DeleteSecret(ctx context.Context, name string, opts ...CallOption) error {
	return c.mutate(ctx, "delete a secret", http.MethodDelete, secretPath(name), nil, nil, opts)
}

func secretPath(name string) string { return "/v1/secrets/" + url.PathEscape(name) }

// textOrBytes sends invalid UTF-8 as bytes, because JSON would silently alter it.
func textOrBytes(text string, raw []byte) (string, []byte) {
	if len(raw) == 0 && !utf8.ValidString(text) {
		return "", []byte(text)
	}
	return text, raw
}
