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

	PasswordID string `cbor:"810,keyasint,omitempty"` // of the latest DeleteUser of this name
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
func (m *machine) recordDeletion(u User, passwordID string) {
	if m.cluster.Level < pastUsers.Level {
		return
	}
	pastUsers.Put(m, pastUserOf(u))
	for p := range pastUsers.Scan(m, u.Name+"\x00", "") {
		p.DeletedAt = cmp.Or(p.DeletedAt, m.now)
		p.PasswordID = cmp.Or(passwordID, p.PasswordID)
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
