package fsm

import "testing"

func TestRestoreEndsOnlyTheBackupsPendingDeliveries(t *testing.T) {
	r, other := newLatestRig(t, Limits{}), newLatestRig(t, Limits{})
	r.ok(CmdRaiseAlert, RaiseAlert{Alert: Alert{Rule: "disk", JSON: "{}", Deliveries: []AlertDelivery{{Sink: "mail"}, {Sink: "pager"}}}})
	delivered := AlertDelivery{Sink: "mail", Done: true, Attempts: 1}
	r.ok(CmdRecordDelivery, RecordDelivery{Alert{At: r.now}.ID(), delivered})
	for _, target := range []*rig{other, r} {
		if err := target.restoreBackupOf(r); err != nil {
			t.Fatal(err)
		}
		if got := Alerts.List(target.s, "")[0].Deliveries; got[0] != delivered || got[1].Done != (target == other) {
			t.Errorf("in another cluster: %v; %+v", target == other, got)
		}
	}
}
