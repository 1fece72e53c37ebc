package settings

import (
	"fmt"

	"holdfast/internal/lazyregexp"
)

var itemName = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// NamedList returns a validator for a list of uniquely named items. check returns
// an item's name and what else is wrong with it.
func NamedList[T any](limit int, check func(T) (name string, err error)) func([]T) error {
	return func(items []T) error {
		if len(items) > limit {
			return fmt.Errorf("too many items: %d (max %d)", len(items), limit)
		}
		seen := map[string]bool{}
		for i, item := range items {
			name, err := check(item)
			switch {
			case !itemName.MatchString(name):
				return fmt.Errorf("item %d needs a name of 1 to 63 letters, digits, dots, hyphens or underscores", i+1)
			case seen[name]:
				return fmt.Errorf("the name %s is used twice", name)
			case err != nil:
				return fmt.Errorf("%s: %w", name, err)
			}
			seen[name] = true
		}
		return nil
	}
}
