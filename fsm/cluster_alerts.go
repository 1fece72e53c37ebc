package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

const (
	alertsKept = 1000
	// maxAlertGroups bounds a rule's alerts per de-duplication period, because an
	// attacker may be able to vary what the rule groups by.
	maxAlertGroups = 20
)

// Alert records that a rule fired, and how its notifications fared.
type Alert struct {
	At         int64           `cbor:"1,keyasint,omitempty"` // Unix ns; unique
	Rule       string          `cbor:"2,keyasint"`
	Group      string          `cbor:"3,keyasint,omitempty"`
	JSON       string          `cbor:"4,keyasint"` // the rest of the notification
	Deliveries []AlertDelivery `cbor:"5,keyasint,omitempty"`
}

// ID returns the alert's key.
func (a Alert) ID() string { return fmt.Sprintf("al_%016x", a.At) }

// AlertDelivery is the progress of an alert toward one sink.
type AlertDelivery struct {
	Sink     string `cbor:"1,keyasint"`
	Done     bool   `cbor:"2,keyasint,omitempty"` // delivered or, with an Error, abandoned
	Attempts uint32 `cbor:"3,keyasint,omitempty"`
	RetryAt  int64  `cbor:"4,keyasint,omitempty"`
	Error    string `cbor:"5,keyasint,omitempty"`
}

// Alerts holds the most recent alerts, oldest first.
var Alerts = DefineTable(Table[Alert]{Name: "alerts", Section: 38, Level: 2, Key: Alert.ID})

// RaiseAlert adds an alert unless it duplicates a recent one.
type RaiseAlert struct {
	Alert Alert         `cbor:"1,keyasint"`
	Dedup time.Duration `cbor:"2,keyasint"`
}

func (c *RaiseAlert) validate() error {
	return cmp.Or(validateText("rule", c.Alert.Rule, 1, maxNameBytes), validateText("alert", c.Alert.JSON, 1, 64<<10))
}

// Duplicate reports whether the command would have no effect at a time.
func (c *RaiseAlert) Duplicate(r Reader, now int64) bool {
	groups := 0
	for a := range Alerts.Scan(r, "", Alert{At: max(0, now-int64(c.Dedup))}.ID()) {
		if a.Rule == c.Alert.Rule {
			if groups++; a.Group == c.Alert.Group || groups == maxAlertGroups {
				return true
			}
		}
	}
	return false
}

// CmdRaiseAlert applies a RaiseAlert.
var CmdRaiseAlert = DefineCommand(37, "raise_alert", 2, func(tx *Tx, c *RaiseAlert) Result {
	if c.Duplicate(tx, tx.Now()) {
		return Result{}
	}
	c.Alert.At = tx.Now()
	for old := range Alerts.Scan(tx, "", "") {
		c.Alert.At = max(c.Alert.At, old.At+1)
		if Alerts.Len(tx) >= alertsKept {
			Alerts.Delete(tx, old.ID())
		}
	}
	Alerts.Put(tx, c.Alert)
	return Result{}
})

// RecordDelivery stores the outcome of an attempt to deliver an alert.
type RecordDelivery struct {
	Alert    string        `cbor:"1,keyasint"`
	Delivery AlertDelivery `cbor:"2,keyasint"`
}

// CmdRecordDelivery applies a RecordDelivery. A finished delivery never changes.
var CmdRecordDelivery = DefineCommand(38, "record_delivery", 2, func(tx *Tx, c *RecordDelivery) Result {
	recordDelivery(tx, c.Alert, c.Delivery)
	return Result{}
})

func recordDelivery(tx *Tx, id string, d AlertDelivery) {
	a, _ := Alerts.Get(tx, id)
	if i := slices.IndexFunc(a.Deliveries, func(old AlertDelivery) bool { return old.Sink == d.Sink && !old.Done }); i >= 0 {
		a.Deliveries = slices.Clone(a.Deliveries)
		a.Deliveries[i] = d
		Alerts.Put(tx, a)
	}
}

// silenceRestoredAlerts ends the pending deliveries of a backup's alerts.
// Restoring a backup must not page anyone about the past.
func silenceRestoredAlerts(tx *Tx, own, backup View) {
	for a := range Alerts.Scan(backup, "", "") {
		if _, ours := Alerts.Get(own, a.ID()); ours {
			continue
		}
		for _, d := range a.Deliveries {
			d.Done, d.Error = true, "still pending when the backup was made"
			recordDelivery(tx, a.ID(), d)
		}
	}
}
