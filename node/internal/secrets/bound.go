package secrets

import (
	"fmt"

	"holdfast/fsm"
)

// BoundTo returns a secret if its current value is a credential for host.
func BoundTo(r fsm.Reader, namespace, name, host string) (fsm.StoredSecret, bool) {
	secret, _ := fsm.Secrets.Get(r, fsm.SecretKey(namespace, name))
	binding := secret.Current().Binding
	return secret, binding != nil && binding.Host == host && binding.S3Endpoint == ""
}

// CheckReadable returns an error if only the egress proxy may have a secret's value.
func CheckReadable(secret fsm.StoredSecret) error {
	if b := secret.Current().Binding; b != nil && b.S3Endpoint != "" {
		return fmt.Errorf("secret %q is the key of a bucket and cannot be read: use --input s3://BUCKET/KEY", secret.Name)
	} else if b != nil {
		return fmt.Errorf("secret %q is bound to %s and cannot be read: use --credential VAR=%[1]s", secret.Name, b.Host)
	}
	return nil
}
