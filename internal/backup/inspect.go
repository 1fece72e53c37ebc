package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// Inspection is what a backup's index and state say of it.
type Inspection struct {
	Info
	// Damage says why the backup cannot be restored. If its index is the cause,
	// Info has only the name and the time.
	Damage string `json:"damage,omitempty"`
}

// Inspect reads a backup's whole index and state, but not its content. Damage is not
// an error; a location that cannot be read is.
func (r *Repository) Inspect(ctx context.Context, name string) (Inspection, error) {
	b, err := r.open(ctx, name)
	if unusable(err) { // a download that was cut looks the same
		b, err = r.open(ctx, name)
	}
	if err == nil {
		b.Close()
		return Inspection{Info: b.Info}, nil
	}
	if !unusable(err) {
		return Inspection{}, err
	}
	found := Inspection{Damage: err.Error()}
	if err := r.requireBackup(ctx, name); err != nil { // it may just have been deleted
		return Inspection{}, err
	}
	if found.Info, err = r.Stat(ctx, name); err != nil {
		at, _, _ := ParseName(name)
		found.Info = Info{Name: name, CreatedAt: at}
	}
	return found, nil
}

func (r *Repository) requireBackup(ctx context.Context, name string) error {
	names, err := Names(ctx, r.loc)
	if err == nil && !slices.Contains(names, name) {
		return fmt.Errorf("%s has %w named %q", r.loc, ErrNoBackup, name)
	}
	return err
}

// InspectAll inspects every backup, oldest first. It goes on past one that cannot be
// read, so it may return both results and an error.
func (r *Repository) InspectAll(ctx context.Context) (all []Inspection, _ error) {
	names, failed := Names(ctx, r.loc)
	for _, name := range names {
		found, err := r.Inspect(ctx, name)
		switch {
		case ctx.Err() != nil:
			return all, ctx.Err()
		case err == nil:
			all = append(all, found)
		case !errors.Is(err, ErrNoBackup):
			failed = errors.Join(failed, err)
		}
	}
	return all, failed
}

// Damaged returns those of some backups that cannot be restored.
func Damaged(all []Inspection) []Inspection {
	return slices.DeleteFunc(slices.Clone(all), func(b Inspection) bool { return b.Damage == "" })
}
