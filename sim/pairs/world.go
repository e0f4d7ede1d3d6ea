// Package pairs simulates a database with a replica on virtual time. The decisions are those of package failover. PostgreSQL, the
// scripts in its containers, Raft and the network are models, in which everything may be late.
//
// It checks that the record's primary always has every acknowledged commit, and that the pair is in sync again once the faults end.
// In every other run the faults end with the loss of a member's machine for good, after which the newest surviving copy must serve.
//
// Example:
//
//	stats, err := pairs.Run(seed)
package pairs

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/steppe-project/steppe/model/replica"
)

const (
	tick     = 100 * time.Millisecond
	machines = 3
	// servers stands for the leader in the matrix of links.
	servers = machines

	faultTime = 4 * time.Minute
	// healTime is longer than the wait for a replica that is stuck.
	healTime = 15 * time.Minute
)

// Stats counts what a run has seen.
type Stats struct{ Commits, Failovers, Switches, Rejoins, Alone, LateOrders, Restores, TakenBack, HungDisks, Fallbacks, Reinstated int }

type machine struct {
	// Each fault lasts until its time.
	off, frozen, draining, diskHangs time.Time
	// cut has the links from this machine that are down.
	cut [machines + 1]time.Time
	// seen is when the servers last heard from it.
	seen time.Time
}

// commit is an acknowledged record of a log.
type commit struct{ index, id int }

type world struct {
	Stats
	dice  *rand.Rand
	now   time.Time
	count int
	// pace bounds how many records a standby takes in a tick.
	pace int

	machines [machines + 1]machine
	volumes  []*volume
	// shelved are the volumes of former members that have stopped. They are erased once a replica is in sync again.
	shelved []*volume
	// losesMachine is set if the run ends with a machine's loss. removed is that machine once the operator has given it up, or -1.
	losesMachine bool
	removed      int
	// hasNoCopy is set if that has taken the only copy.
	hasNoCopy bool
	pair      *replica.Pair
	leader    *leader
	mail      []*delivery
	// restoring is when a restore of the primary's data is done.
	restoring time.Time
	// obeyed is the member that has accepted an order in this step.
	obeyed *volume

	ledger  []commit
	failure error
}

// Run simulates one pair.
func Run(seed uint64) (Stats, error) {
	w := &world{dice: rand.New(rand.NewPCG(seed, 75)), now: time.Unix(1e9, 0), losesMachine: seed%2 == 0, removed: -1}
	w.pace = 3 + w.dice.IntN(3)*w.dice.IntN(20)
	w.volumes = []*volume{{id: w.newID()}}
	w.pair = &replica.Pair{Primary: replica.Member{VolumeID: w.volumes[0].id}, Mode: replica.Alone, ModifyIndex: 1}
	w.elect()
	often := 0.002 + w.dice.Float64()*0.02
	for end := w.now.Add(faultTime); w.now.Before(end) && w.failure == nil; w.step() {
		if w.chance(often) || w.pair.Mode == replica.Joining && w.chance(0.03) {
			w.fault()
		}
		if v := w.obeyed; v != nil && w.chance(0.1) { // so that the leader never learns what the order has done
			w.machines[v.machine].frozen = w.now.Add(w.within(20 * time.Second))
		}
		w.obeyed = nil
		if w.losesMachine && w.chance(w.chanceOfLoss()) {
			break
		}
	}
	w.machines = [machines + 1]machine{}
	if w.losesMachine {
		w.loseMachine()
	}
	commits := w.Commits
	for end := w.now.Add(healTime); w.failure == nil && !w.hasNoCopy; w.step() {
		if w.pair.Mode != replica.InSync {
			commits = w.Commits
		}
		if w.Commits > commits+100 {
			break
		}
		if w.now.After(end) {
			w.fail("the pair does not recover: %+v", *w.pair)
		}
	}
	return w.Stats, w.failure
}

func (w *world) chance(p float64) bool { return w.dice.Float64() < p }

func (w *world) within(limit time.Duration) time.Duration {
	return time.Duration(w.dice.Int64N(int64(limit)))
}

func (w *world) fail(format string, args ...any) {
	if w.failure == nil {
		w.failure = fmt.Errorf("after %v: %s", w.now.Sub(time.Unix(1e9, 0)), fmt.Sprintf(format, args...))
	}
}

func (w *world) reaches(from, to int) bool {
	return !w.now.Before(w.machines[from].cut[to]) && !w.now.Before(w.machines[from].off) && !w.now.Before(w.machines[to].off)
}

// talks reports whether a machine's agent exchanges messages with the leader.
func (w *world) talks(m int) bool {
	return w.reaches(m, servers) && w.reaches(servers, m) && !w.now.Before(w.machines[m].frozen)
}

func (w *world) volume(id string) *volume {
	if i := slices.IndexFunc(w.volumes, func(v *volume) bool { return v.id == id }); i >= 0 {
		return w.volumes[i]
	}
	return nil
}

func (w *world) step() {
	w.now = w.now.Add(tick)
	for m := range machines {
		if w.talks(m) {
			w.machines[m].seen = w.now
		}
	}
	w.volumes = slices.DeleteFunc(w.volumes, func(v *volume) bool { // a former member runs on until its node learns of that
		stops := v.id != w.pair.Primary.VolumeID && v.id != w.pair.Replica.VolumeID && w.talks(v.machine) && w.chance(0.02)
		if stops && !v.superseded {
			v.server, v.clean = nil, false
			w.shelved = append(w.shelved, v)
		}
		return stops
	})
	for _, v := range w.volumes {
		switch {
		case w.now.Before(w.machines[v.machine].off), w.now.Before(w.machines[v.machine].diskHangs):
		case v.server != nil:
			w.run(v)
		case !w.now.Before(w.machines[v.machine].frozen) && w.chance(0.2):
			w.start(v)
		}
	}
	w.restore()
	w.deliver()
	w.decide()
}

func (w *world) acknowledge(index, id int) {
	w.Commits++
	w.ledger = append(w.ledger, commit{index, id})
	w.check(w.ledger[len(w.ledger)-1:])
}

func (w *world) check(commits []commit) {
	primary := w.volume(w.pair.Primary.VolumeID)
	for _, c := range commits {
		if !primary.has(c) {
			w.fail("the primary lacks the acknowledged commit %d", c.id)
			return
		}
	}
}

// fault begins one fault, mostly on a member's machine. Faults overlap.
func (w *world) fault() {
	v := w.volumes[w.dice.IntN(len(w.volumes))]
	m, until := &w.machines[v.machine], w.now.Add(w.within([]time.Duration{2 * time.Second, 10 * time.Second, time.Minute}[w.dice.IntN(3)]))
	switch other := w.dice.IntN(machines + 1); w.dice.IntN(11) {
	case 0, 1:
		w.cutPower(v.machine, until)
	case 2:
		m.cut[other] = until
	case 3:
		w.machines[other].cut[v.machine] = until
	case 4:
		for i := range w.machines {
			m.cut[i], w.machines[i].cut[v.machine] = until, until
		}
	case 5:
		m.frozen = until
	case 6:
		w.elect()
	case 7:
		if v.server != nil {
			w.shutDown(v)
		}
	case 8:
		m.draining = until
	case 9:
		if w.restoring.IsZero() && w.chance(0.3) {
			w.restoring = until.Add(2 * time.Second)
		}
	case 10:
		m.diskHangs = until
	}
}

// cutPower may also lose the disk of a replica, if that is long enough after its last report.
func (w *world) cutPower(m int, until time.Time) {
	w.machines[m].off = until
	for _, v := range w.volumes {
		if v.machine != m {
			continue
		}
		v.clean = v.clean && (v.server == nil || !v.server.stopping)
		v.server = nil
		mayBeWiped := v.id == w.pair.Replica.VolumeID && !w.pair.Promoting && !w.losesMachine
		if mayBeWiped && w.leader.forgets(v) && w.chance(0.2) {
			*v = volume{id: v.id, machine: m}
		}
	}
}

// restore puts earlier data in the primary's place, which gives up the commits since.
func (w *world) restore() {
	v := w.volume(w.pair.Primary.VolumeID)
	if w.restoring.IsZero() || w.now.Before(w.restoring) || !w.talks(v.machine) || w.pair.Mode != replica.Alone || w.pair.Promoting {
		return
	}
	w.restoring = time.Time{}
	w.Restores++
	w.supersede(v)
	*v = volume{id: v.id, machine: v.machine, data: w.newID(), log: slices.Clone(v.log[:len(v.log)/2])}
	w.ledger = slices.DeleteFunc(w.ledger, func(c commit) bool { return c.index >= len(v.log) })
}
