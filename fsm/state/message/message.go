// Package message validates and compares msgpack messages without knowing their types. It checks that declared
// lengths match the data, and compares messages regardless of the order of their map keys.
//
// Example:
//
//	if err := message.Check(data); err != nil { ... } // before decoding
//	same := message.Digest(a) == message.Digest(b)
package message

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"
)

// maxDepth bounds the nesting of a message: job files nest far less, and the
// decoders recurse.
const maxDepth = 256

// ErrDamaged is returned for data that is not exactly one complete message.
var ErrDamaged = errors.New("damaged msgpack")

// Check verifies that data is one msgpack message whose declared lengths all fit in it, so that decoding it
// allocates only in proportion to its size.
func Check(data []byte) error {
	rest, err := skip(data, maxDepth)
	if err == nil && len(rest) > 0 {
		err = ErrDamaged
	}
	return err
}

// header is the decoded header of a value.
type header struct {
	size  int // size of the header itself
	data  int // bytes of payload that follow
	items int // values that follow: elements, or keys and values
	pairs bool
}

// readHeader reads one value's header.
func readHeader(b []byte) (h header, ok bool) {
	if len(b) == 0 {
		return h, false
	}
	c := b[0]
	switch {
	case c <= 0x7f || c >= 0xe0: // small integers
		return header{size: 1}, true
	case c <= 0x8f:
		return header{size: 1, items: 2 * int(c&0x0f), pairs: true}, true
	case c <= 0x9f:
		return header{size: 1, items: int(c & 0x0f)}, true
	case c <= 0xbf:
		return header{size: 1, data: int(c & 0x1f)}, true
	}
	return longHeader(b)
}

// fixedSizes are the payload sizes of types that have one.
var fixedSizes = map[byte]int{
	0xc0: 0, 0xc2: 0, 0xc3: 0, // nil, booleans
	0xca: 4, 0xcb: 8, // floats
	0xcc: 1, 0xcd: 2, 0xce: 4, 0xcf: 8, 0xd0: 1, 0xd1: 2, 0xd2: 4, 0xd3: 8, // integers
	0xd4: 2, 0xd5: 3, 0xd6: 5, 0xd7: 9, 0xd8: 17, // fixed extensions with their type
}

func longHeader(b []byte) (h header, ok bool) {
	c := b[0]
	if n, ok := fixedSizes[c]; ok {
		return header{size: 1, data: n}, true
	}
	width := 0
	switch c {
	case 0xc4, 0xc7, 0xd9:
		width = 1
	case 0xc5, 0xc8, 0xda, 0xdc, 0xde:
		width = 2
	case 0xc6, 0xc9, 0xdb, 0xdd, 0xdf:
		width = 4
	default:
		return h, false
	}
	if len(b) < 1+width {
		return h, false
	}
	var wide [8]byte
	copy(wide[8-width:], b[1:1+width])
	n := int(binary.BigEndian.Uint64(wide[:]))
	h.size = 1 + width
	switch c {
	case 0xc7, 0xc8, 0xc9: // extensions: their type follows the length
		h.data = n + 1
	case 0xdc, 0xdd:
		h.items = n
	case 0xde, 0xdf:
		h.items, h.pairs = 2*n, true
	default:
		h.data = n
	}
	return h, true
}

// skip returns what follows the first value of b.
func skip(b []byte, depth int) ([]byte, error) {
	h, ok := readHeader(b)
	if !ok || depth == 0 || len(b)-h.size < h.data || len(b)-h.size-h.data < h.items {
		return nil, ErrDamaged
	}
	b = b[h.size+h.data:]
	for range h.items {
		var err error
		if b, err = skip(b, depth-1); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// Canonical returns a msgpack message with its maps sorted by key, since encoders write Go maps in random order.
// Invalid input is returned unchanged.
func Canonical(message []byte) []byte { return new(Digester).canonical(message) }

// Digest is the sha256 of a message in canonical form.
func Digest(message []byte) [32]byte { return new(Digester).Digest(message) }

// Digester computes digests, reusing its buffers between messages.
type Digester struct {
	// Known, if set, caches digests by the hash of the raw message. That is faster than sorting when the same
	// messages recur.
	Known map[[32]byte][32]byte

	out   []byte
	spans []span // pairs of the maps being written, the innermost last
	pairs []byte // scratch copy of the map being sorted
}

// span locates a key-value pair in out: its start, the end of its key, and its end.
type span struct{ from, key, to int }

// Digest returns the SHA-256 of the message's canonical form.
func (d *Digester) Digest(message []byte) [32]byte {
	if d.Known == nil {
		return sha256.Sum256(d.canonical(message))
	}
	as := sha256.Sum256(message)
	digest, ok := d.Known[as]
	if !ok {
		digest = sha256.Sum256(d.canonical(message))
		d.Known[as] = digest
	}
	return digest
}

func (d *Digester) canonical(message []byte) []byte {
	d.out, d.spans = slices.Grow(d.out[:0], len(message)), d.spans[:0]
	if rest, err := d.value(message, maxDepth); err != nil || len(rest) > 0 {
		return message
	}
	return d.out
}

// value appends the canonical form of the first value of b and returns what follows it.
func (d *Digester) value(b []byte, depth int) (rest []byte, err error) {
	h, ok := readHeader(b)
	if !ok || depth == 0 || len(b)-h.size < h.data || len(b)-h.size-h.data < h.items {
		return nil, ErrDamaged
	}
	d.out = append(d.out, b[:h.size+h.data]...)
	b = b[h.size+h.data:]
	if h.pairs {
		return d.mapping(b, h.items/2, depth)
	}
	for range h.items {
		if b, err = d.value(b, depth-1); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// mapping appends the pairs of a map in the order of their keys.
func (d *Digester) mapping(b []byte, pairs, depth int) (rest []byte, err error) {
	start := len(d.out)
	first := len(d.spans)
	sorted := true
	for n := range pairs {
		s := span{from: len(d.out)}
		if b, err = d.value(b, depth-1); err != nil {
			return nil, err
		}
		s.key = len(d.out)
		if b, err = d.value(b, depth-1); err != nil {
			return nil, err
		}
		s.to = len(d.out)
		if n > 0 {
			last := d.spans[len(d.spans)-1]
			sorted = sorted && bytes.Compare(d.out[last.from:last.key], d.out[s.from:s.key]) <= 0
		}
		d.spans = append(d.spans, s)
	}
	if !sorted {
		d.sort(d.spans[first:], start)
	}
	d.spans = d.spans[:first]
	return b, nil
}

// sort puts pairs, which begin at start, in the order of their keys.
func (d *Digester) sort(spans []span, start int) {
	d.pairs = append(d.pairs[:0], d.out[start:]...)
	at := func(from, to int) []byte { return d.pairs[from-start : to-start] }
	slices.SortFunc(spans, func(p, q span) int { return bytes.Compare(at(p.from, p.key), at(q.from, q.key)) })
	d.out = d.out[:start]
	for _, s := range spans {
		d.out = append(d.out, at(s.from, s.to)...)
	}
}
