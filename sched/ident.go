package sched

import (
	"encoding/hex"
	"math/rand/v2"

	"github.com/steppe-project/steppe/model"
)

// idSource generates ids in the form of version 4 UUIDs. The sequence differs for each evaluation, snapshot and
// attempt, so that a retry never reuses the ids of a plan that was partly committed. Repeating the same decision
// gives the same ids, so that committing it twice changes nothing.
type idSource struct{ rng *rand.Rand }

func newIDSource(seed uint64, eval *model.Evaluation, index uint64) *idSource {
	return &idSource{rand.New(rand.NewPCG(evalSeed(seed, eval), index<<8^uint64(eval.Attempts)))}
}

// evalSeed derives a different seed for each evaluation.
func evalSeed(seed uint64, eval *model.Evaluation) uint64 { return fnv1a(eval.ID) ^ seed }

// jobSeed returns a random seed that is the same for all evaluations of a job, so that a dry run picks the same nodes as the
// real run. It differs between jobs, so that concurrent jobs do not all pick the same nodes.
func jobSeed(eval *model.Evaluation) uint64 { return fnv1a(eval.Namespace, eval.JobID) }

// fnv1a returns the FNV-1a hash of the parts, separated by zero bytes.
func fnv1a(parts ...string) uint64 {
	h := uint64(14695981039346656037)
	for i, part := range parts {
		if i > 0 {
			h *= 1099511628211
		}
		for k := range len(part) {
			h = (h ^ uint64(part[k])) * 1099511628211
		}
	}
	return h
}

// next returns a new id.
func (s *idSource) next() string {
	var b [16]byte
	hi, lo := s.rng.Uint64(), s.rng.Uint64()
	for i := range 8 {
		b[i], b[8+i] = byte(hi>>(8*i)), byte(lo>>(8*i))
	}
	b[6] = b[6]&0x0f | 0x40
	b[8] = b[8]&0x3f | 0x80
	var out [36]byte
	hex.Encode(out[:8], b[:4])
	hex.Encode(out[9:13], b[4:6])
	hex.Encode(out[14:18], b[6:8])
	hex.Encode(out[19:23], b[8:10])
	hex.Encode(out[24:], b[10:])
	out[8], out[13], out[18], out[23] = '-', '-', '-', '-'
	return string(out[:])
}
