package pairs

import (
	"slices"
	"strconv"
	"time"

	"github.com/steppe-project/steppe/model/replica/failover"
)

// volume is a member's data, which outlasts a power cut.
type volume struct {
	id      string
	machine int
	// data identifies the files, and is empty if there are none. log has the IDs of the records.
	data string
	log  []int
	// follows is the name under which a standby connects, and slot the one for which a primary keeps its log.
	follows, slot string
	clean         bool
	fork          int
	// superseded is set for a former member whose data nobody wants any more.
	superseded bool

	server *server
}

// position counts from 1, because 0 means none in reports.
func (v *volume) position() uint64 { return uint64(len(v.log) + 1) }

func (v *volume) has(c commit) bool { return c.index < len(v.log) && v.log[c.index] == c.id }

// server is one start of a member's container.
type server struct {
	token   string
	state   failover.State
	version uint64
	ready   bool
	// until is when the server has started or stopped, or the copy is done.
	until    time.Time
	stopping bool
	// copies is the slot of a copy. It gets at least the records up to copyFrom, which the primary had when it began.
	copies   string
	copyFrom int

	// setting is what the server was told to wait for, and waitsFor what commits wait for, which follows later.
	setting, waitsFor string
	pending           []int
	confirmed         uint64
	confirmedAt       time.Time
	// joining is the order to join that has not returned, and mark the position that the replica must pass for it.
	joining *delivery
	mark    uint64

	source  *server
	heardAt time.Time
}

func (w *world) start(v *volume) {
	v.server = &server{token: w.newID(), state: failover.Waiting}
	if v.follows != "" {
		w.launch(v)
	}
}

func (w *world) launch(v *volume) {
	v.server.state, v.server.until = failover.Starting, w.now.Add(w.within(2*time.Second))
}

// run lets a member's server do what takes one tick.
func (w *world) run(v *volume) {
	s := v.server
	switch due := !w.now.Before(s.until); {
	case s.stopping && due:
		w.stop(v)
	case s.stopping:
	case s.state == failover.Copying && due:
		w.copy(v)
	case s.state == failover.Starting && due:
		s.state, s.waitsFor, v.clean = failover.Primary, s.setting, false
		if v.follows != "" {
			s.state = failover.Standby
		} else if v.data == "" {
			v.data = w.newID()
		}
	case s.state == failover.Primary:
		w.commit(v)
	case s.state == failover.Standby:
		w.stream(v)
	}
}

// commit writes to every server that takes writes, whatever the record says: some client may still reach it.
func (w *world) commit(v *volume) {
	s := v.server
	if w.chance(0.1) { // the checkpointer reads the setting
		s.waitsFor = s.setting
	}
	if w.chance(0.5) {
		w.count++
		v.log = append(v.log, w.count)
		s.pending = append(s.pending, len(v.log)-1)
	}
	if w.now.Sub(s.confirmedAt) > 10*time.Second {
		s.confirmed = 0
	}
	for ; len(s.pending) > 0 && (s.waitsFor == "" || uint64(s.pending[0]+1) < s.confirmed); s.pending = s.pending[1:] {
		w.acknowledge(s.pending[0], v.log[s.pending[0]])
	}
	if s.joining == nil || s.waitsFor != s.joining.order.Slot {
		return
	}
	if s.mark == 0 {
		s.mark = v.position()
	}
	if s.confirmed >= s.mark {
		w.answer(s.joining)
		s.joining = nil
	}
}

// sourceOf returns a primary that accepts a name from a machine. It may be any, because a catalogue may be old.
func (w *world) sourceOf(machine int, name string) *volume {
	for _, p := range w.volumes {
		if p.server != nil && p.server.state == failover.Primary && p.slot == name && w.reaches(machine, p.machine) && w.reaches(p.machine, machine) {
			return p
		}
	}
	return nil
}

func (w *world) stream(v *volume) {
	s, p := v.server, w.sourceOf(v.machine, v.follows)
	if p == nil || len(v.log) > len(p.log) || len(v.log) > 0 && v.log[len(v.log)-1] != p.log[len(v.log)-1] {
		if w.now.Sub(s.heardAt) > 6*time.Second || s.source != nil && s.source.token == "" {
			s.source = nil
		}
		return
	}
	s.source, s.heardAt = p.server, w.now
	v.log = append(v.log, p.log[len(v.log):min(len(p.log), len(v.log)+w.dice.IntN(w.pace))]...)
	p.server.confirmed, p.server.confirmedAt = v.position(), w.now
}

func (w *world) copy(v *volume) {
	p := w.sourceOf(v.machine, v.server.copies)
	if p == nil {
		v.server.state = failover.Waiting
		return
	}
	end := max(v.server.copyFrom, len(p.log)-w.dice.IntN(50))
	v.data, v.follows, v.log = w.newID(), v.server.copies, slices.Clone(p.log[:min(end, len(p.log))])
	w.launch(v)
}

// shutDown begins a stop in good order. The server takes no more commits, and acknowledges none of those that wait.
func (w *world) shutDown(v *volume) {
	if s := v.server; !s.stopping {
		s.stopping, s.until, v.clean = true, w.now.Add(w.within(time.Second)), s.state == failover.Primary || v.clean
		s.state = failover.Starting
	}
}

// stop ends a shutdown with a last record, which goes to a standby that is connected.
func (w *world) stop(v *volume) {
	if v.clean && v.follows == "" {
		w.count++
		v.log = append(v.log, w.count)
		for _, r := range w.volumes {
			if r.server != nil && r.server.source == v.server && r.server.state == failover.Standby && w.reaches(v.machine, r.machine) {
				r.log = slices.Clone(v.log)
			}
		}
	}
	v.server.token, v.server = "", nil // which closes its connections
}

// obey is what the scripts in a container do.
func (w *world) obey(v *volume, d *delivery) {
	s, o := v.server, d.order
	if s == nil || s.token != o.Token || s.version > o.Version {
		return
	}
	s.version, w.obeyed = o.Version, v
	switch waiting := s.state == failover.Waiting; o.Action {
	case failover.Lead, failover.Join:
		w.lead(v, d)
	case failover.Prepare, failover.Approve:
		s.ready = true
	case failover.Stop:
		w.shutDown(v)
	case failover.Copy:
		if waiting {
			s.state, s.copies, s.until = failover.Copying, o.Slot, w.now.Add(w.within(5*time.Second))
			s.copyFrom = len(w.volume(w.pair.Primary.VolumeID).log)
		}
	case failover.Follow:
		if waiting {
			v.follows, v.slot = o.Slot, ""
			w.launch(v)
		}
	}
}

func (w *world) lead(v *volume, d *delivery) {
	s := v.server
	s.setting = ""
	if d.order.Waits {
		s.setting = d.order.Slot
	}
	switch s.state {
	case failover.Waiting:
		w.launch(v)
		return
	case failover.Standby:
		s.state, s.source, s.ready, s.waitsFor = failover.Primary, nil, false, s.setting
		v.follows, v.fork = "", len(v.log)+1
	case failover.Primary:
	default:
		return
	}
	if v.slot != d.order.Slot {
		v.slot, s.confirmed = d.order.Slot, 0
	}
	if d.order.Action == failover.Join {
		s.joining, s.mark = d, 0
	}
}

func (w *world) reportOf(v *volume) failover.Report {
	s := v.server
	r := failover.Report{State: s.state, Token: s.token, Data: v.data, Ready: s.ready}
	switch s.state {
	case failover.Waiting:
		if v.clean && len(v.log) > 0 {
			r.Position = v.position() - 1 // where the last record begins
		}
	case failover.Primary:
		r.Position, r.WaitsFor, r.Slot, r.Confirmed, r.Fork = v.position(), s.setting, v.slot, s.confirmed, uint64(v.fork)
	case failover.Standby:
		r.Position, r.Streams, r.Quiet = v.position(), s.source != nil, w.now.Sub(s.heardAt)
	}
	if w.now.Before(w.machines[v.machine].diskHangs) && (s.state == failover.Primary || s.state == failover.Standby) {
		r.Health = failover.CannotWrite
	}
	return r
}

func (w *world) newID() string {
	w.count++
	return strconv.Itoa(w.count)
}
