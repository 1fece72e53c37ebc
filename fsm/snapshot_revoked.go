package fsm

import "slices"

// RestoreOptions changes what a restore brings back.
type RestoreOptions struct {
	// KeepRevoked leaves out the users, tokens, roles, role bindings and admitting settings that the cluster has ended.
	KeepRevoked bool
	// KeepEnded keeps the cluster's results of the tasks and jobs that have ended since. See progress.
	KeepEnded bool
}

// wasSavedBy reports whether the backup m is known to be a cluster's own. One without an Origin
// is, if it signs with a key that the cluster has made: a restore discards the seeds of other keys.
func (m *machine) wasSavedBy(own *machine) bool {
	if m.cluster.Origin != "" {
		return m.cluster.Origin == own.cluster.ID
	}
	active, _ := ActiveKey(m)
	key, _ := Keyring.Get(own.tables, active.ID)
	return len(key.SigningSeed) > 0
}

// dropEndedAccess ends in the backup m what the cluster has ended since, and returns that. Whatever a
// cluster's own backup has and the cluster lacks was ended. For another backup, only recorded deletions count.
func (m *machine) dropEndedAccess(own View, unknownHistory bool) []RestoreChange {
	before := m.tables
	for u := range Users.Scan(before, "", "") {
		_, present := Users.Get(own, u.Name)
		if !present && (!unknownHistory || wasDeleted(own, u)) {
			m.deleteUser(u)
		}
	}
	for t := range tokens.Scan(before, "", "") {
		_, present := tokens.Get(own, t.ID)
		_, revoked := FormerOwners.Get(own, "token:"+t.ID)
		if !present && (!unknownHistory || revoked) {
			m.dropToken(t.ID)
		}
	}
	for b := range Bindings.Scan(before, "", "") {
		if _, present := Bindings.Get(own, b.key()); !present && !unknownHistory {
			Bindings.Delete(m, b.key())
		}
	}
	for r := range CustomRoles.Scan(before, "", "") {
		if _, present := CustomRoles.Get(own, r.Name); !present && !unknownHistory {
			CustomRoles.Delete(m, r.Name)
		}
	}
	for _, name := range admittingSettings {
		_, present := SettingValues.Get(own, name)
		if !present && (!unknownHistory || wasSet(own, name)) {
			SettingValues.Delete(m, name)
		}
	}
	secretTotals.store(m, nil) // as in separateNamesakes
	var dropped restorePreview
	for _, section := range []uint8{Users.Section, tokens.Section, Bindings.Section, CustomRoles.Section, SettingValues.Section} {
		dropped.compareTable(section, before, m.tables)
	}
	return dropped
}

// admittingSettings let in people, pages or addresses that are kept out while they are unset.
var admittingSettings = []string{
	"http.cors_origins", "http.trusted_proxies", "login.passkey_origins", "login.providers", "previews.domain", "previews.embed_origins",
}

// SettingAdmits reports whether RestoreOptions.KeepRevoked leaves a setting out once it has been unset.
func SettingAdmits(name string) bool { return slices.Contains(admittingSettings, name) }

// wasSet reports whether a setting is in a version that the cluster still has.
func wasSet(own View, name string) bool {
	for version := range SettingsHistory.Scan(own, "", "") {
		if slices.ContainsFunc(version.Settings, func(s Setting) bool { return s.Name == name }) {
			return true
		}
	}
	return false
}
