package workspace

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/fsm"
	"holdfast/sandbox"
)

// Claims arrive late, or never. The state must not have a workspace as recoverable while it has an unsaved change.
//
// guards P17
func TestNoClaimOutlastsAChange(t *testing.T) {
	claims := 0
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		now := time.Unix(1, 0)
		in := &instance{tracksStake: true, stake: stake{claimed: true}}
		state := fsm.SetWorkspaceRecoverable{Recoverable: true}
		apply := func(c fsm.SetWorkspaceRecoverable) {
			if c.Seq > state.Seq {
				state = c
			}
		}
		var inFlight []fsm.SetWorkspaceRecoverable
		var saving *stakeSnapshot
		var version, captured, saved int
		for range 100 {
			now = now.Add(time.Second)
			if in.stake.changing > 0 {
				version++
			}
			switch step := random.IntN(6); {
			case step == 0:
				if withdrawal := in.stake.beginChange(); withdrawal != nil {
					apply(*withdrawal)
					in.stake.claimed = false
				}
			case step <= 2 && in.stake.changing > 0:
				in.stake.endChange(now)
			case step == 3 && len(inFlight) > 0:
				i := random.IntN(len(inFlight))
				apply(inFlight[i])
				inFlight = slices.Delete(inFlight, i, i+1)
			case saving == nil:
				in.observedAt = now
				saving = new(in.snapshotStake())
				captured = version
			default:
				saved = captured
				if claim := in.stake.claim(*saving); claim != nil {
					inFlight = append(inFlight, *claim)
					claims++
				}
				saving = nil
			}
			if state.Recoverable && saved != version {
				t.Fatalf("seed %d: recoverable with version %d, and the save has %d", seed, version, saved)
			}
		}
	}
	if claims == 0 {
		t.Error("nothing was ever claimed")
	}
}

func TestWhatIsAtStakeBesidesFiles(t *testing.T) {
	now := time.Now()
	for name, change := range map[string]func(*instance){
		"":                       func(*instance) {},
		"a process":              func(in *instance) { in.load = sandbox.Load{Processes: 1} },
		"data in /dev/shm":       func(in *instance) { in.stake.usesShm = true },
		"a change since a look":  func(in *instance) { in.stake.changedAt = now },
		"files that are unsaved": func(in *instance) { in.tracksStake = savesEverything(&fsm.Spec{}) },
	} {
		in := &instance{tracksStake: savesEverything(&fsm.Spec{KeepTmp: true})}
		in.observedAt = now
		change(in)
		if got := in.snapshotStake().onlyFiles; got != (name == "") {
			t.Errorf("with %q: only files is %t", name, got)
		}
	}
}

func TestRestartNoticeNamesTmp(t *testing.T) {
	for _, keepsTmp := range []bool{false, true} {
		for _, unclean := range []bool{false, true} {
			w := fsm.WorkspaceRecord{Durable: true}
			w.State.Spec, _ = fsm.Marshal(fsm.Spec{KeepTmp: keepsTmp})
			w.State.Losses.Unclean = unclean
			notice := restartedNotice(w)
			if strings.Contains(notice, "/tmp") == keepsTmp || strings.Contains(notice, "all its files") != (keepsTmp && !unclean) {
				t.Errorf("keeps /tmp: %t, unclean: %t: %s", keepsTmp, unclean, notice)
			}
		}
	}
}
