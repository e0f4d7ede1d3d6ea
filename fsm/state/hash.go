package state

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"

	"github.com/tinylib/msgp/msgp"

	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/model"
)

// Hash is the digest of all tables, rows in the order of their keys, and of
// the tables' indexes. It is equal on all servers that applied the same log,
// whether they restored a snapshot in between or not. It reads everything: a
// million allocations take seconds.
func (s *Snapshot) Hash() [32]byte {
	return s.hash(&hasher{last: new(Hasher), shared: map[any][32]byte{}})
}

// Hasher hashes one state again and again. It keeps the digests of the rows that
// the last state had, so that only what has changed is digested: a row that
// somebody changes in place, against the rule, passes unseen.
type Hasher struct {
	rows, shared map[any][32]byte
	Digester     message.Digester // may share what it knows with others, not at the same time
}

// Hash is the snapshot's hash.
func (m *Hasher) Hash(s *Snapshot) [32]byte {
	h := &hasher{last: m, rows: make(map[any][32]byte, len(m.rows)), shared: make(map[any][32]byte, len(m.shared))}
	defer func() { m.rows, m.shared = h.rows, h.shared }()
	return s.hash(h)
}

func (s *Snapshot) hash(h *hasher) [32]byte {
	h.sum = sha256.New()
	for t, index := range s.tableIndexes() {
		h.text(string(t))
		h.number(index)
	}
	_ = eachTable(s, h) // a hasher never fails
	var out [32]byte
	h.sum.Sum(out[:0])
	return out
}

// visitor is called with every row of the store, table by table.
type visitor interface {
	section(sec *section, rows int) error
	row(row msgp.Marshaler) error
	alloc(a *model.Allocation) error
}

// eachTable runs v over all sections in canonical order.
func eachTable(s *Snapshot, v visitor) error {
	for _, sec := range sections {
		size := sec.size(s)
		if size == 0 && sec.number > lastBaseSection {
			continue
		}
		if err := v.section(sec, size); err != nil {
			return err
		}
		if err := sec.visit(s, v); err != nil {
			return err
		}
	}
	return nil
}

func (sc *schema[T]) visit(s *Snapshot, v visitor) (err error) {
	for row := range sc.tree(s, byKey).All() {
		if a, ok := any(row).(*model.Allocation); ok {
			err = v.alloc(a)
		} else {
			err = v.row(sc.codec(row))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// hasher is the visitor that makes the state hash.
type hasher struct {
	sum    hash.Hash
	buf    []byte
	last   *Hasher          // what a Hasher remembers
	rows   map[any][32]byte // digests of rows, for a Hasher
	shared map[any][32]byte // digests of values that many rows share
}

func (h *hasher) number(n uint64) {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], n)
	h.sum.Write(b[:])
}

func (h *hasher) text(s string) {
	h.number(uint64(len(s)))
	h.sum.Write([]byte(s))
}

func (h *hasher) section(sec *section, rows int) error {
	h.text(sec.name)
	h.number(uint64(rows))
	return nil
}

func (h *hasher) row(row msgp.Marshaler) error {
	h.write(row, func() [32]byte { return h.digest(row) })
	return nil
}

// write adds a row's digest, the remembered one if there is one.
func (h *hasher) write(row any, digest func() [32]byte) {
	d, ok := h.last.rows[row]
	if !ok {
		d = digest()
	}
	if h.rows != nil {
		h.rows[row] = d
	}
	h.sum.Write(d[:])
}

// digest is the digest of a value's encoding. One that has none cannot have
// come from a log; its error stands for it.
func (h *hasher) digest(m msgp.Marshaler) [32]byte {
	b, err := m.MarshalMsg(h.buf[:0])
	if err != nil {
		return sha256.Sum256([]byte(err.Error()))
	}
	h.buf = b
	return h.last.Digester.Digest(b)
}

func (h *hasher) alloc(a *model.Allocation) error {
	r := baseRecord(a)
	if a.Job != nil {
		r.JobValue = h.sharedDigest(a.Job, a.Job)
	}
	if a.AllocatedResources != nil {
		r.ResourcesValue = h.sharedDigest(a.AllocatedResources, a.AllocatedResources)
	}
	if a.Metrics != nil {
		r.MetricsValue = h.sharedDigest(a.Metrics, a.Metrics)
	}
	h.write(a, func() [32]byte { return h.digest(short{&r}) })
	return nil
}

func (h *hasher) sharedDigest(key any, m msgp.Marshaler) []byte {
	d, ok := h.shared[key]
	if !ok {
		if d, ok = h.last.shared[key]; !ok {
			d = h.digest(m)
		}
		h.shared[key] = d
	}
	return d[:]
}

// Digest is the sha256 of a msgpack message whatever the order in which its
// maps were written.
func Digest(b []byte) [32]byte { return message.Digest(b) }
