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

	Last CredentialIDs `cbor:"810,keyasint,omitzero"` // at the same person's latest deletion
}

func (p pastUser) key() string { return p.Name + "\x00" + sortableKey(uint64(p.CreatedAt)) }

var pastUsers = DefineTable(Table[pastUser]{Name: "past_users", Section: 94, Level: InventoryLevel, Key: pastUser.key})

const maxPastUsers = maxUsers

func pastUserOf(u User) pastUser { return pastUser{Name: u.Name, CreatedAt: u.CreatedAt} }

// pastOriginalOf returns the row of a user's Original, which all who were restored from it share.
func pastOriginalOf(r Reader, u User) (pastUser, bool) {
	o := u.Original()
	return pastUsers.Get(r, pastUser{Name: o.Name, CreatedAt: o.CreatedAt}.key())
}

func wasDeleted(r Reader, u User) bool {
	p, _ := pastUsers.Get(r, pastUserOf(u).key())
	return p.DeletedAt != 0
}

// recordDeletion marks a user as deleted, together with the same person's users on earlier clusters.
func (m *machine) recordDeletion(u User, last CredentialIDs) {
	if m.cluster.Level < pastUsers.Level {
		return
	}
	pastUsers.Put(m, pastUserOf(u))
	for p := range pastUsers.Scan(m, u.Name+"\x00", "") {
		if p.DeletedAt == 0 {
			p.DeletedAt, p.Last = m.now, last
			pastUsers.Put(m, p)
		}
	}
	if original, recorded := pastOriginalOf(m, u); recorded {
		original.Last = cmp.Or(last, original.Last)
		pastUsers.Put(m, original)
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
