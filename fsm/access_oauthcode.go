package fsm

// maxRedeemedCodes is far above the sign-ins of one minute, a code's lifetime.
const maxRedeemedCodes = 10_000

// RedeemedCode is an OAuth authorization code that was exchanged for a session.
type RedeemedCode struct {
	ID        string `cbor:"1,keyasint"`
	Session   string `cbor:"2,keyasint"`
	ExpiresAt int64  `cbor:"3,keyasint"`
}

func (c *RedeemedCode) validate() error { return validateText("id", c.ID, 1, maxNameBytes) }

// RedeemedCodes holds each code at least until it expires.
var RedeemedCodes = DefineTable(Table[RedeemedCode]{
	Name: "redeemed_codes", Section: 175, Level: 2, Backup: BackupOmit, Key: func(c RedeemedCode) string { return c.ID },
})

// CmdRedeemCode records the first use of a code, with a Result.Count of 1. Otherwise
// it ends every session made from the code (RFC 6749, section 4.1.2).
var CmdRedeemCode = DefineCommand(175, "redeem_code", 2, func(tx *Tx, c *RedeemedCode) Result {
	for _, old := range RedeemedCodes.List(tx, "") {
		if tx.Now() >= old.ExpiresAt {
			RedeemedCodes.Delete(tx, old.ID)
		}
	}
	if first, used := RedeemedCodes.Get(tx, c.ID); used || tx.Now() >= c.ExpiresAt || RedeemedCodes.Len(tx) >= maxRedeemedCodes {
		Sessions.Delete(tx, first.Session)
		Sessions.Delete(tx, c.Session)
		return Result{}
	}
	RedeemedCodes.Put(tx, *c)
	return Result{Count: 1}
})
