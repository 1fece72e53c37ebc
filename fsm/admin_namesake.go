package fsm

import (
	"cmp"
	"slices"
)

// pastUser is a user whom a backup may have, and this cluster does not. The time of creation
// tells them from others of that name. Unlike a FormerOwner, the row outlasts what they left behind.
type pastUser struct {
	Name      string `cbor:"1,keyasint"`
	CreatedAt int64  `cbor:"2,keyasint,omitempty"`
	// DeletedAt is zero while the present user of that name is the same person, because
	// they were created again on a new cluster before a restore.
	DeletedAt int64 `cbor:"3,keyasint,omitempty"`
}

func (p pastUser) key() string { return p.Name + "\x00" + sortableKey(uint64(p.CreatedAt)) }

var pastUsers = DefineTable(Table[pastUser]{Name: "past_users", Section: 94, Level: InventoryLevel, Key: pastUser.key})

const maxPastUsers = maxUsers

func pastUserOf(u User) pastUser { return pastUser{Name: u.Name, CreatedAt: u.CreatedAt} }

func wasDeleted(r Reader, u User) bool {
	p, _ := pastUsers.Get(r, pastUserOf(u).key())
	return p.DeletedAt != 0
}

// recordDeletion marks a user as deleted, together with the same person's users on earlier clusters.
func (m *machine) recordDeletion(u User) {
	if m.cluster.Level < pastUsers.Level {
		return
	}
	pastUsers.Put(m, pastUserOf(u))
	for p := range pastUsers.Scan(m, u.Name+"\x00", "") {
		p.DeletedAt = cmp.Or(p.DeletedAt, m.now)
		pastUsers.Put(m, p)
	}
	m.trimPastUsers()
}

// trimPastUsers keeps the latest deletions.
func (m *machine) trimPastUsers() {
	excess := pastUsers.Len(m) - maxPastUsers
	if excess <= 0 {
		return
	}
	rows := pastUsers.List(m, "")
	slices.SortStableFunc(rows, func(a, b pastUser) int { return cmp.Compare(a.DeletedAt, b.DeletedAt) })
	for _, p := range rows[:excess] {
		pastUsers.Delete(m, p.key())
	}
}

// separateNamesakes deletes from the backup m each user whose name belongs to somebody else in
// the cluster. Two users of one name count as one person, unless either side has deleted the other's.
func (m *machine) separateNamesakes(own View) {
	if m.cluster.Level < pastUsers.Level {
		return
	}
	for saved := range Users.Scan(m, "", "") {
		present, taken := Users.Get(own, saved.Name)
		switch {
		case !taken, present.CreatedAt == saved.CreatedAt:
		case wasDeleted(own, saved), wasDeleted(m, present):
			m.deleteUser(saved)
		default:
			pastUsers.Put(m, pastUserOf(saved))
		}
	}
	secretTotals.store(m, nil) // a deletion adjusts them, but the restore charges the backup's secrets anew
}

// mergedNamesakes lists the users who were created separately in the cluster and in the backup, and
// whom a restore takes for one person. That is wrong if the deletion of one was not recorded.
func mergedNamesakes(own, backup View) []string {
	var names []string
	for saved := range Users.Scan(backup, "", "") {
		present, taken := Users.Get(own, saved.Name)
		createdTwice := taken && present.CreatedAt != saved.CreatedAt
		if createdTwice && !wasDeleted(own, saved) && !wasDeleted(backup, present) {
			names = append(names, saved.Name)
		}
	}
	return names
}

// reviveRestoredUsers brings the list of deleted users in line with a restore.
func reviveRestoredUsers(tx *Tx) {
	for u := range Users.Scan(tx, "", "") { // a user whom the restore brings back is no longer deleted
		pastUsers.Delete(tx, pastUserOf(u).key())
	}
	tx.trimPastUsers()
}
