package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"holdfast/client"
)

// LeftoverTable has a column for the reasons only if there are any.
func (a *App) LeftoverTable(items []client.Leftover) *Table {
	head := []string{"KIND", "ID", "NAME", "NAMESPACE", "OWNER"}
	if slices.ContainsFunc(items, func(item client.Leftover) bool { return item.Reason != "" }) {
		head = append(head, "REASON")
	}
	t := a.Table(head...)
	for _, item := range items {
		t.Row([]string{item.Kind, item.ID, item.Name, item.Namespace, item.Owner, item.Reason}[:len(head)]...)
	}
	return t
}

// NoteLeftovers prints entries to standard error, so that standard output has only a command's own result.
func (a *App) NoteLeftovers(items []client.Leftover) {
	if !a.JSON && !a.Quiet && len(items) > 0 {
		a.LeftoverTable(items).PrintThings(a.Err)
	}
}

// CountKinds returns a text such as "1 job(s), 2 token(s)".
func CountKinds(counts map[string]int) string {
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprintf("%d %s(s)", counts[kind], Clean(kind)))
	}
	return strings.Join(parts, ", ")
}

// WarnOfFailures prints why entries could not be stopped or transferred.
func (a *App) WarnOfFailures(l *client.Leftovers) {
	for _, item := range l.Items {
		if item.Error != "" {
			a.Warn("%s", Clean(item.Kind+" "+item.ID+": "+item.Error))
		}
	}
}

// May reports whether the caller holds an action. Trying it instead would be recorded as a denial.
func May(ctx context.Context, cl *client.Client, action string) bool {
	d, err := cl.CanI(ctx, action)
	return err == nil && d.Allowed
}

// NoteStranded follows a change that may have taken rights from many. It lists the work that they have left.
func (a *App) NoteStranded(ctx context.Context, cl *client.Client) {
	if a.Quiet || !May(ctx, cl, "list-owned") {
		return
	}
	l, err := cl.ListOwned(ctx, client.LeftoverQuery{})
	if err != nil {
		a.Note("%s", Clean(err.Error()))
	} else if len(l.Items) > 0 {
		a.NoteLeftovers(l.Items)
		a.Note("the owners of %s have lost a right; 'holdfast user leftovers' lists this work again", CountKinds(l.Counts))
	}
}
