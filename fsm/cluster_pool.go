package fsm

import "errors"

// maxPoolRecords leaves room for the setting's 32 pools and those that it has just dropped.
const maxPoolRecords = 64

// MaxPoolAbilities bounds PoolRecord.Abilities.
const MaxPoolAbilities = maxAbilities

// PoolRecord is the most that a pool's workers have offered since it last started from zero.
// It outlasts them, so that an empty pool still knows which work it could run.
type PoolRecord struct {
	Name        string   `cbor:"1,keyasint"`
	CPUMillis   int64    `cbor:"2,keyasint,omitempty"`
	MemoryBytes int64    `cbor:"3,keyasint,omitempty"`
	DiskBytes   int64    `cbor:"4,keyasint,omitempty"` // 0 until a worker has reported its disk
	Abilities   []string `cbor:"5,keyasint,omitempty"`
	EmptySince  int64    `cbor:"6,keyasint,omitempty"` // Unix ns; 0 while a worker takes tasks
}

// Pools has a row for each pool of the setting workers.pools that has had a worker.
var Pools = DefineTable(Table[PoolRecord]{
	Name: "pools", Section: 108, Level: PoolLevel, Backup: BackupOmit, Key: func(p PoolRecord) string { return p.Name },
})

// SetPool replaces or deletes a pool's record.
type SetPool struct {
	Pool   PoolRecord `cbor:"1,keyasint"`
	Empty  bool       `cbor:"2,keyasint,omitempty"` // sets EmptySince to the command's time
	Delete bool       `cbor:"3,keyasint,omitempty"`
}

func (c *SetPool) validate() error {
	return errors.Join(validateText("name", c.Pool.Name, 1, maxNameBytes), validateAbilities(c.Pool.Abilities))
}

// CmdSetPool is the leader's.
var CmdSetPool = DefineCommand(108, "set_pool", PoolLevel, func(tx *Tx, c *SetPool) Result {
	if c.Delete {
		Pools.Delete(tx, c.Pool.Name)
		return Result{}
	}
	if _, known := Pools.Get(tx, c.Pool.Name); !known && len(Pools.List(tx, "")) >= maxPoolRecords {
		return refuse(CodeConflict, "too many pools: max %d", maxPoolRecords)
	}
	if c.Empty {
		c.Pool.EmptySince = tx.Now()
	}
	Pools.Put(tx, c.Pool)
	return Result{}
})

// Worker returns an idle worker of the pool. The state does not know its labels.
func (r PoolRecord) Worker() WorkerView {
	w := WorkerView{
		Abilities: r.Abilities, TotalCPUMillis: r.CPUMillis, TotalMemoryBytes: r.MemoryBytes,
		Disk:    WorkerDisk{Known: r.DiskBytes > 0, TotalBytes: r.DiskBytes},
		Devices: DeviceOfferOf(r.Abilities).On(r.CPUMillis, r.MemoryBytes),
	}
	w.Namespaces = NamespacesOf(r.Abilities)
	return w.Idle()
}
