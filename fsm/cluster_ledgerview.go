package fsm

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
