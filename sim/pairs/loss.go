package pairs

import (
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/replica"
)

// operatorTime is how long a lost machine is awaited before it is given up.
const operatorTime = time.Minute

// chanceOfLoss favours the states that are short.
func (w *world) chanceOfLoss() float64 {
	switch p := w.pair; {
	case p.Primary.Data == "" || w.Rejoins == 0:
		return 0
	case p.Switching || p.Promoting:
		return 0.02
	case p.Mode != replica.InSync:
		return 0.002
	}
	return 0.0003
}

// loseMachine switches a member's machine off for good, and then does what steppe node lost does.
func (w *world) loseMachine() {
	victim := w.volume(w.pair.Primary.VolumeID)
	if other := w.volume(w.pair.Replica.VolumeID); other != nil && w.chance(0.4) {
		victim = other
	}
	gone := victim.machine
	for m := range machines {
		w.machines[m].seen = w.now
	}
	w.restoring = time.Time{}
	w.cutPower(gone, w.now.Add(24*time.Hour))
	for end := w.now.Add(operatorTime); w.now.Before(end) && w.failure == nil; {
		w.step()
	}
	w.removed = gone
	if w.volume(w.pair.Primary.VolumeID).machine != gone {
		return
	}
	survivors := slices.DeleteFunc(slices.Concat(w.volumes, w.shelved), func(v *volume) bool { return v.machine == gone || v.data == "" || v.superseded })
	most := 0
	for _, v := range survivors {
		most = max(most, w.commitsIn(v))
	}
	for _, m := range w.pair.Fallbacks() {
		if i := slices.IndexFunc(survivors, func(v *volume) bool { return v.id == m.VolumeID }); i >= 0 {
			w.fallBack(survivors[i], m, most)
			return
		}
	}
	if most > 0 {
		w.fail("a copy with %d of %d commits has survived, but the pair has no way to it: %+v", most, len(w.ledger), *w.pair)
	}
	w.hasNoCopy = true
}

// fallBack forces a switch to a copy, which must have as many commits as any survivor.
func (w *world) fallBack(v *volume, m replica.Member, most int) {
	if has := w.commitsIn(v); has < most {
		w.fail("the chosen copy has %d commits, and another that has survived has %d", has, most)
	}
	w.Fallbacks++
	if w.pair.IsRetired(v.id) {
		w.Reinstated++
		w.shelved = slices.DeleteFunc(w.shelved, func(other *volume) bool { return other == v })
		w.volumes = append(slices.DeleteFunc(w.volumes, func(other *volume) bool { return other == v }), v)
	}
	w.ledger = slices.DeleteFunc(w.ledger, func(c commit) bool { return !v.has(c) })
	w.apply(&delivery{next: w.pair.FallenBackTo(m, replica.Takeover{Cause: "forced"})})
}

func (w *world) commitsIn(v *volume) int {
	return seq.Count(slices.Values(w.ledger), v.has)
}

// supersede lets go of all copies but those given.
func (w *world) supersede(but ...*volume) {
	w.shelved = nil
	for _, v := range w.volumes {
		v.superseded = !slices.Contains(but, v)
	}
}
