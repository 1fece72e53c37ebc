package fsm

import (
	"fmt"
	"time"

	"holdfast/fsm/internal/rowtree"
)

// The ledger sums what attempts reserved and used, by day, namespace and owner. It is
// written as attempts end, so it does not depend on how long their tasks are kept.

const (
	// LedgerDays is how long a day's rows are kept: a year, and time to report on it.
	LedgerDays = 400
	// OtherOwners stands for the owners beyond maxLedgerOwners.
	OtherOwners = "others"

	maxLedgerOwners = 200  // per namespace and day, so that new tokens cannot grow the state
	maxLedgerPruned = 1000 // rows at once, to keep a command short

	dayMillis = 24 * 60 * 60 * 1000
)

// Day counts days in UTC since 1970.
type Day int64

// DayOf returns the day of a time in Unix nanoseconds.
func DayOf(unixNano int64) Day { return Day(millisOf(unixNano) / dayMillis) }

func (d Day) startMillis() int64 { return int64(d) * dayMillis }

// key sorts as the days do.
func (d Day) key() string { return fmt.Sprintf("%06d/", d) }

func millisOf(unixNano int64) int64 { return unixNano / int64(time.Millisecond) }

// Consumption is resources multiplied by time. It has only integers, because
// floating-point results differ between processors.
type Consumption struct {
	Attempts int64 `cbor:"1,keyasint,omitempty"` // that ended
	Millis   int64 `cbor:"2,keyasint,omitempty"` // for which attempts held their reservations

	CPUReservedMicros int64 `cbor:"3,keyasint,omitempty"`
	CPUUsedMicros     int64 `cbor:"4,keyasint,omitempty"`

	// In MiB times milliseconds. Used memory is each attempt's peak, for all of its time.
	MemoryReserved int64 `cbor:"5,keyasint,omitempty"`
	MemoryUsed     int64 `cbor:"6,keyasint,omitempty"`
	DiskReserved   int64 `cbor:"7,keyasint,omitempty"`

	DeviceMillis Devices `cbor:"240,keyasint,omitempty"` // units times milliseconds

	Preemptions Preemptions `cbor:"360,keyasint,omitzero"`
}

func (c *Consumption) add(o Consumption) {
	c.Attempts += o.Attempts
	c.Millis += o.Millis
	c.Preemptions = c.Preemptions.plus(o.Preemptions)
	c.CPUReservedMicros += o.CPUReservedMicros
	c.CPUUsedMicros += o.CPUUsedMicros
	c.MemoryReserved += o.MemoryReserved
	c.MemoryUsed += o.MemoryUsed
	c.DiskReserved += o.DiskReserved
	c.DeviceMillis = c.DeviceMillis.Plus(o.DeviceMillis, 1)
}

// ledgerRow is one owner's day in a namespace. The row without an owner holds the
// day's changes to the namespace's stored files, which belong to no one user.
type ledgerRow struct {
	Day       Day         `cbor:"1,keyasint"`
	Namespace string      `cbor:"2,keyasint"`
	Owner     string      `cbor:"3,keyasint,omitempty"`
	Sum       Consumption `cbor:"4,keyasint,omitzero"`

	// StoredChange is the net change in bytes. StoredLate sums each change in KiB times
	// the seconds of the day before it. With the present size, they give the history.
	StoredChange int64 `cbor:"5,keyasint,omitempty"`
	StoredLate   int64 `cbor:"6,keyasint,omitempty"`
}

func (r ledgerRow) key() string { return r.Day.key() + r.Namespace + "/" + r.Owner }

var ledger = DefineTable(Table[ledgerRow]{
	Name: "ledger", Section: 97, Level: LedgerLevel, Backup: BackupMerge, Key: ledgerRow.key,
	// A restore charges the backup's files anew, so their earlier changes would count twice.
	Local: func(r ledgerRow) bool { return r.Owner == "" },
})

// openLedgerRow returns the row to add to. Starting a row deletes expired ones.
func (m *machine) openLedgerRow(day Day, namespace, owner string) ledgerRow {
	fresh := ledgerRow{Day: day, Namespace: namespace, Owner: owner}
	if row, ok := ledger.Get(m, fresh.key()); ok {
		return row
	}
	m.pruneLedger()
	if owner == "" || owner == OtherOwners {
		return fresh
	}
	owners := 0
	for row := range ledger.Scan(m, day.key()+namespace+"/", "") {
		if row.Owner != "" {
			owners++
		}
	}
	if owners >= maxLedgerOwners {
		return m.openLedgerRow(day, namespace, OtherOwners)
	}
	return fresh
}

// putLedgerRow is Put without a ChangeTable, which would wake the leader's duties
// after every attempt.
func (m *machine) putLedgerRow(row ledgerRow) {
	tree := m.tables.tree(ledger.Section).Put(&rowtree.Entry{Key: row.key(), Value: row})
	m.tables = m.tables.with(ledger.Section, tree)
}

func (m *machine) oldestLedgerDay() Day { return DayOf(m.now) - LedgerDays + 1 }

func (m *machine) pruneLedger() {
	pruned := 0
	oldest := DayOf(m.ageTime(m.now)) - LedgerDays + 1
	for row := range ledger.Scan(m, "", "") {
		if row.Day >= oldest || pruned == maxLedgerPruned {
			return
		}
		ledger.Delete(m, row.key())
		pruned++
	}
}

func (m *machine) dropLedgerOf(namespace string) {
	for row := range ledger.Scan(m, "", "") {
		if row.Namespace == namespace {
			ledger.Delete(m, row.key())
		}
	}
}

// disownLedger adds one owner's rows to another's, who may have some already.
func (m *machine) disownLedger(from, to string) {
	for row := range ledger.Scan(m, "", "") {
		if row.Owner != from {
			continue
		}
		ledger.Delete(m, row.key())
		row.Owner = to
		earlier, _ := ledger.Get(m, row.key())
		row.Sum.add(earlier.Sum)
		ledger.Put(m, row)
	}
}

// chargeAttempt records a task's running attempt, which ends now. r is its worker's
// report, or nil if there is none.
func (m *machine) chargeAttempt(t *task, r *AttemptResult) {
	from := m.now
	if !t.awaitsTurn {
		from = t.reservedSince()
	}
	m.charge(t, attemptSpan{from: millisOf(from), to: millisOf(m.now), reserved: &t.shape.Shape, report: r})
}

// chargeLateReport records what a superseded attempt used. Its reservation is
// charged when it is superseded, and by chargeStopping.
func (m *machine) chargeLateReport(id TaskID, r *AttemptResult) {
	t := m.tasks.get(id)
	if t == nil {
		return
	}
	began := max(t.submittedAt, m.now-int64(max(r.WallTime, 0)))
	m.charge(t, attemptSpan{from: millisOf(began), to: millisOf(m.now), report: r})
}

func (m *machine) charge(t *task, span attemptSpan) {
	if m.cluster.Level < LedgerLevel {
		return
	}
	first := max(Day(span.from/dayMillis), m.oldestLedgerDay())
	last := DayOf(m.now)
	for day := first; day <= last; day++ {
		row := m.openLedgerRow(day, NamespaceName(t.shape.Namespace), ledgerOwner(t))
		row.Sum.add(span.within(day, day))
		if day == last && span.reserved != nil && !span.counted {
			row.Sum.Attempts++
		}
		m.putLedgerRow(row)
	}
}

func ledgerOwner(t *task) string {
	if t.owner.name == "" {
		return OtherOwners
	}
	return t.owner.name
}

// attemptSpan is an attempt's time, in Unix milliseconds, and what is known of it.
type attemptSpan struct {
	from, to int64
	reserved *Shape         // optional
	report   *AttemptResult // optional
	counted  bool           // an earlier span has added it to Attempts
}

// within returns the part of the attempt that falls on some days. CPU time is
// spread evenly.
func (s attemptSpan) within(first, last Day) Consumption {
	from := max(s.from, first.startMillis())
	to := min(s.to, (last + 1).startMillis())
	if to < from {
		return Consumption{}
	}
	var c Consumption
	millis := to - from
	if s.reserved != nil {
		c.Millis = millis
		c.CPUReservedMicros = int64(s.reserved.CPUMillis) * millis
		c.MemoryReserved = wholeMiB(s.reserved.MemoryBytes) * millis
		c.DiskReserved = wholeMiB(uint64(s.reserved.DiskBytes)) * millis
		c.DeviceMillis = c.DeviceMillis.Plus(s.reserved.Devices, millis)
	}
	if s.report != nil {
		c.CPUUsedMicros = portion(max(s.report.CPUTime.Microseconds(), 0), millis, s.to-s.from)
		c.MemoryUsed = wholeMiB(s.report.MemoryPeakBytes) * millis
	}
	return c
}

// wholeMiB rounds bytes up.
func wholeMiB(bytes uint64) int64 { return int64((bytes + 1<<20 - 1) >> 20) }

// portion returns n*part/whole without overflow, and n if part is the whole.
func portion(n, part, whole int64) int64 {
	if part >= whole {
		return n
	}
	for whole > 1<<31 {
		part /= 2
		whole /= 2
	}
	return n/whole*part + n%whole*part/whole
}

// chargeStored records that a namespace's stored files grew or shrank.
func (m *machine) chargeStored(namespace string, bytes int64) {
	if m.cluster.Level < LedgerLevel {
		return
	}
	day := DayOf(m.now)
	seconds := (millisOf(m.now) - day.startMillis()) / 1000
	row := m.openLedgerRow(day, namespace, "")
	row.StoredChange += bytes
	row.StoredLate += bytes * seconds / 1024
	m.putLedgerRow(row)
}

// Account is an owner in a namespace.
type Account struct{ Namespace, Owner string }

// LedgerReport is what was reserved and used on some days.
type LedgerReport struct {
	// First is the first day asked for, or the ledger's first if that is later.
	First Day
	// Tasks includes what running attempts have reserved so far.
	Tasks map[Account]Consumption
	// StoredByteSeconds is the size of each namespace's stored files, multiplied by time.
	// Where there were none, rounding may leave a little above or below zero.
	StoredByteSeconds map[string]float64
}

// Ledger reports on the days from first to last. now is in Unix nanoseconds.
func (s *State) Ledger(first, last Day, now int64) LedgerReport {
	s.mu.RLock()
	tables := s.m.tables
	now = max(now, s.m.now)
	first = max(first, s.m.firstRecordedDay(now))
	report := LedgerReport{First: first, Tasks: s.m.runningConsumption(first, last, now)}
	s.mu.RUnlock()

	for row := range ledger.Scan(tables, "", first.key()) {
		if row.Day > last {
			break
		}
		if row.Owner != "" {
			addConsumption(report.Tasks, Account{row.Namespace, row.Owner}, row.Sum)
		}
	}
	report.StoredByteSeconds = storedByteSeconds(tables, first, last, now)
	return report
}

func addConsumption(sums map[Account]Consumption, a Account, c Consumption) {
	sum := sums[a]
	sum.add(c)
	sums[a] = sum
}

// firstRecordedDay is the day of the oldest row or running attempt.
func (m *machine) firstRecordedDay(now int64) Day {
	first := DayOf(now)
	if oldest := m.tables.tree(ledger.Section).First(); oldest != nil {
		first = min(first, ledger.rowOf(oldest).Day)
	}
	for _, n := range m.nodeOrder {
		for t := n.running.head; t != nil; t = t.next {
			first = min(first, DayOf(t.startedAt))
		}
	}
	return max(first, DayOf(now)-LedgerDays+1)
}

func (m *machine) runningConsumption(first, last Day, now int64) map[Account]Consumption {
	sums := map[Account]Consumption{}
	for _, n := range m.nodeOrder {
		for t := n.running.head; t != nil; t = t.next {
			span := attemptSpan{from: millisOf(t.reservedSince()), to: millisOf(now), reserved: &t.shape.Shape}
			if c := span.within(first, last); c.Millis > 0 {
				addConsumption(sums, Account{NamespaceName(t.shape.Namespace), ledgerOwner(t)}, c)
			}
		}
	}
	return sums
}

// storedByteSeconds starts from the present sizes, as if they had held throughout,
// and takes back each change for the time before it happened.
func storedByteSeconds(tables View, first, last Day, now int64) map[string]float64 {
	sums := map[string]float64{}
	from := first.startMillis()
	to := min((last + 1).startMillis(), millisOf(now))
	if to <= from {
		return sums
	}
	for u := range blobUsages.Scan(tables, "", "") {
		sums[u.Namespace] = float64(u.Bytes) * float64(to-from) / 1000
	}
	for row := range ledger.Scan(tables, "", first.key()) {
		if row.Owner != "" {
			continue
		}
		before := min(row.Day.startMillis(), to) - from
		sums[row.Namespace] -= float64(row.StoredChange) * float64(before) / 1000
		if row.Day <= last {
			sums[row.Namespace] -= float64(row.StoredLate) * 1024
		}
	}
	return sums
}
