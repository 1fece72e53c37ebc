package sandbox

import (
	"fmt"
	"net"
)

// Secret is a file of mode 0400 that the command's user owns.
type Secret struct {
	Name  string // within SecretsFolder
	Value []byte
	// Public lets every user of the sandbox read it.
	Public bool
	// Listen, if set, makes it a Unix socket instead, on the native runtime only. It gets
	// listeners as Spec.Proxy does.
	Listen func(net.Listener) `json:"-"`
}

const (
	maxSecrets     = 64
	maxSecretBytes = 1 << 20 // of all: it is the node's memory
)

func (s Spec) validSecrets() error {
	if len(s.Secrets) == 0 {
		return nil
	}
	if len(s.Secrets) > maxSecrets {
		return invalid("Secrets", "%d, at most %d", len(s.Secrets), maxSecrets)
	}
	others := s.Mounts
	if s.Scratch != nil {
		others = append(others[:len(others):len(others)], Mount{Target: s.Scratch.Target})
	}
	if err := validTarget("Secrets", SecretsFolder, others); err != nil {
		return err
	}
	seen, total := map[string]bool{}, 0
	for i, x := range s.Secrets {
		field := fmt.Sprintf("Secrets[%d].Name", i)
		if err := cleanAbsolute(field, SecretsFolder+"/"+x.Name); err != nil {
			return err
		}
		for _, c := range x.Name {
			if c == '/' {
				return invalid(field, "%q has a slash", x.Name)
			}
		}
		if seen[x.Name] {
			return invalid(field, "%q comes twice", x.Name)
		}
		seen[x.Name], total = true, total+len(x.Value)
	}
	if total > maxSecretBytes {
		return invalid("Secrets", "%d bytes, at most %d", total, maxSecretBytes)
	}
	return nil
}
