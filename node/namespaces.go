package node

import (
	"fmt"

	"holdfast/fsm"
)

// maxNodeNamespaces leaves room for paths and devices among a node's 64 abilities.
const maxNodeNamespaces = 16

// validateNamespaces accepts a namespace that does not exist, because a node may start before it is created.
func validateNamespaces(names []string) error {
	if len(names) > maxNodeNamespaces {
		return fmt.Errorf("%d names, at most %d; leave the key out to admit all", len(names), maxNodeNamespaces)
	}
	for _, name := range names {
		if err := fsm.ValidateNamespace(name); err != nil {
			return err
		}
	}
	return nil
}
