package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestSettingsHistoryIsBounded(t *testing.T) {
	r := newLatestRig(t, Limits{})
	for i := range 2 * (RevisionsKept + 5) { // every other command changes nothing
		r.ok(CmdChangeSettings, ChangeSettings{Set: []Setting{{"a", fmt.Sprint(i / 2)}}})
	}
	if got := r.do(CmdChangeSettings, ChangeSettings{Replace: true, Set: []Setting{{"b", strings.Repeat("1", MaxSettingsBytes)}}}); got.Code != CodeInvalid {
		t.Errorf("oversized settings: %+v", got)
	}
	all := SettingsHistory.List(r.s, "")
	if len(all) != RevisionsKept || all[0].Version != 6 || !slices.Equal(all[len(all)-1].Settings, SettingValues.List(r.s, "")) {
		t.Errorf("history: %+v", all)
	}
}

func TestPolicyHistoryStartsAtTheUpgrade(t *testing.T) {
	r := newRig(t, Limits{})
	r.node("n1", func(n *Node) { n.FeatureLevel = FeatureLevel })
	r.ok(CmdSetPolicy, SetPolicy{Text: "old"})
	if PolicyHistory.Len(r.s) != 0 {
		t.Fatal("history was written below its feature level")
	}
	r.ok(CmdSetFeatureLevel, SetFeatureLevel{FeatureLevel})
	r.ok(CmdSetPolicy, SetPolicy{Text: "new"})
	r.ok(CmdRollBackPolicy, RollBackPolicy{1})
	if latest := LatestRevision(r.s, PolicyHistory); r.s.Policy() != "old" || latest.Version != 3 {
		t.Errorf("policy %q, latest %+v", r.s.Policy(), latest)
	}
}

func TestBackupCarriesSettingsAndAlerts(t *testing.T) {
	source, target := newLatestRig(t, Limits{}), newLatestRig(t, Limits{})
	for _, name := range []string{"a", "b", "c"} {
		source.ok(CmdChangeSettings, ChangeSettings{Set: []Setting{{name, "1"}}})
		source.ok(CmdSetPolicy, SetPolicy{Text: name})
	}
	source.ok(CmdRaiseAlert, RaiseAlert{Alert: Alert{Rule: "r", JSON: "{}", Deliveries: []AlertDelivery{{Sink: "s"}}}})
	target.ok(CmdChangeSettings, ChangeSettings{Set: []Setting{{"a", "2"}}})
	if err := target.restoreBackupOf(source); err != nil {
		t.Fatal(err)
	}
	if got := LatestRevision(target.s, SettingsHistory); got.Version != 2 || !slices.Equal(got.Settings, []Setting{{"a", "2"}, {"b", "1"}, {"c", "1"}}) {
		t.Errorf("settings: %+v", got)
	}
	if got := LatestRevision(target.s, PolicyHistory); got.Version != 3 || got.Policy != "c" {
		t.Errorf("policy: %+v", got)
	}
	if got := Alerts.List(target.s, ""); len(got) != 1 || !got[0].Deliveries[0].Done {
		t.Errorf("alerts: %+v", got)
	}
}

func TestAlertsAreDeduplicated(t *testing.T) {
	r := newLatestRig(t, Limits{})
	raise := RaiseAlert{Alert{Rule: "r", JSON: "{}"}, time.Hour}
	for i := range 4 * maxAlertGroups {
		raise.Alert.Group = fmt.Sprint(i / 2)
		r.ok(CmdRaiseAlert, raise)
		if got, want := Alerts.Len(r.s), min(i/2+1, maxAlertGroups); got != want {
			t.Fatalf("after %d commands: %d alerts, want %d", i+1, got, want)
		}
	}
	if raise.Duplicate(r.s, r.s.Now()+int64(time.Hour+time.Second)) {
		t.Error("still suppressed after the period")
	}
}
