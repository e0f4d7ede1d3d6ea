// Package rank orders the nodes on which an instance fits, and maintains that order while instances are placed. It
// only deals in rows, scores and attribute values. Package place decides feasibility and each node's own score.
//
// A row is a node's position in the index of all nodes. A lane is the set of candidate nodes that have the same
// values for all attributes that the group spreads over, such as all nodes of one datacenter. They share one spread
// score, so each lane is kept as a heap of its own. Without spread blocks, all nodes are in a single lane.
//
// Contract and invariants:
//
//   - Top returns the candidate with the highest final score, using Tie among equals. All candidates are
//     considered; there is no sampling.
//   - With one spread block, and as far as nodes have room, every value gets its target share, rounded up or down.
//     With an even spread, the counts differ by at most one. See tally.
//   - The order in which lanes and values are added does not affect the result.
//
// Example:
//
//	l := rank.New(nil, mean, blocks, rows, 10)
//	i := l.Lane(func(block int) (string, bool) { return "dc1", true })
//	l.Fill(i, rank.Candidate{Row: 7, Score: 0.3})
//	l.Order()
//	lane, best, ok := l.Top()
//	l.Add(lane, 1)                                          // an instance was placed,
//	l.Put(lane, rank.Candidate{Row: best.Row, Score: 0.28}) // and its node has less left
package rank

// SpreadFactor is the weight of the spread score, chosen so that spreading outweighs the other scores. Spread ratings move in
// steps of at least 1/2 (see tally), while the packing, anti-affinity and affinity scores of two nodes differ by less than 4 in
// total. Several spread blocks divide this factor according to their weights.
const SpreadFactor = 8

// Mean computes a node's final score as a weighted mean of its components, for a group with affinities or spreads.
// Its value is the total weight of those preferences: 1 for affinities plus SpreadFactor for spreads. If it is 0,
// there are no preferences and candidates already carry their final scores.
type Mean float64

// Of returns the weighted mean of the components. own is the sum of the packing, anti-affinity and affinity scores.
//
// The divisor is the same for all nodes. If penalties added to it, they would pull a negative score towards 0, and
// a failure on a disliked node would count in its favour.
//
// The penalty for an earlier failure weighs twice as much as affinities and spreads together, so that a failed instance moves
// even from the node that those favour most.
func (m Mean) Of(own, spread, penalty float64) float64 {
	return (own + SpreadFactor*spread + 2*float64(m)*penalty) / (2 + float64(m))
}
