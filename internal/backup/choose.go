package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// ScheduledSuffix follows the cluster in the series of scheduled backups.
const ScheduledSuffix = "-scheduled"

// ClusterOf returns the start of the ID of the cluster that made a backup.
func ClusterOf(name string) string {
	_, series, _ := ParseName(name)
	return strings.TrimSuffix(series, ScheduledSuffix)
}

// SeveralClustersError means that "the newest backup" is ambiguous.
type SeveralClustersError struct {
	Location string
	Newest   []string // the newest backup of each cluster, oldest first
}

func (e *SeveralClustersError) Error() string {
	text := fmt.Sprintf("%s has backups of %d clusters:", e.Location, len(e.Newest))
	for _, name := range e.Newest {
		text += fmt.Sprintf("\n  %q, whose newest is %q", ClusterOf(name), name)
	}
	return text
}

// Newest returns the name of a cluster's newest backup. The cluster is given by its ID,
// or as ClusterOf returns it. Without one, a location that has backups of several
// gives a *SeveralClustersError.
func (r *Repository) Newest(ctx context.Context, cluster string) (string, error) {
	names, err := Names(ctx, r.loc)
	if err != nil {
		return "", err
	}
	newest := map[string]string{}
	for _, name := range names {
		of := ClusterOf(name)
		if cluster == "" || of == cluster || of == fmt.Sprintf("%.8s", cluster) {
			newest[of] = name
		}
	}
	found := slices.Sorted(maps.Values(newest))
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return "", &SeveralClustersError{Location: r.loc.String(), Newest: found}
	case cluster != "":
		return "", fmt.Errorf("%s has %w of cluster %q", r.loc, ErrNoBackup, cluster)
	}
	return "", fmt.Errorf("%s has %w yet", r.loc, ErrNoBackup)
}
