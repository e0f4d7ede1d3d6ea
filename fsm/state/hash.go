package state

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"

	"github.com/tinylib/msgp/msgp"

	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/model"
)

// Hash returns a digest of all rows, in key order, and of each table's last change index. It is equal on all
// servers that applied the same log, whether or not they restored a snapshot in between. It reads every row, which
// takes seconds for a million allocations.
func (s *Snapshot) Hash() [32]byte {
	return s.hash(&hasher{last: new(Hasher), shared: map[any][32]byte{}})
}

// Hasher hashes successive snapshots of one store. It caches row digests by pointer, so only new rows are
// digested. It therefore misses a row that was illegally modified in place.
type Hasher struct {
	rows, shared map[any][32]byte
	Digester     message.Digester // its cache may be shared with other Hashers, but not concurrently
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
	last   *Hasher          // cached digests from the previous hash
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

// write adds a row's digest to the hash, using the cached digest if there is one.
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

// digest returns the digest of a value's encoding. A value that cannot be encoded cannot have come from the log;
// its error is hashed instead.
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
